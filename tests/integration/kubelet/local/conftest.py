"""Provide clusters that run local programs."""

import socket
import tempfile
from collections.abc import Iterator
from pathlib import Path

import pytest

from kube32_sim import Cluster
from kube32_sim.kubelet.runtime.local import manager, view
from kube32_sim.testing import Kube32
from tests.support.handles import get_engine
from tests.support.local_programs import (
    IMAGE,
    OPTIONS,
)


@pytest.fixture
def temporary(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """Return the directory in which the cluster creates its temporary files."""
    (tmp_path / "tmp").mkdir()
    monkeypatch.setattr(tempfile, "tempdir", str(tmp_path / "tmp"))
    return tmp_path / "tmp"


@pytest.fixture
def cluster(temporary: Path) -> Iterator[Kube32]:
    with Cluster(**OPTIONS) as cluster:
        cluster.run_locally(image=IMAGE)
        yield cluster
    get_engine(cluster).clock.crashes.raise_if_crashed()
    assert list(temporary.iterdir()) == []


@pytest.fixture
def without_namespaces(monkeypatch: pytest.MonkeyPatch) -> None:
    """Make namespaces seem unavailable, unless they really are. Request this before `cluster`."""
    if not view.find_namespace_obstacle():
        monkeypatch.setattr(manager, "find_namespace_obstacle", lambda: "the test forbids namespaces")


@pytest.fixture
def port() -> Iterator[int]:
    """Return a port on which a program can listen. On Linux, no other test can be assigned it meanwhile."""
    with socket.socket() as reservation:
        reservation.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        reservation.bind(("0.0.0.0", 0))
        yield reservation.getsockname()[1]
