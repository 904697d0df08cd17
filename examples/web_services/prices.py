"""The `prices` service: a WSGI application for gunicorn. See docs/services/web-services.md."""

import atexit
import json
import os
from contextlib import ExitStack, closing, suppress
from http.client import HTTPConnection, HTTPException
from typing import Any

from flask import Flask, Response, jsonify
from werkzeug.exceptions import ServiceUnavailable

from etcdpy.client.v3 import Client
from etcdpy.registry import Discovery, Instance, Registration

PORT = int(os.environ["PORT"])
ADDRESS = os.environ.get("ADDRESS")  # by default, this host's address

resources = ExitStack()
atexit.register(resources.close)
etcd = resources.enter_context(Client.from_env())
config = resources.enter_context(etcd.cache("/shop/"))
orders = resources.enter_context(Discovery(etcd, "orders"))
resources.enter_context(Registration(etcd, "prices", address=ADDRESS, port=PORT))

app = Flask(__name__)


def call(service: Discovery, path: str) -> Any:
    """GET a path from any instance, trying each one at most once."""
    failed: list[Instance] = []
    while instance := service.choose(exclude=failed):
        connection = HTTPConnection(instance.address, instance.port, timeout=10)
        with suppress(OSError, HTTPException), closing(connection):
            connection.request("GET", path)
            response = connection.getresponse()
            if response.status == 200:
                return json.load(response)
        failed.append(instance)
    raise ServiceUnavailable(f"no instance could serve {path}")


@app.get("/price")
def price() -> Response:
    setting = config.get("/shop/price")
    return jsonify(int(setting.text) if setting else 10)


@app.get("/demand")
def demand() -> Response:
    return jsonify(ordered=call(orders, "/quantity"))
