"""`etcdpyctl agent app`: its flags and output. The work is in `etcdpy/agent/applications/`."""

from __future__ import annotations

import asyncio

import click

from etcdpy.agent.applications.files import files_of
from etcdpy.agent.applications.issuer import UPGRADE_FOR_RIGHTS
from etcdpy.agent.applications.permissions import overlaps_registry
from etcdpy.agent.directory import Directory
from etcdpy.agent.protocol import calls, commands, messages, versions
from etcdpy.agent.trust.grants import parse_app_name, parse_prefix, parse_service
from etcdpy.cli.agent_support import (
    columns,
    directory_option,
    each_parsed,
    exported_variables,
    failures,
    parsed,
    wait_until_joined,
)

app = click.Group("app")


@app.command("add")
@directory_option
@click.argument("name", callback=parsed(parse_app_name))
@click.option(
    "--prefix",
    "prefixes",
    multiple=True,
    callback=each_parsed(parse_prefix),
    help="Allow access to the keys with this prefix in both APIs, such as /shop/ (repeatable).",
)
@click.option("--read-only", is_flag=True, help="Only allow reading and watching the prefixes.")
@click.option("--discover", is_flag=True, help="Allow reading the service registry.")
@click.option(
    "--service",
    "services",
    metavar="NAME",
    multiple=True,
    callback=each_parsed(parse_service),
    help="Allow registering instances of this service (repeatable). Implies --discover.",
)
def add_app(
    directory: Directory, name: str, prefixes: list[str], read_only: bool, discover: bool, services: list[str]
) -> None:
    """Issue a restricted certificate to an application on this host, and print its environment variables.

    The files are in apps/NAME in the agent's directory, and the agent renews them. Adding the first application turns
    on authentication.
    """
    with failures():
        request = commands.AddApp(name, prefixes, read_only, discover=discover, services=services)
        rights = request.rights
        state = wait_until_joined(directory)
        if not rights.is_one_prefix:
            agent = asyncio.run(calls.ask_local(directory.control, commands.GetReadiness()))
            if agent.protocol < versions.EXTENDED_RIGHTS:
                raise click.ClickException(UPGRADE_FOR_RIGHTS)
        for note in asyncio.run(calls.ask_local(directory.control, request)).notes:
            click.echo(note, err=True)
    for prefix in rights.prefixes:
        if not prefix.endswith("/"):
            click.echo(f"{prefix} doesn't end with /, so it also includes keys such as {prefix}2.", err=True)
        if overlaps_registry(prefix) and not read_only:
            click.echo(f"Write access to {prefix} lets {name} redirect any service. --service is safer.", err=True)
    click.echo(exported_variables(state, *files_of(directory, name)))


@app.command("list")
@directory_option
def list_apps(directory: Directory) -> None:
    """Show the applications of all hosts, with their permissions."""
    with failures():
        rows = asyncio.run(calls.ask_local(directory.control, messages.ListApps())).apps
    click.echo(columns([("NAME", "PREFIX", "ACCESS", "HOST"), *rows]))


@app.command("remove")
@directory_option
@click.argument("name", callback=parsed(parse_app_name))
def remove_app(directory: Directory, name: str) -> None:
    """Revoke the certificates of an application on all hosts. Its data is kept. Run this on a server host."""
    with failures():
        click.echo(asyncio.run(calls.ask_local(directory.control, commands.RemoveApp(name))).text)
