"""The image with compiled modules. This file is the last one, because CI compiles while the others run."""

from __future__ import annotations

from pathlib import Path

import pytest

from etcdpy.base.compiled import CHECKOUT, is_fresh
from examples.registry.image import make_image
from tests.docker.conftest import build
from tests.docker.test_images import is_healthy, start, stop
from tests.support.cluster import eventually
from tests.support.docker import Daemon, why_impossible
from tests.support.page import Page
from tools.compile import only_build
from tools.wheel import pack


@pytest.mark.timeout(900)
@pytest.mark.skipif(why_impossible() is not None, reason=str(why_impossible()))
def test_without_a_compiler_or_a_wheel_the_build_fails_and_names_the_cure(host: Daemon, source: Path) -> None:
    with pytest.raises(AssertionError, match=r"(?s)a C compiler \S+ is missing.*For plain Python, add"):
        build(host, source, without_network(), buildkit=False)


@pytest.mark.long
@pytest.mark.timeout(2400)
@pytest.mark.skipif(why_impossible() is not None, reason=str(why_impossible()))
def test_a_base_with_a_compiler_gives_a_compiled_member(host: Daemon, source: Path) -> None:
    make_image("with-gcc", ["python3-venv", "python3-dev", "gcc", "libc6-dev", "coreutils", "dash"], docker=host.url)
    build(host, source, without_network().replace("my-python", "with-gcc"), buildkit=False)
    start(host, "built", "built")
    eventually(lambda: is_healthy(host, "built"), "healthy member", seconds=90)
    assert "compiled=True" in host.log_of("built")
    assert stop(host, "built") == 0


def without_network() -> str:
    command = Page("docs/reference/run/platforms.md", "The images").example("pip download").splitlines()[-1]
    return command.replace("--tag etcdpy", "--network=none --tag built")


@pytest.mark.timeout(900)
@pytest.mark.skipif(why_impossible() is not None, reason=str(why_impossible()))
def test_a_base_without_a_compiler_gives_a_compiled_member(host: Daemon, source: Path) -> None:
    with only_build(CHECKOUT):
        if not is_fresh():
            pytest.skip("no compiled modules of these sources (make compiled)")
    pack(CHECKOUT, source / "dist")
    command = Page("docs/reference/run/platforms.md", "The images").example("WHEEL=")
    offline = "--build-arg PIP_NO_INDEX=1 --build-arg PIP_FIND_LINKS=wheels --network=none --tag compiled"
    build(host, source, command.replace("--tag etcdpy", offline), buildkit=False)
    start(host, "compiled", "compiled")
    eventually(lambda: is_healthy(host, "compiled"), "healthy member", seconds=90)
    assert host.docker("exec", "compiled", "etcdpyctl", "set", "/greeting", "hello") == "hello"
    assert "compiled=True" in host.log_of("compiled")
    assert stop(host, "compiled") == 0
