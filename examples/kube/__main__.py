"""Runs a Kubernetes control plane on the cluster of `make run`: `make kube`."""

from __future__ import annotations

import os
import shlex
import shutil
import signal
import sys
from pathlib import Path

from etcdpy.client import Client
from examples.kube.control_plane import PROGRAMS, ControlPlane
from examples.registry.__main__ import MEMBERS, SIGNALS, is_healthy, start_members, stop, wait
from examples.registry.processes import Processes

PORT = 6443
PATH = f"{Path('build/conda/bin').absolute()}{os.pathsep}{os.environ.get('PATH', '')}"
HOW_TO_GET = """With micromamba, `make programs` gets them from conda-forge, and so does this command:

  micromamba create --prefix ./build/conda --channel conda-forge kubernetes-server=1.34 kubernetes-client=1.34

Or download them from https://kubernetes.io/releases/download/ into a folder on your PATH."""


def main() -> None:
    found = {name: path for name in PROGRAMS if (path := shutil.which(name, path=PATH))}
    if missing := [name for name in PROGRAMS if name not in found]:
        sys.exit(f"These programs are missing: {', '.join(missing)}.\n{HOW_TO_GET}")
    for number in SIGNALS:
        signal.signal(number, stop)
    with Processes() as processes, Client(MEMBERS, ca="pki/ca.pem") as etcd:
        start_members(processes, etcd)
        wait(lambda: is_healthy(etcd), processes, "the cluster")
        print("Starting the API server …", flush=True)
        plane = ControlPlane(processes.logs, PORT, found.__getitem__)
        processes.start("kube-apiserver", shlex.join(plane.api_server(MEMBERS, "--etcd-cafile=pki/ca.pem")))
        wait(plane.is_ready, processes, "the API server")
        processes.start("kube-controller-manager", shlex.join(plane.controller_manager()))
        show(plane, Path(found["kubectl"]).parent, processes.logs)


def show(plane: ControlPlane, programs: Path, logs: Path) -> None:
    print(f"""
Kubernetes keeps its objects in etcdpy. Try this in a second terminal:

  export KUBECONFIG={shlex.quote(str(plane.kubeconfig))} PATH={shlex.quote(str(programs))}:$PATH
  kubectl create deployment web --image=nginx --replicas=3
  kubectl get pods
  kubectl get events

The Pods stay Pending, because there are no nodes. {MEMBERS[0]}/ui shows their keys below /registry.
The log files are in {logs}. Ctrl-C stops everything, and the objects stay in ./data.""", flush=True)  # fmt: skip
    while True:
        signal.pause()


if __name__ == "__main__":
    main()
