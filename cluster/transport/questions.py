"""Asks another member which members it knows, and which program it runs."""

from __future__ import annotations

import asyncio
import json
from collections.abc import Iterable

from cluster.members.json_form import read_members
from cluster.members.membership import Membership
from cluster.transport.dial import DialError, Dialler
from cluster.transport.handshake import ETCDS_STATUSES, STREAM_PATH

ANSWER_SECONDS = 5.0


async def ask_members(urls: Iterable[str], dialler: Dialler) -> Membership:
    """The answer from the first of a member's peer URLs that gives one. Raises DialError."""
    reasons, is_dns = [], False
    for url in urls:
        try:
            async with asyncio.timeout(ANSWER_SECONDS):
                answer = await dialler.get(url, "/members")
            return Membership(int(answer.headers["x-etcd-cluster-id"], 16), read_members(json.loads(answer.body)))
        except TimeoutError:
            reasons.append(f"{url}: no answer in time")
        except KeyError:
            reasons.append(f"{url}: the answer has no cluster id")
        except (DialError, ValueError) as error:
            reasons.append(f"{url}: {error}")
            is_dns |= isinstance(error, DialError) and error.is_dns
    raise DialError("; ".join(reasons), is_dns=is_dns)


async def is_etcd(url: str, dialler: Dialler) -> bool:
    """Whether etcd serves this peer URL. False if there is no response."""
    try:
        async with asyncio.timeout(ANSWER_SECONDS):
            await dialler.get(url, STREAM_PATH)
    except DialError as error:
        return error.status in ETCDS_STATUSES
    except TimeoutError:
        pass
    return False
