"""Test that `$(VAR)` references cannot expand past their limit."""

import json
import sys
from pathlib import Path
from typing import Any

import pytest

from kube32_sim import Cluster
from kube32_sim.apimachinery.types import JsonObject
from tests.support.capped import run_capped, run_capped_command
from tests.support.objects import (
    config_map_manifest,
    pod_manifest,
)

pytestmark = pytest.mark.skipif(sys.platform == "win32", reason="needs a cap on CPU time")


def doubling_variables(count: int) -> list[JsonObject]:
    doubled = ({"name": f"V{n}", "value": f"$(V{n - 1})$(V{n - 1})"} for n in range(1, count))
    return [{"name": "V0", "value": "x"}, *doubled]


LARGE_CONTAINERS: dict[str, JsonObject] = {
    "doubling": {"env": doubling_variables(40)},
    "copies": {"env": [*doubling_variables(21), *({"name": f"C{n}", "value": "$(V20)x"} for n in range(5000))]},
    "arguments": {"env": doubling_variables(21), "command": ["echo"], "args": ["$(V20)x"] * 5000},
    "prefixes": {"envFrom": [{"prefix": f"P{n}", "configMapRef": {"name": "c"}} for n in range(5000)]},
    "unclosed": {"env": [{"name": "V", "value": "$(" * 300_000}]},
}


def start_container(profile: str, case: str) -> Any:
    with Cluster(profile=profile, clock="virtual") as cluster:
        cluster.create(config_map_manifest("c", large="x" * 1_000_000))
        cluster.create(pod_manifest(LARGE_CONTAINERS[case], restartPolicy="Never"))
        cluster.advance("10s")
        return cluster.get("pod/p")["status"]["containerStatuses"][0]["state"]


@pytest.mark.sample(2)
@pytest.mark.parametrize(
    ("profile", "case"),
    [("kube32", "doubling"), *(("kubernetes", case) for case in ("doubling", "copies", "arguments", "prefixes"))],
)
def test_container_whose_variables_expand_past_the_limit_does_not_start(profile: str, case: str) -> None:
    waiting = run_capped(start_container, profile, case)["waiting"]
    assert waiting["reason"] == "CreateContainerConfigError"
    assert "limit of 16 MiB" in waiting["message"]


def test_preview_names_the_limit_on_variables(tmp_path: Path) -> None:
    (tmp_path / "pod.json").write_text(json.dumps(pod_manifest(LARGE_CONTAINERS["doubling"])))
    result = run_capped_command("preview", "--profile", "kubernetes", "--nodes", "1", "-f", str(tmp_path / "pod.json"))
    assert "limit of 16 MiB" in result.stdout + result.stderr


@pytest.mark.slow
def test_unclosed_references_are_scanned_once() -> None:
    state = run_capped(start_container, "kubernetes", "unclosed")
    assert state["terminated"]["exitCode"] == 255  # Linux refuses a variable of that length.
