"""The files and command lines of a Kubernetes control plane without nodes, on loopback."""

from __future__ import annotations

import json
import secrets
import subprocess
from collections.abc import Callable, Sequence
from pathlib import Path

from cryptography.hazmat.primitives import serialization
from cryptography.hazmat.primitives.asymmetric import ec

PROGRAMS = ("kube-apiserver", "kube-controller-manager", "kubectl")
ADVERTISED = "192.0.2.1"
"""The API server refuses to advertise loopback. This address is reserved for examples, and nothing connects to it."""


class ControlPlane:
    """Writes its keys and a kubeconfig to `directory`. `find` returns the path of one of `PROGRAMS`."""

    def __init__(self, directory: Path, port: int, find: Callable[[str], str]) -> None:
        self._directory = directory
        self._port = port
        self._find = find
        self.kubeconfig = directory / "kubeconfig"
        token = secrets.token_hex(16)
        (directory / "tokens.csv").write_text(f"{token},admin,1,system:masters\n")
        (directory / "accounts.key").write_bytes(_new_key())
        server = {"server": f"https://127.0.0.1:{port}", "certificate-authority": f"{directory}/certs/apiserver.crt"}
        config = {
            "clusters": [{"name": "local", "cluster": server}],
            "users": [{"name": "admin", "user": {"token": token}}],
            "contexts": [{"name": "local", "context": {"cluster": "local", "user": "admin"}}],
            "current-context": "local",
        }
        self.kubeconfig.write_text(json.dumps({"apiVersion": "v1", "kind": "Config", **config}))

    def api_server(self, endpoints: Sequence[str], *flags: str) -> list[str]:
        """`endpoints` are the client URLs of the store."""
        return [
            self._find("kube-apiserver"),
            f"--etcd-servers={','.join(endpoints)}",
            "--bind-address=127.0.0.1",
            f"--secure-port={self._port}",
            f"--advertise-address={ADVERTISED}",
            f"--cert-dir={self._directory}/certs",
            f"--token-auth-file={self._directory}/tokens.csv",
            "--authorization-mode=RBAC",
            "--service-cluster-ip-range=10.96.0.0/16",
            "--service-account-issuer=https://kubernetes.default.svc",
            f"--service-account-key-file={self._directory}/accounts.key",
            f"--service-account-signing-key-file={self._directory}/accounts.key",
            *flags,
        ]

    def controller_manager(self) -> list[str]:
        return [
            self._find("kube-controller-manager"),
            f"--kubeconfig={self.kubeconfig}",
            "--secure-port=0",
            "--leader-elect=false",
            f"--flex-volume-plugin-dir={self._directory}/volume-plugins",
        ]

    def kubectl(self, *arguments: str) -> list[str]:
        return [self._find("kubectl"), f"--kubeconfig={self.kubeconfig}", f"--cache-dir={self._directory}", *arguments]

    def is_ready(self) -> bool:
        return subprocess.run(self.kubectl("get", "--raw=/readyz"), capture_output=True).returncode == 0


def _new_key() -> bytes:
    return ec.generate_private_key(ec.SECP256R1()).private_bytes(
        serialization.Encoding.PEM, serialization.PrivateFormat.TraditionalOpenSSL, serialization.NoEncryption()
    )
