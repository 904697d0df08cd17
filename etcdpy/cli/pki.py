"""`etcdpyctl pki`: makes and renews the certificates of a cluster, in one directory with these files:

ca.pem, ca-key.pem                      the certificate authority and its private key
KIND-NAME.pem, KIND-NAME-key.pem        a certificate that it issued; KIND is server, peer or client
"""

from __future__ import annotations

import datetime
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path

import click
from cryptography import x509

from etcdpy.base.pki import certificates
from etcdpy.base.pki.certificates import Description, KeyPair, Kind, Period, PkiError
from etcdpy.base.pki.files import (
    PairFiles,
    read_certificate,
    read_certificates,
    read_pair,
    refuse_existing,
    replace_certificate,
    write_pair,
)
from etcdpy.cli.parameter_type import LocalPath

AUTHORITY_DAYS = 3650
LEAF_DAYS = 365

_directory = click.option(
    "--dir",
    "directory",
    type=LocalPath(path_type=Path),
    default=Path("pki"),
    show_default=True,
    help="Directory of the certificates.",
)
_force = click.option("--force", is_flag=True, help="Replace existing files.")
_DAYS = click.IntRange(1, 36_500)


pki = click.Group("pki")


@pki.command()
@_directory
@click.option("--name", default="etcdpy CA", show_default=True, help="Common name of the CA.")
@click.option("--days", type=_DAYS, default=AUTHORITY_DAYS, show_default=True, help="Days until it expires.")
@_force
def init(directory: Path, name: str, days: int, force: bool) -> None:
    """Create a certificate authority (CA).

    Keep its private key, ca-key.pem, away from the servers: it can issue certificates that make any machine a member.
    """
    with _failures():
        authority = certificates.make_authority(name, Period.from_now(_now(), days))
        files = _authority_files(directory)
        write_pair(files, authority, replace=force)
        _print(files.certificate, authority)


@pki.command()
@click.argument("kind", type=click.Choice(["server", "peer", "client"]))
@click.argument("names", nargs=-1, required=True, metavar="NAME...")
@click.option("--host", "hosts", multiple=True, help="IP address or host name of the member; may be repeated.")
@_directory
@click.option("--days", type=_DAYS, default=LEAF_DAYS, show_default=True, help="Days until they expire.")
@_force
def issue(kind: str, names: Sequence[str], hosts: Sequence[str], directory: Path, days: int, force: bool) -> None:
    """Issue certificates.

    A member presents its 'server' certificate to clients, and its 'peer' certificate to other members. A client logs in
    with a 'client' certificate.

    NAME becomes the common name. With --client-cert-auth, it is the user's name.
    """
    if kind != Kind.CLIENT and not hosts:
        raise click.UsageError(f"a {kind} certificate needs --host, the member's IP address or host name")
    with _failures():
        authority = read_pair(_authority_files(directory))
        issued = {}
        for name in names:
            pair = certificates.issue(authority, Kind(kind), name, hosts, Period.from_now(_now(), days))
            if name.startswith(".") or "/" in name or "\0" in name or name.endswith("-key"):
                raise PkiError(f"the name can't be used in a file name: {name!r}")
            files = PairFiles.of(directory / f"{kind}-{name}.pem")
            if not force:
                refuse_existing(files)
            issued[files] = pair
        for files, pair in issued.items():
            write_pair(files, pair, replace=force)
            _print(files.certificate, pair)


@pki.command()
@click.argument("files", nargs=-1, required=True, metavar="FILE...", type=LocalPath(path_type=Path))
@_directory
@click.option("--days", type=_DAYS, help="Days until they expire [default: as before].")
def renew(files: Sequence[Path], directory: Path, days: int | None) -> None:
    """Extend the validity of certificates.

    Names, usages and keys stay the same. Running members load the new files without a restart.

    FILE contains the CA certificate, or a certificate that the CA issued. Other contents, such as a key or a chain, are
    preserved.
    """
    with _failures():
        authority = read_pair(_authority_files(directory))
        renewals = {path: _renewal(authority, path, days) for path in files}
        for path, (old, renewed) in renewals.items():
            replace_certificate(path, old, renewed)
            _print(path, KeyPair(renewed, authority.key))


def _renewal(authority: KeyPair, path: Path, days: int | None) -> tuple[x509.Certificate, x509.Certificate]:
    """The old certificate and the new one."""
    old = certificates.to_renew(authority, read_certificates(path))
    period = Period.from_now(_now(), days or max(1, (old.not_valid_after_utc - old.not_valid_before_utc).days))
    try:
        if old.public_key() == authority.key.public_key():
            return old, certificates.renew_authority(KeyPair(old, authority.key), period)
        return old, certificates.renew(authority, old, period)
    except PkiError as error:
        raise PkiError(f"{path}: {error}") from None


@pki.command()
@click.argument("files", nargs=-1, metavar="[FILE...]", type=LocalPath(path_type=Path))
@_directory
def show(files: Sequence[Path], directory: Path) -> None:
    """Show the purpose and the expiry of certificates.

    Without FILE, it shows all certificates in the directory.
    """
    with _failures():
        paths = files or sorted(path for path in directory.glob("*.pem") if not path.stem.endswith("-key"))
        if not paths:
            raise PkiError(f"no certificates in {directory}")
        for path in paths:
            click.echo(_text(path, certificates.describe(read_certificate(path))))


def _authority_files(directory: Path) -> PairFiles:
    return PairFiles.of(directory / "ca.pem")


def _print(path: Path, pair: KeyPair) -> None:
    click.echo(_text(path, certificates.describe(pair.certificate)))


def _text(path: Path, about: Description) -> str:
    hosts = f" for {', '.join(about.hosts)}" if about.hosts else ""
    return f"{path}: {about.kind} {about.common_name!r}{hosts}, {_expiry(about.period)}"


def _expiry(period: Period) -> str:
    now = _now()
    if period.begin > now:
        return f"not valid before {period.begin:%Y-%m-%d %H:%M} UTC"
    word = "EXPIRED" if period.end < now else "expires"
    days = round((period.end - now) / datetime.timedelta(days=1))
    left = f"{days} days left" if days >= 0 else f"{-days} days ago"
    return f"{word} {period.end:%Y-%m-%d %H:%M} UTC ({left})"


def _now() -> datetime.datetime:
    return datetime.datetime.now(datetime.UTC)


@contextmanager
def _failures() -> Iterator[None]:
    """Shows expected failures as one line, without a traceback."""
    try:
        yield
    except PkiError as error:
        raise click.ClickException(str(error)) from None
    except OSError as error:
        raise click.ClickException(f"{error.filename}: {error.strerror}" if error.filename else str(error)) from None
