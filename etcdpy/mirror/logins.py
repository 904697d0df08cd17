"""Keeps the users and roles of the destination equal to those of the source."""

from __future__ import annotations

from pathlib import Path
from typing import Final

from etcdpy.client import AsyncClient, PermissionDenied, Role
from etcdpy.mirror.accounts import NOBODY, Step, read, steps, take
from etcdpy.mirror.destination import Destination
from etcdpy.mirror.passwords import add_passwords, read_passwords
from etcdpy.mirror.refused import Refused

GUEST: Final = Role("guest", (), ())
"""The role of clients that don't log in. If it is missing, enabling authentication creates it with all permissions."""


class Logins:
    def __init__(self, source: AsyncClient, destination: AsyncClient, passwords_file: Path | None) -> None:
        self._source = source
        self._destination = destination
        self._file = passwords_file
        self.foreign: list[str] = []
        """The users and roles that other clients have added to the destination."""

    async def check(self, *, is_new: bool) -> None:
        """Writes nothing at the destination. Raises Refused if the users can't be copied, or if there are others."""
        try:
            source = await self._source.run(read(self._source.session))
        except PermissionDenied:
            raise Refused("the source has authentication: the mirror needs --username root:PASSWORD") from None
        if source.users and self._file is None:
            raise Refused(
                f"the source has users, such as {min(source.users)}. Their passwords can't be read, so they "
                "get new ones: add --passwords-file FILE"
            )
        if is_new and (present := await self._destination.run(read(self._destination.session))) != NOBODY:
            name = min([*present.users, *present.roles])
            raise Refused(f"the destination has users or roles that this mirror did not write, such as {name}")
        if self._file is not None:
            read_passwords(self._file, source.users)

    async def copy(self, destination: Destination) -> list[str]:
        """Returns the users that can't be copied, because there is no file for their passwords."""
        source = await self._source.run(read(self._source.session))
        if await self._source.auth.enabled():
            source = source._replace(roles={GUEST.name: GUEST, **source.roles})
        present = await self._destination.run(read(self._destination.session))
        passwords = read_passwords(self._file, source.users) if self._file else {}
        nameless = [name for name in source.users if name not in passwords]
        if self._file and nameless:
            add_passwords(self._file, nameless)
            passwords = read_passwords(self._file, source.users)
            for name in present.users.keys() & {*nameless}:  # the file with the old password is on another machine
                await self._take(Step("users", name, {"password": passwords[name]}))
            nameless = []
        wanted = source._replace(users={name: roles for name, roles in source.users.items() if name in passwords})
        copied = destination.accounts | wanted.labels
        await destination.save_accounts(copied)
        for step in steps(wanted, present, present.only(copied), passwords):
            await self._take(step)
        await destination.save_accounts(wanted.labels)
        self.foreign = sorted(present.labels - copied - source.labels)
        return nameless

    async def are_missing(self) -> bool:
        """Whether the source has authentication, and the destination doesn't have it yet."""
        return await self._source.auth.enabled() and not await self._destination.auth.enabled()

    async def enable(self) -> None:
        """Enables authentication at the destination if it is on at the source."""
        if await self.are_missing():
            await self._destination.auth.enable()

    async def _take(self, step: Step) -> None:
        await self._destination.run(take(self._destination.session, step))
