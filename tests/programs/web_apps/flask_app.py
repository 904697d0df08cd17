"""Flask runs each async view in a new event loop. All of them share one `AsyncClient` for each API. The routes
are those of `forking_app.py`."""

import gc
import os

from flask import Flask

from etcdpy.client import AsyncClient, v3

gc.disable()  # connections must end with their loop, and not only when they are collected
app = Flask(__name__)
settings = {"endpoints": os.environ["STORE"], "ca": os.environ.get("STORE_CA"), "timeout": 20}
old, new = AsyncClient(**settings), v3.AsyncClient(**settings)


@app.get("/v2/<name>")
async def with_v2(name):
    await old.set(f"/keys/{name}", name)
    return f"{os.getpid()} {(await old.get(f'/keys/{name}')).value}"


@app.get("/v3/<name>")
async def with_v3(name):
    await new.put(f"/keys/{name}", name)
    return f"{os.getpid()} {(await new.get(f'/keys/{name}')).text}"
