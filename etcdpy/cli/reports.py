"""What `clients` and `v3 du` share: they fetch a report of the web UI, and print it as a table or as JSON."""

from __future__ import annotations

import json
from collections.abc import Container, Iterable, Sequence
from contextlib import closing
from typing import Any, Final

import click

from etcdpy import __version__
from etcdpy.cli.etcdctl.connection import Connection, Target
from etcdpy.cli.tree import printable
from etcdpy.client.errors import from_body
from etcdpy.client.flow import Exchange, Flow
from etcdpy.client.http import Answer, ConnectionFailed, Request
from etcdpy.client.session import Session

AGENT: Final = f"User-Agent: etcdpyctl/{__version__}\r\n"
REPORT_SECONDS: Final = 60.0
"""The time for a member that is known to respond. Reports are needed most when it is overloaded."""

write_out = click.option(
    *("-w", "--write-out", "-o", "--output"),
    type=click.Choice(["simple", "table", "json"]),
    envvar="ETCDCTL_WRITE_OUT",
    metavar="FORMAT",
    help="table or json.",
)


def fetch(target: Target, route: str) -> dict[str, Any]:
    with closing(Connection(target._replace(learns=False), "simple")) as cluster:
        answer = cluster.run(_from_any_member(cluster.session, Request("GET", route, "", AGENT)))
    body = answer.json()
    if answer.status == 401:
        raise click.ClickException("permission denied: log in as a user with the role root, for example --user root")
    if answer.status == 404:
        raise click.ClickException("this command needs a member of etcdpy 0.5 or later")
    if answer.status != 200 or not isinstance(body, dict):
        raise from_body(answer.status, body)
    return body


def _from_any_member(session: Session, request: Request) -> Flow[Answer]:
    """The session would hedge a slow read, and so multiply the work. It only finds a member that responds."""
    failures: dict[str, str] = {}
    while len(failures) < len(session.endpoints.known):
        yield from session.ask(Request("GET", "/version", "", AGENT, anonymous=True))
        endpoint, seconds = session.endpoints.current, max(session.timeout, REPORT_SECONDS)
        if endpoint.url in failures:
            break
        try:
            answer: Answer = yield Exchange(endpoint, request, session.timeout, seconds, seconds)
        except ConnectionFailed as failure:
            failures[endpoint.url] = str(failure)
        else:
            if answer.status < 500:
                return answer
            failures[endpoint.url] = from_body(answer.status, answer.json()).message
        session.manager.declined(endpoint, failures[endpoint.url], is_lost=False)
    raise click.ClickException("; ".join(f"{url}: {reason}" for url, reason in failures.items()))


def print_json(rows: Iterable[object]) -> None:
    click.echo("[" + ",\n ".join(map(json.dumps, rows)) + "]")


def print_table(headings: Sequence[str], rows: Iterable[Sequence[str]], *, texts: Container[str]) -> None:
    """The columns with the headings `texts` are aligned to the left. No cell can change the terminal."""
    lines = [headings, *([printable(cell) for cell in row] for row in rows)]
    widths = [max(map(len, column)) for column in zip(*lines, strict=True)]
    for line in lines:
        cells = zip(headings, line, widths, strict=True)
        text = "  ".join(cell.ljust(width) if name in texts else cell.rjust(width) for name, cell, width in cells)
        click.secho(text.rstrip(), bold=line is headings)
