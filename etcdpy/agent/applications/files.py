"""The keys and certificates of the applications on this host.

A container mounts `apps/NAME`, and may run as any user. So that folder and its files are open to all, and `apps` above
it keeps the host's other users out. The folder itself is never replaced, because a mount would keep the old one.

A container may also write there. So the agent follows no link, which could lead to its own keys."""

from __future__ import annotations

import logging
import os
from contextlib import suppress
from pathlib import Path
from typing import Final, Protocol

from cryptography import x509
from cryptography.exceptions import UnsupportedAlgorithm
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.serialization import load_pem_private_key

from etcdpy.agent.applications.issuer import UPGRADE_FOR_RIGHTS
from etcdpy.agent.directory import Directory, replace_file
from etcdpy.agent.errors import AgentError, Unreachable
from etcdpy.agent.problems import Problem
from etcdpy.agent.protocol import commands, messages, versions
from etcdpy.agent.protocol.dispatch import Request, ResponseT
from etcdpy.agent.trust import credentials
from etcdpy.base.moved import logger_name
from etcdpy.base.pki.files import DIRECTORY_MODE, PairFiles

log = logging.getLogger(logger_name(__name__))

OPEN_FOLDER: Final = 0o755
OPEN_FILE: Final = 0o644
LONGEST_FILE: Final = 4096


def files_of(directory: Directory, name: str) -> tuple[Path, PairFiles]:
    """The authority's certificate, and the application's own files."""
    return directory.apps / name / "ca.pem", PairFiles.of(directory.apps / name / "client.pem")


def _read(path: Path) -> bytes:
    """It never waits, as it would for a pipe. Raises OSError."""
    descriptor = os.open(path, os.O_RDONLY | os.O_NOFOLLOW | os.O_NONBLOCK)
    try:
        return os.read(descriptor, LONGEST_FILE)
    finally:
        os.close(descriptor)


def _read_key(path: Path) -> ec.EllipticCurvePrivateKey | None:
    with suppress(OSError, ValueError, TypeError, UnsupportedAlgorithm):
        if isinstance(key := load_pem_private_key(_read(path), None), ec.EllipticCurvePrivateKey):
            return key
    return None


class AskIssuer(Protocol):
    """Calls a host with a member."""

    async def __call__(self, request: Request[ResponseT]) -> ResponseT: ...


class AppFiles:
    def __init__(self, directory: Directory, ask: AskIssuer) -> None:
        self._directory, self._ask = directory, ask
        self._renewing = Problem("can't renew the certificate of an application")
        self.problems = (self._renewing,)

    async def add(self, request: commands.AddApp) -> list[str]:
        """Returns notes for the user. The key is saved first, so that a repeated command finds its own grant."""
        if not request.rights.is_one_prefix and (await self._ask(messages.Hello())).protocol < versions.EXTENDED_RIGHTS:
            raise AgentError(UPGRADE_FOR_RIGHTS)
        authority, files = files_of(self._directory, request.name)
        await self._delete_removed()
        key = _read_key(files.key) or credentials.new_key()
        self._directory.apps.mkdir(DIRECTORY_MODE, exist_ok=True)
        self._directory.apps.chmod(DIRECTORY_MODE)  # Docker may have made it, for a mount
        replace_file(files.key, credentials.text_of_key(key).encode(), OPEN_FILE)
        files.key.parent.chmod(OPEN_FOLDER)
        granted = await self._ask(messages.IssueApp(**vars(request), key=credentials.signing_request(key)))
        replace_file(authority, self._directory.authority.certificate.read_bytes(), OPEN_FILE)
        replace_file(files.certificate, credentials.text_of(granted.certificate).encode(), OPEN_FILE)
        return granted.notes

    async def maintain(self) -> None:
        """Raises AgentError and OSError."""
        await self._delete_removed()
        failures = []
        for name in self._names():
            try:
                await self._renew(name)
            except Unreachable:
                raise
            except (AgentError, OSError, ValueError, UnsupportedAlgorithm, x509.InvalidVersion) as error:
                failures.append(f"{name}: {error}")
        if failures:
            self._renewing.report("; ".join(failures))
        else:
            self._renewing.clear()

    async def _renew(self, name: str) -> None:
        path = files_of(self._directory, name)[1].certificate
        if path.exists() and credentials.is_due(present := x509.load_pem_x509_certificate(_read(path))):
            renewed = (await self._ask(messages.RenewApp(present))).certificate
            if credentials.is_improvement(renewed, present):
                replace_file(path, credentials.text_of(renewed).encode(), OPEN_FILE)
                log.info("the certificate of %s was renewed", name)

    def _names(self) -> list[str]:
        return sorted(path.parent.name for path in self._directory.apps.glob("*/client-key.pem"))

    async def _delete_removed(self) -> None:
        removed = (await self._ask(messages.ListApps())).removed_ids if self._names() else ()
        for name in self._names() if removed else ():
            authority, files = files_of(self._directory, name)
            if (key := _read_key(files.key)) and credentials.host_id(key.public_key()) in removed:
                for path in (authority, *files):
                    path.unlink(missing_ok=True)
                log.info("the application %s was removed, so its files are deleted", name)
