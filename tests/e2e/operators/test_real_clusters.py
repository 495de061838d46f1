"""Test that the example operators refuse a server that is not the simulator."""

from collections.abc import Sequence
from pathlib import Path

import pytest

from kube32_sim import Cluster
from tests.support.decoy import running_decoy
from tests.support.operators import OPERATORS, kopf, running_operator
from tests.support.waiting import WAIT_TIMEOUT, until

PROGRAMS = {
    "blinky/blinky.py": kopf("blinky/blinky.py"),
    "fleet/controller.py": (str(OPERATORS / "fleet/controller.py"), "--identity", "a"),
    "guard/kopf_guard.py": kopf("guard/kopf_guard.py"),
    "guard/webhook.py": (str(OPERATORS / "guard/webhook.py"),),
}


def test_every_operator_is_listed() -> None:
    found = {path.relative_to(OPERATORS).as_posix() for path in OPERATORS.glob("*/*.py")}
    assert found - {"guard/certificate.py"} == PROGRAMS.keys()


@pytest.mark.slow
@pytest.mark.parametrize("arguments", PROGRAMS.values(), ids=PROGRAMS)
def test_operator_refuses_another_server(tmp_path: Path, arguments: Sequence[str]) -> None:
    with running_decoy(tmp_path) as decoy, running_operator(decoy.kubeconfig, *arguments) as operator:
        assert operator.process.wait(WAIT_TIMEOUT) == 1
    assert "refusing a server that is not kube32-sim" in operator.read_log()
    assert decoy.requests == ["GET /apis/"]


@pytest.mark.slow
@pytest.mark.parametrize("arguments", PROGRAMS.values(), ids=PROGRAMS)
def test_operator_accepts_a_strict_simulator(tmp_path: Path, arguments: Sequence[str]) -> None:
    """A strict simulator reports the version of a real kube32, so only its API groups tell it from one."""
    with (
        Cluster(strict=True, kubeconfig=tmp_path / "config") as cluster,
        running_operator(tmp_path / "config", *arguments) as operator,
    ):
        until(lambda: len(cluster.requests()) > 0, "the operator requests a resource")
    assert "refusing" not in operator.read_log()
