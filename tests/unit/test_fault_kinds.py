"""The tables of fault kinds agree with the parsers, the fixture's methods and the type checker."""

import subprocess
import sys
from pathlib import Path

import pytest

from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.apis.sim.annotations import parse_fault, parse_pod_fault
from kube32_sim.cluster.python_api.operations import ClusterOperations
from kube32_sim.fault_kinds import API_FAULTS, NODE_FAULTS, POD_FAULTS, split_fault
from kube32_sim.features.faults.named import build_effect
from kube32_sim.testing import Kube32


def test_every_kind_is_implemented_and_documented() -> None:
    for kinds, parse, method in (
        (NODE_FAULTS, parse_fault, ClusterOperations.fault),
        (POD_FAULTS, parse_pod_fault, ClusterOperations.fault),
        (API_FAULTS, build_effect, ClusterOperations.api_fault),
    ):
        for name, kind in kinds.items():
            assert parse(f"{name}:1" if kind.needs_value else name), name
            assert all(parse(f"{name}:{limit}") for limit in kind.limits), name
            assert f"`{name}" in method.__doc__


@pytest.mark.parametrize("text", ["", "lat", "late:", "conflict:1", "close-before"])
def test_unknown_name_and_misplaced_value_are_rejected(text: str) -> None:
    assert split_fault(text, API_FAULTS) is None


def test_value_can_be_a_separate_argument(kube32: Kube32) -> None:
    kube32.fault("esp32-node-01", "slow", "2s")
    assert kube32.get("node/esp32-node-01")["metadata"]["annotations"]["sim.kube32.io/fault"] == "slow:2s"
    with pytest.raises(ApiError, match="invalid duration 'soon'"):
        kube32.api_fault("watch", "pods", "late", "soon")
    with pytest.raises(ValueError, match="invalid fault 'stopped:0'"):
        kube32.fault("esp32-node-01", "stopped", 0)


TYPED_PROGRAM = """\
from kube32_sim.testing import Kube32
def test(kube32: Kube32) -> None:
    kube32.fault("node", "stoped")
    kube32.api_fault("get", "pods", "conflikt")
    kube32.fault("node", "stopped")
    kube32.fault("node", "slow", "5s")
    kube32.fault("pod/web", "crash", 3)
    kube32.api_fault("get", "pods", 500)
    kube32.api_fault("watch", "pods", "late", "2s")
"""


@pytest.mark.slow
def test_mypy_reports_misspelled_faults(tmp_path: Path) -> None:
    program = tmp_path / "faults.py"
    program.write_text(TYPED_PROGRAM)
    command = [sys.executable, "-m", "mypy", str(program)]
    output = subprocess.run(command, cwd=Path(__file__).parents[2], capture_output=True, text=True, check=False).stdout
    assert [line.split(":")[1] for line in output.splitlines() if ": error: " in line] == ["3", "4"], output
