"""HAProxy and nginx before a server without TLS. They speak HTTP/1.1 on both sides, and reuse their connections."""

import contextlib
import socket
import subprocess

from tests.support.cluster import HOST, eventually, reserved_ports
from tests.support.programs import program

HAPROXY = """
global
    maxconn 100
    nbthread 1
defaults
    mode http
    timeout connect 10s
    timeout client 60s
    timeout server 60s
    http-reuse always
listen store
    bind {address}
    server one {server}
"""
NGINX = """
daemon off;
master_process off;
pid {folder}/nginx.pid;
error_log stderr crit;
events {{}}
http {{
    access_log off;
    client_body_temp_path {folder}; proxy_temp_path {folder}; fastcgi_temp_path {folder};
    uwsgi_temp_path {folder}; scgi_temp_path {folder};
    upstream store {{ server {server} max_fails=0; keepalive 4; }}
    server {{
        listen {address};
        location / {{
            proxy_pass http://store;
            {settings}
        }}
    }}
}}
"""
KEEP_ALIVE = 'proxy_http_version 1.1; proxy_set_header Connection ""; proxy_request_buffering off;'


@contextlib.contextmanager
def proxy(name, server_port, folder, settings=KEEP_ALIVE):
    """Its port. `settings` are for nginx. Skips the test if the program is not installed."""
    with reserved_ports(1) as (port,):
        file = folder / f"{name}-{port}.conf"
        text, flags = {"haproxy": (HAPROXY, ["-db", "-f", file]), "nginx": (NGINX, ["-e", "stderr", "-c", file])}[name]
        file.write_text(
            text.format(address=f"{HOST}:{port}", server=f"{HOST}:{server_port}", folder=folder, settings=settings)
        )
        with subprocess.Popen([program(name), *flags]) as process:
            try:
                eventually(lambda: _listens(port), f"port of {name}")
                yield port
            finally:
                process.kill()


def _listens(port):
    with socket.socket() as probe:
        return probe.connect_ex((HOST, port)) == 0
