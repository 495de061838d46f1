"""Test that the profile `kestrel` is `kube32` with Kestrel's scheduler, wherever a profile is selected."""

from pathlib import Path
from typing import Any

import pytest

from kube32_sim import Cluster
from kube32_sim.cli.arguments import build_parser
from kube32_sim.cli.arguments.serve import build_serve_options
from kube32_sim.client import PODS
from kube32_sim.cluster.engine import Engine
from kube32_sim.options import OptionError
from kube32_sim.storage.interface import StoreError
from tests.support.objects import named_pod, pod
from tests.support.servers import CLONE

SPREAD = str(CLONE / "examples/spread.yaml")
KESTREL = {"profile": "kestrel", "clock": "virtual"}


async def counts_cpu(cluster: Engine) -> bool:
    """Return whether the scheduler refuses a pod for its CPU request, which kube32's ignores."""
    created = await cluster.client.create(PODS, "default", pod("large", requests={"cpu": "100"}))
    await cluster.client.delete(PODS, "default", "large")
    await cluster.advance("1m")
    return "nodeName" not in created["spec"]


@pytest.mark.parametrize("options", [{}, {"strict": True}, {"firmware": "0.1"}, {"scheduler_profile": "kestrel"}])
async def test_serve_option_selects_kestrel_for_boards(options: dict[str, Any]) -> None:
    parsed = build_serve_options(build_parser().parse_args(["serve", "--profile", "kestrel"]))
    async with Engine(parsed, port=0, clock="virtual", **options) as cluster:
        assert cluster.profile.name == "kube32"
        assert await counts_cpu(cluster)


@pytest.mark.kube32(profile="kestrel")
def test_marker_selects_kestrel_for_boards(kube32) -> None:
    kube32.patch("node/esp32-node-01", {"spec": {"taints": [{"key": "a", "effect": "NoSchedule"}]}})
    assert kube32.create(named_pod("p"))["spec"]["nodeName"] == "esp32-node-02"


@pytest.mark.parametrize(
    ("options", "message"),
    [
        ({"scheduler_profile": "kube32"}, "--profile kestrel and --scheduler-profile kube32 select different"),
        ({"scheduler_config": {}}, "--profile kestrel and --scheduler-config select different"),
        ({"controllers": "none"}, "--profile kestrel requires the scheduler"),
    ],
)
def test_conflict_names_the_option_that_was_given(options: dict[str, Any], message: str) -> None:
    with pytest.raises(OptionError, match=message):
        Cluster(**KESTREL, **options)


@pytest.mark.parametrize(
    ("first", "second", "uses_kestrel"),
    [("kestrel", "kestrel", True), ("kube32", "kestrel", True), ("kestrel", "kube32", False), ("kestrel", None, True)],
)
async def test_store_is_shared_with_kube32(first: Any, second: Any, uses_kestrel: bool, tmp_path: Path) -> None:
    store = f"sqlite:{tmp_path / 'store'}"
    async with Engine(profile=first, clock="virtual", store=store):
        pass
    async with Engine(profile=second, clock="virtual", store=store) as cluster:
        assert await counts_cpu(cluster) is uses_kestrel


async def test_store_of_kubernetes_is_refused(tmp_path: Path) -> None:
    store = f"sqlite:{tmp_path / 'store'}"
    async with Engine(profile="kubernetes", clock="virtual", store=store):
        pass
    with pytest.raises(StoreError, match=r"--profile kestrel conflicts with .* the kubernetes profile"):
        await Engine(**KESTREL, store=store).start()


@pytest.mark.parametrize(
    ("profile", "overrides", "uses_kestrel"),
    [("kestrel", {}, True), ("kube32", {"profile": "kestrel"}, True), ("kestrel", {"profile": "kube32"}, False)],
)
async def test_copy_keeps_or_changes_the_scheduler(profile: Any, overrides: dict[str, Any], uses_kestrel: bool) -> None:
    async with Engine(profile=profile, clock="virtual") as template, template.copy(**overrides) as copy:
        assert await counts_cpu(copy) is uses_kestrel


async def test_copy_of_kubernetes_cannot_change_to_kestrel() -> None:
    async with Engine(profile="kubernetes", clock="virtual") as template:
        with pytest.raises(OptionError, match="cannot change profile from 'kubernetes' to 'kestrel'"):
            template.copy(profile="kestrel")


@pytest.mark.parametrize(
    ("between", "name"),
    [({}, "kestrel"), ({"controllers": "none"}, "kestrel"), ({"scheduler_profile": "kube32"}, "kube32")],
)
async def test_store_remembers_the_last_scheduler_that_ran(between: dict[str, Any], name: str, tmp_path: Path) -> None:
    for options in ({"scheduler_profile": "kestrel"}, between, {}):
        async with Engine(clock="virtual", store=f"sqlite:{tmp_path / 'store'}", **options) as cluster:
            pass
    assert cluster.profile.scheduler == name


async def test_copy_can_choose_its_scheduler_with_another_option() -> None:
    async with Engine(**KESTREL) as template, template.copy(scheduler_profile="kube32") as copy:
        assert not await counts_cpu(copy)


def test_snapshot_remembers_the_scheduler(tmp_path: Path, run_cli) -> None:
    file = str(tmp_path / "snapshot.jsonl")
    with Cluster(**KESTREL) as cluster:
        run_cli("snapshot", "save", file, "--server", cluster.url)
    preview = run_cli("preview", "--nodes", file, "-f", SPREAD)
    assert "Using --profile kestrel because the snapshot was saved with that scheduler" in preview.stderr
    with Cluster(clock="virtual", nodes=0) as cluster:
        result = run_cli("snapshot", "load", file, "--server", cluster.url)
    assert result.exit_code == 0
    assert "start the server with --scheduler-profile kestrel" in result.stderr


def test_preview_of_a_default_cluster_keeps_its_controllers(run_cli) -> None:
    with Cluster(clock="virtual") as cluster:
        cluster.apply(CLONE / "manifests/sensor.yaml")
        cluster.advance("10s")
        result = run_cli("preview", "--server", cluster.url, "--profile", "kestrel", "-f", SPREAD)
    assert result.exit_code == 0, result.stderr
    assert "sensor" not in result.stdout + result.stderr


async def test_only_a_change_of_the_stored_scheduler_is_logged(
    tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    profiles: list[Any] = ["kestrel", None, "kube32", "kube32", "kestrel"]
    for profile in profiles:
        async with Engine(clock="virtual", store=f"sqlite:{tmp_path / 'store'}", profile=profile):
            pass
    assert [message for message in caplog.messages if "scheduler" in message] == [
        "the store's scheduler changes from kestrel to kube32; to change it back, use --scheduler-profile kestrel",
        "the store's scheduler changes from kube32 to kestrel; to change it back, use --scheduler-profile kube32",
    ]


@pytest.mark.parametrize("firmware", ["baseline", "0.2"])
def test_pod_without_a_controller_leaves_a_deleted_board(firmware) -> None:
    with Cluster(profile="kestrel", firmware=firmware, board="generic", clock="virtual") as cluster:
        (before,) = cluster.wait_for(cluster.create(named_pod("p")), "condition=Ready")
        lost = before["spec"]["nodeName"]
        cluster.fault(lost, "stopped")
        cluster.delete(f"node/{lost}")
        cluster.advance("5m")
        (after,) = cluster.wait_for("pod/p", "condition=Ready")
    assert after["metadata"]["uid"] == before["metadata"]["uid"]
    assert after["spec"]["nodeName"] != lost


def test_pod_of_a_deleted_linux_node_is_deleted_as_in_kubernetes() -> None:
    with Cluster(profile="kubernetes", scheduler_profile="kestrel", clock="virtual") as cluster:
        (pod,) = cluster.wait_for(cluster.create(named_pod("p")), "condition=Ready")
        cluster.fault(pod["spec"]["nodeName"], "stopped")
        cluster.delete(f"node/{pod['spec']['nodeName']}")
        cluster.advance("5m")
        assert cluster.list("pods") == []
