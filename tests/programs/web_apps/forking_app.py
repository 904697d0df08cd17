"""A WSGI application that uses its clients at import, before uWSGI forks its workers. `/API/NAME` writes a key, and
responds with the worker's process id and the value that it reads back."""

import os

from etcdpy.client import Client, v3

settings = {"endpoints": os.environ["STORE"], "ca": os.environ.get("STORE_CA"), "timeout": 20}
old, new = Client(**settings), v3.Client(**settings)
old.set("/started", "")
new.put("/started", "")


def application(environment, start_response):
    _, api, name = environment["PATH_INFO"].split("/")
    if api == "v2":
        old.set(f"/keys/{name}", name)
        value = old.get(f"/keys/{name}").value
    else:
        new.put(f"/keys/{name}", name)
        value = new.get(f"/keys/{name}").text
    start_response("200 OK", [])
    return [f"{os.getpid()} {value}".encode()]
