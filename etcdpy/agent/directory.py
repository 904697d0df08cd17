"""The agent's directory, and the state that it keeps across restarts.

Each file is replaced atomically. A role in `agent.json` is saved after the files that it needs, and is given up before
they are deleted. So a start after a crash finds either the old role or the new one, and complete.
"""

from __future__ import annotations

import fcntl
import json
import os
import shutil
import stat
import threading
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from dataclasses import asdict, dataclass, field
from datetime import UTC, datetime
from enum import StrEnum
from pathlib import Path

from etcdpy.agent.errors import AgentError
from etcdpy.base.files import descriptor
from etcdpy.base.pki.files import DIRECTORY_MODE, FILE_MODE, PairFiles
from etcdpy.base.system import sync


class Role(StrEnum):
    NEW = "new"
    """Its first `init`, `restore` or `--join` is not complete."""
    PLAIN = "plain"
    FOUNDER = "founder"
    """The first member, until it has run. Only this role may create a cluster, so lost data never yields a second."""
    LEARNER = "learner"
    MEMBER = "member"
    REMOVED = "removed"

    @property
    def has_member(self) -> bool:
        return self in (Role.FOUNDER, Role.LEARNER, Role.MEMBER)

    @property
    def is_in_cluster(self) -> bool:
        return self.has_member or self is Role.PLAIN


@dataclass
class State:
    name: str
    address: str
    """Where other hosts reach this one."""
    role: Role = Role.NEW
    voters: list[str] = field(default_factory=list)
    """The addresses of the members, as last seen."""
    learners: list[str] = field(default_factory=list)
    token: str = ""
    """The digest of the last token that was used."""
    lost_address: str = ""
    """The host goes back to it if it returns: at boot, another network may only have been faster."""
    former_address: str = ""
    """Where the only voter was before it moved. If it is a clone, its original may still start there."""
    is_address_provisional: bool = False
    """The first host began without a default route, perhaps at boot, and no other host depends on its address yet."""
    has_image_names: bool = False
    """Whether containers are also found by the names of their images. A directory of 0.6.0 begins with them."""
    behind_nat: str = ""
    """With `--advertise-address`, the address that the host itself has."""
    peers: dict[str, str] = field(default_factory=dict)
    """For the name or the address in each member's peer URL, the id of its host."""
    epoch: int = 0
    """Identifies the latest `agent restore`, or is 0. See `epochs.py`."""
    is_entering_epoch: bool = False
    """Whether `data` may still belong to the previous epoch."""
    superseded: list[str] = field(default_factory=list)
    """The ids of the server hosts that may not know of this epoch yet."""
    outlived_epoch: int = 0
    """The latest restore elsewhere beside which this host's cluster has kept working."""

    @property
    def local(self) -> str:
        """Where the agent and its member listen."""
        return self.behind_nat or self.address

    @property
    def endpoints(self) -> list[str]:
        """Where this host reaches the voters."""
        return [*dict.fromkeys(map(self.route_to, self.voters))]

    def route_to(self, address: str) -> str:
        """Behind NAT, a host may be unable to reach its own public address."""
        return self.local if address == self.address else address

    @property
    def others(self) -> list[str]:
        """The other hosts with a member."""
        return [address for address in (*self.voters, *self.learners) if address != self.address]


class Directory:
    def __init__(self, path: Path) -> None:
        self.path = path
        self.state = path / "agent.json"
        self._former_state = path / "agent.json.left"
        self.roster = path / "hosts.json"
        self.control = path / "control.sock"
        self.starter = path / "started-by"
        self.compose_names = path / "compose-names"
        self.asked = path / "asked-by-container"
        self.registry = path / "registry.json"
        self._saving_cache = threading.Lock()
        self.apps = path / "apps"
        self.data = path / "data"
        self.removed_data = path / "data.removed"
        self.restoring = path / ".agent-restore"
        self.pki = path / "pki"
        self.authority = PairFiles.of(self.pki / "ca.pem")
        self.client = PairFiles.of(self.pki / "client.pem")
        self.server = PairFiles.of(self.pki / "server.pem")
        self.peer = PairFiles.of(self.pki / "peer.pem")
        self.revocations = self.pki / "revoked.crl"

    @contextmanager
    def locked(self) -> Iterator[None]:
        """For the one process that may change it. If that writes nothing, a new directory is gone afterwards."""
        is_new = not self.path.exists()
        self.path.mkdir(DIRECTORY_MODE, parents=True, exist_ok=True)
        handle = os.open(self.path, os.O_RDONLY | os.O_DIRECTORY)
        try:
            try:
                fcntl.flock(handle, fcntl.LOCK_EX | fcntl.LOCK_NB)
            except BlockingIOError:
                is_new = False
                raise AgentError(f"another agent is using {self.path}. Stop it, or choose another --dir") from None
            yield
        finally:
            if is_new:
                with suppress(OSError):
                    self.path.rmdir()
            os.close(handle)

    def wait_until_unlocked(self) -> None:
        with suppress(FileNotFoundError):
            handle = os.open(self.path, os.O_RDONLY | os.O_DIRECTORY)
            try:
                fcntl.flock(handle, fcntl.LOCK_SH)
            finally:
                os.close(handle)

    def load(self) -> State | None:
        try:
            fields = json.loads(self.state.read_bytes())
            known = {name: value for name, value in fields.items() if name in State.__annotations__}
            return State(**{"has_image_names": True} | known | {"role": Role(fields["role"])})
        except FileNotFoundError:
            return State("", "") if self._former_state.exists() else None
        except (ValueError, TypeError, KeyError, AttributeError):
            raise AgentError(f"{self.state} is damaged. Restore it, or delete {self.path} and join again") from None

    def joined(self) -> State:
        """Raises AgentError unless the host is in a cluster."""
        state = self.load()
        if state is None or not state.role.is_in_cluster:
            raise AgentError(f"{self.path} belongs to no cluster. Start `etcdpyctl agent run`, or give its --dir")
        return state

    def refuse_foreign_files(self) -> None:
        """Before the first `save`, because `leave` would delete them. `save` closes only an empty directory."""
        app_keys = self.apps.glob("*/client-key.pem")
        for path in (self.pki, self.data, self.removed_data, self.roster, self.registry, *app_keys):
            if os.path.lexists(path):
                raise AgentError(f"{path} exists, but no {self.state.name}. Choose another --dir, or empty this one")
        if self.path.stat().st_mode & stat.S_IWOTH and not self._is_empty():
            raise AgentError(f"every user can write to {self.path}, and so replace its keys. Choose a new --dir")

    def _is_empty(self) -> bool:
        return {path.name for path in self.path.iterdir()} <= {"lost+found", self.starter.name, self.restoring.name}

    def save(self, state: State) -> None:
        if self._is_empty():
            with suppress(PermissionError):  # a new volume is open to all; a directory with other files is not ours
                self.path.chmod(DIRECTORY_MODE)
        replace_file(self.state, json.dumps(asdict(state), indent=2).encode() + b"\n")
        self._former_state.unlink(missing_ok=True)

    def save_cache(self, path: Path, content: bytes) -> None:
        """Replace one of the DNS server's files, unless the host has left. Any thread may call it."""
        with self._saving_cache:
            if self.state.exists():
                replace_file(path, content)

    @property
    def has_data(self) -> bool:
        return any(self.data.glob("member/wal/*.wal"))

    def set_data_aside(self) -> Path | None:
        """Rename `data`, if it exists, and return its new path. The agent never deletes that."""
        if not os.path.lexists(self.data):
            return None
        aside = self.data.rename(self.path / f"data.before-restore-{datetime.now(UTC):%Y%m%dT%H%M%S.%fZ}")
        _sync_folder(self.path)
        return aside

    def install_data(self, restored: Path) -> None:
        restored.rename(self.data)
        _sync_folder(self.path)

    def drop_restoring(self) -> None:
        if os.path.lexists(self.restoring):
            _delete(self.restoring)

    def drop_member(self) -> None:
        """Deletes what only a host with a member may have. The data is moved, in case the removal was a mistake."""
        for path in (self.authority.key, *self.server, *self.peer, self.revocations, self.roster):
            _delete(path)
        for unfinished in self.pki.glob(".*"):  # a crash may have left a key there
            _delete(unfinished)
        if self.data.exists():
            _delete(self.removed_data)
            self.data.rename(self.removed_data)

    def drop_credentials(self) -> None:
        self.drop_member()
        self._drop_apps()
        _delete(self.registry)
        _delete(self.pki)

    def _drop_apps(self) -> None:
        """Only the agent's own files: a directory of 0.6.0 may have a folder of the user with this name."""
        for key in [*self.apps.glob("*/client-key.pem")]:
            for name in ("ca.pem", "client.pem", key.name):
                _delete(key.with_name(name))
        for folder in (*self.apps.glob("*"), self.apps):
            with suppress(OSError):
                folder.rmdir()

    def clear(self) -> None:
        """Deletes all that the agent has written, except `starter` and data that was set aside. A rename gives up
        the role, because the disk may be full, and the cluster has already revoked this host's certificate."""
        with self._saving_cache, suppress(FileNotFoundError):
            self.state.rename(self._former_state)
        _sync_folder(self.path)
        self._drop_apps()
        self.drop_restoring()
        files = (self.roster, self.asked, self.compose_names, self.registry)
        for path in (self.pki, self.data, self.removed_data, *files, *map(_staged, files), self._former_state):
            _delete(path)


def replace_file(path: Path, content: bytes, mode: int = FILE_MODE) -> None:
    """By default, only the owner can read it. It survives a power cut when this returns."""
    path.parent.mkdir(DIRECTORY_MODE, exist_ok=True)
    staged = _staged(path)
    staged.unlink(missing_ok=True)  # it may be a link, or have another owner
    try:
        with open(os.open(staged, os.O_WRONLY | os.O_CREAT | os.O_EXCL, FILE_MODE), "wb") as file:
            os.fchmod(file.fileno(), mode)  # whatever the umask is
            file.write(content)
            file.flush()
            sync(file.fileno())
    except OSError as error:  # that of a write has no name
        with suppress(OSError):
            staged.unlink()
        raise OSError(error.errno, error.strerror, str(path)) from None
    staged.replace(path)
    _sync_folder(path.parent)


def _staged(path: Path) -> Path:
    return path.with_name(f".{path.name}.new")


def _sync_folder(path: Path) -> None:
    with descriptor(path) as folder:
        sync(folder)


def _delete(path: Path) -> None:
    if path.is_dir() and not path.is_symlink():
        shutil.rmtree(path)
    else:
        path.unlink(missing_ok=True)
