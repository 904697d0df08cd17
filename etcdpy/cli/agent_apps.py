"""`etcdpyctl agent app`: its flags and output. The work is in `etcdpy/agent/applications/`."""

from __future__ import annotations

import asyncio

import click

from etcdpy.agent.applications.files import files_of
from etcdpy.agent.directory import Directory
from etcdpy.agent.protocol import calls, commands, messages
from etcdpy.agent.trust.grants import parse_app_name, parse_prefix
from etcdpy.cli.agent_support import columns, directory_option, exported_variables, failures, parsed, wait_until_joined

app = click.Group("app")


@app.command("add")
@directory_option
@click.argument("name", callback=parsed(parse_app_name))
@click.option("--prefix", required=True, callback=parsed(parse_prefix), help="Its keys in both APIs, such as /shop/.")
@click.option("--read-only", is_flag=True, help="It may only read and watch them.")
def add_app(directory: Directory, name: str, prefix: str, read_only: bool) -> None:
    """Give an application on this host a certificate for one prefix, and print its variables.

    The files are in apps/NAME in the agent's directory, and the agent renews them. The first application enables users.
    """
    with failures():
        state = wait_until_joined(directory)
        request = commands.AddApp(name, prefix, read_only)
        for note in asyncio.run(calls.ask_local(directory.control, request)).notes:
            click.echo(note, err=True)
    if not prefix.endswith("/"):
        click.echo(f"{prefix} doesn't end with /, so it also includes keys such as {prefix}2.", err=True)
    click.echo(exported_variables(state, *files_of(directory, name)))


@app.command("list")
@directory_option
def list_apps(directory: Directory) -> None:
    """Show the applications of all hosts, with their prefixes."""
    with failures():
        rows = asyncio.run(calls.ask_local(directory.control, messages.ListApps())).apps
    click.echo(columns([("NAME", "PREFIX", "ACCESS", "HOST"), *rows]))


@app.command("remove")
@directory_option
@click.argument("name", callback=parsed(parse_app_name))
def remove_app(directory: Directory, name: str) -> None:
    """Revoke the certificates of an application on all hosts. Its keys stay. Run it on a host with a member."""
    with failures():
        click.echo(asyncio.run(calls.ask_local(directory.control, commands.RemoveApp(name))).text)
