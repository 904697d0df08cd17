"""The `orders` service: an ASGI application for uvicorn. See docs/services/web-services.md."""

import os
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from typing import Any

import aiohttp
from starlette.applications import Starlette
from starlette.exceptions import HTTPException
from starlette.requests import Request
from starlette.responses import JSONResponse
from starlette.routing import Route

from etcdpy.client.v3 import AsyncClient
from etcdpy.registry import AsyncDiscovery, AsyncRegistration, Instance

PORT = int(os.environ["PORT"])
ADDRESS = os.environ.get("ADDRESS")  # by default, this host's address
QUANTITY = 3


@asynccontextmanager
async def lifespan(app: Starlette) -> AsyncIterator[dict[str, Any]]:
    async with (
        AsyncClient.from_env() as etcd,
        etcd.cache("/shop/") as config,
        aiohttp.ClientSession(timeout=aiohttp.ClientTimeout(10, connect=2), raise_for_status=True) as http,
        AsyncDiscovery(etcd, "prices") as prices,
        AsyncRegistration(etcd, "orders", address=ADDRESS, port=PORT),
    ):
        yield {"config": config, "http": http, "prices": prices}


async def call(http: aiohttp.ClientSession, service: AsyncDiscovery, path: str) -> Any:
    """GET a path from any instance, trying each one at most once."""
    failed: list[Instance] = []
    while instance := await service.choose(exclude=failed):
        host = f"[{instance.address}]" if ":" in instance.address else instance.address
        try:
            async with http.get(f"http://{host}:{instance.port}{path}") as response:
                return await response.json()
        except (aiohttp.ClientError, TimeoutError):
            failed.append(instance)
    raise HTTPException(503, f"no instance could serve {path}")


async def quantity(request: Request) -> JSONResponse:
    return JSONResponse(QUANTITY)


async def total(request: Request) -> JSONResponse:
    price = await call(request.state.http, request.state.prices, "/price")
    currency = request.state.config.get("/shop/currency")
    return JSONResponse({"total": QUANTITY * price, "currency": currency.text if currency else "EUR"})


app = Starlette(routes=[Route("/quantity", quantity), Route("/total", total)], lifespan=lifespan)
