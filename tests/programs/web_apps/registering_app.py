"""A WSGI application that registers itself with v3 keys before uWSGI forks its workers, and again in each worker."""

import atexit
import os
from contextlib import ExitStack

import uwsgi

from etcdpy.client import v3
from etcdpy.registry import Registration

etcd = v3.Client(os.environ["STORE"], ca=os.environ.get("STORE_CA"), timeout=20)
registrations = ExitStack()
atexit.register(registrations.close)


def register():
    registrations.enter_context(
        Registration(
            etcd, "app", port=80, address="127.0.0.1", id=str(os.getpid()), check="exec:true", format="grpc", ttl=6
        )
    )


register()
uwsgi.post_fork_hook = register


def application(environment, start_response):
    start_response("200 OK", [])
    return []
