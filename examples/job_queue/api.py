"""The HTTP API. Any member takes any request. It has no authentication, so keep it on a private network."""

from __future__ import annotations

from typing import Any

import cluster

from .jobs import Conflict, Jobs

MAX_BODY_BYTES = 8192

Member = cluster.LocalMember[Jobs]
Response = tuple[int, Any]


async def respond(member: Member, method: str, path: str, query: dict[str, str], body: bytes) -> Response:
    """Returns the status, and the value for the JSON body."""
    if len(body) > MAX_BODY_BYTES:
        return 413, {"error": f"the body has more than {MAX_BODY_BYTES} bytes"}
    try:
        route = [method, *path.strip("/").split("/")]
        response = await _for_jobs(member, route, query, body.decode()) or await _for_operators(member, route, body)
        return response or (404, {"error": f"no endpoint for {method} {path}"})
    except ValueError as error:
        return 400, {"error": str(error)}
    except (Conflict, cluster.MembershipError, cluster.Unhealthy) as error:
        return 409, {"error": str(error)}
    except cluster.ClusterError as error:  # the command may still be applied, and all of them can be retried
        return 503, {"error": str(error)}


async def _for_jobs(member: Member, route: list[str], query: dict[str, str], body: str) -> Response | None:
    """Input is validated here, because an exception in `apply` would stop all members."""
    match route:
        case ["PUT", "jobs", id_]:
            return 200, await member.propose(["add", id_, body])
        case ["POST", "claims"]:
            return 200, await member.propose(["claim", _number(query, "seconds")])
        case ["POST", "jobs", id_, "done"]:
            return 200, await member.propose(["finish", id_, _number(query, "attempt")])
        case ["POST", "jobs", id_, "retry"]:
            return 200, await member.propose(["retry", id_])
        case ["GET", "jobs"]:
            return 200, (await member.read()).counts()
        case ["GET", "jobs", id_]:
            job = (await member.read()).get(id_)
            return (200, job) if job else (404, {"error": f"no job has the id {id_!r}"})
    return None


async def _for_operators(member: Member, route: list[str], body: bytes) -> Response | None:
    match route:
        case ["GET", "members"]:
            pass
        case ["PUT", "members", name]:
            await member.add_member(name, body.decode())
        case ["DELETE", "members", name]:
            await member.remove_member(name)
        case ["POST", "snapshot"]:
            await member.snapshot()
        case ["POST", "resign"]:
            await member.resign()
        case _:
            return None
    return 200, {"leader": member.leader, "members": member.peers, "version": str(member.version)}


def _number(query: dict[str, str], name: str) -> int:
    text = query.get(name, "")
    if not (text.isdecimal() and 0 < int(text) <= 1_000_000):
        raise ValueError(f"{name} is {text!r}: expected a number from 1 to 1000000")
    return int(text)
