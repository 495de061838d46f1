"""`--scheduler-config`. tests/conformance/scheduler compares the scores of each setting with kube-scheduler's."""

import json
import re
from pathlib import Path

import pytest
import yaml

from kube32_sim import Cluster
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.options import OptionError, ServeOptions
from kube32_sim.options.values import ConfigDocument
from kube32_sim.scheduler.algorithms import create_algorithm
from kube32_sim.scheduler.kubernetes.config import parse_scheduler_config
from kube32_sim.scheduler.kubernetes.config_schema import ConfigError
from tests.integration.scheduler.harness import (
    SchedulerHarness,
    build_scheduler_config,
    scheduling_message,
    start_harness,
)

BALANCED = "NodeResourcesBalancedAllocation"
MOST_ALLOCATED = {"type": "MostAllocated"}


def with_args(plugin: str, **args: object) -> JsonObject:
    return {"pluginConfig": [{"name": plugin, "args": args}]}


def with_shape(*points: tuple[int, int]) -> JsonObject:
    shape = [{"utilization": utilization, "score": score} for utilization, score in points]
    strategy = {"type": "RequestedToCapacityRatio", "requestedToCapacityRatio": {"shape": shape}}
    return with_args("NodeResourcesFit", scoringStrategy=strategy)


def with_plugins(point: str, enabled: str = "", disabled: str = "") -> JsonObject:
    lists = {"enabled": enabled.split(), "disabled": disabled.split()}
    return {"plugins": {point: {key: [{"name": name} for name in names] for key, names in lists.items()}}}


async def place_two_pods(harness: SchedulerHarness, scheduler: str = "default-scheduler") -> list[str]:
    await harness.node("n2")
    nodes = []
    for name in ("a", "b"):
        await harness.pod(name, cpu="200m", schedulerName=scheduler)
        await harness.cluster.advance(0)
        nodes.append(await harness.node_of(name))
    return nodes


@pytest.mark.parametrize(
    ("scheduler", "expected"),
    [("default-scheduler", ["n1", "n2"]), ("most", ["n1", "n1"]), ("ratio", ["n1", "n1"]), ("other", ["", ""])],
)
async def test_pod_uses_profile_of_its_scheduler_name(scheduler: str, expected: list[str]) -> None:
    unbalanced = with_plugins("multiPoint", disabled=BALANCED)
    config = build_scheduler_config(
        {"schedulerName": "default-scheduler"},
        {"schedulerName": "most", **unbalanced, **with_args("NodeResourcesFit", scoringStrategy=MOST_ALLOCATED)},
        {"schedulerName": "ratio", **unbalanced, **with_shape((0, 0), (100, 10))},
    )
    async with start_harness(profile="kubernetes", scheduler_config=config) as harness:
        assert await place_two_pods(harness, scheduler) == expected
        events = await harness.events("Scheduled")
        assert [event["reportingComponent"] for event in events] == [scheduler for node in expected if node]


async def test_copy_keeps_config_after_file_is_deleted(tmp_path: Path) -> None:
    path = tmp_path / "scheduler.yaml"
    path.write_text(yaml.safe_dump(build_scheduler_config(with_plugins("score", disabled="*"))))
    async with start_harness(profile="kubernetes", scheduler_config=path) as harness:
        path.unlink()
        async with harness.cluster.copy() as copy:
            assert await place_two_pods(SchedulerHarness(copy)) == ["n1", "n1"]


async def test_disabled_plugins_neither_filter_nor_preempt() -> None:
    config = build_scheduler_config(with_plugins("multiPoint", disabled="TaintToleration DefaultPreemption"))
    async with start_harness(profile="kubernetes", scheduler_config=config) as harness:
        await harness.set_node_spec("n1", taints=[{"key": "k", "effect": "NoSchedule"}])
        for level in ("low", "high"):
            await harness.pod(level, cpu="2", level=level)
            await harness.cluster.advance(0)
        assert await harness.node_of("low") == "n1"
        assert await harness.terminating() == []
        message = "0/1 nodes are available: 1 Insufficient cpu. no new claims to deallocate"
        assert scheduling_message(await harness.get("high")) == message


def test_score_weight_overrides_multi_point_weight() -> None:
    plugins = {
        "multiPoint": {"enabled": [{"name": "ImageLocality", "weight": 5}, {"name": "NodeAffinity", "weight": 7}]},
        "score": {"enabled": [{"name": "ImageLocality", "weight": 9}, {"name": "TaintToleration"}]},
    }
    scores = parse_scheduler_config(build_scheduler_config({"plugins": plugins})).profiles["default-scheduler"].scores
    expected = {"ImageLocality": 9, "NodeAffinity": 7, "TaintToleration": 1, "PodTopologySpread": 2}
    assert expected.items() <= scores.items()


@pytest.mark.parametrize(
    ("config", "error"),
    [
        ({"kind": "Pod"}, "apiVersion: must be kubescheduler.config.k8s.io/v1"),
        (build_scheduler_config(extenders=[{"urlPrefix": "http://x"}]), 'extenders[0]: the extender "http://x"'),
        (build_scheduler_config(parallelism=0), "parallelism: must be between 1 and"),
        (build_scheduler_config(podInitialBackoffSeconds=20), "podMaxBackoffSeconds: must be at least"),
        (build_scheduler_config(leaderElection={"leaderElected": True}), "leaderElection.leaderElected: unknown"),
        (build_scheduler_config({}, {}), "profiles[0].schedulerName: is required"),
        (build_scheduler_config(*[{"schedulerName": "a"}] * 2), "profiles[1].schedulerName: another profile"),
    ],
)
def test_invalid_config_is_rejected_with_file_field_and_reason(tmp_path: Path, config: JsonObject, error: str) -> None:
    path = tmp_path / "scheduler.yaml"
    path.write_text(yaml.safe_dump(config))
    with pytest.raises(OptionError, match=f"--scheduler-config {re.escape(str(path))}: .*{re.escape(error)}"):
        Cluster(scheduler_config=path)


@pytest.mark.parametrize(
    ("profile", "error"),
    [
        (with_args("NodeAffinity", apiVersion="v1"), "args.apiVersion: must be kubesch"),
        (with_args("NodeResourcesFit", ignoredResources=["a b"]), "ignoredResources[0]: name"),
        ({"plugin": {}}, "profiles[0].plugin: unknown field"),
        ({"plugins": []}, "profiles[0].plugins: must be an object"),
        (with_plugins("score", "Trimaran"), 'enabled[0].name: unknown plugin "Trimaran"'),
        (with_plugins("score", "NodePorts"), "NodePorts is not a score plugin"),
        (with_plugins("multiPoint", disabled="*"), "a queueSort plugin is required"),
        (with_plugins("preFilter", disabled="NodePorts"), "also be enabled at preFilter"),
        (with_args("NodeResourcesFit", scoringStrategy={}), "Strategy.type: must be one of"),
        (with_shape((0, 11)), "shape[0].score: must be between 0 and 10, not 11"),
        (with_shape((5, 1), (5, 2)), "shape[1].utilization: utilization values must be"),
        (with_shape(), "shape: at least one point"),
        (with_plugins("filter", "NodePorts NodePorts"), "enabled[1].name: NodePorts is enabled twice"),
        ({"pluginConfig": [{"name": "NodeAffinity"}] * 2}, "[1].name: NodeAffinity is configured twice"),
        (with_args("VolumeBinding", bindTimeoutSeconds=-1), "bindTimeoutSeconds: must be between 0 and"),
        (with_args("NodeResourcesFit", ignoredResourceGroups=["a/b"]), "group name can't contain '/'"),
        (with_args(BALANCED, resources=[{}]), "resources[0].name: is required"),
        (with_args(BALANCED, resources=[{"name": "cpu"}] * 2), "resources[1].name: cpu is listed twice"),
        (with_args(BALANCED, resources=[{"name": "cpu", "weight": 2}]), "resources[0].weight: must be 1"),
        (with_args("PodTopologySpread", defaultingType="Auto"), "defaultingType: must be System or List"),
        (with_args("PodTopologySpread", defaultConstraints=[{}]), "defaultingType: must be List when"),
        (with_args("PodTopologySpread", defaultingType="List", defaultConstraints=[{}]), "[0].maxSkew"),
        (with_args("DefaultPreemption", minCandidateNodesAbsolute=0, minCandidateNodesPercentage=0), "cannot be 0"),
    ],
)
def test_invalid_profile_is_rejected_with_field_and_reason(profile: JsonObject, error: str) -> None:
    with pytest.raises(ConfigError, match=re.escape(error)):
        parse_scheduler_config(build_scheduler_config(profile))


def test_missing_file_and_board_scheduler_are_rejected() -> None:
    with pytest.raises(OptionError, match=r'"missing\.yaml" for --scheduler-config: No such file'):
        ServeOptions(scheduler_config="missing.yaml")
    with pytest.raises(OptionError, match="requires --scheduler-profile kubernetes, not kestrel"):
        ServeOptions(scheduler_config=build_scheduler_config(), scheduler_profile="kestrel")


def test_settings_without_effect_are_named_in_warnings() -> None:
    profile = with_args("DynamicResources", filterTimeout="1s") | {"schedulerName": "a", "percentageOfNodesToScore": 5}
    profile |= with_plugins("multiPoint", enabled="NodeName", disabled="NodeName SchedulingGates VolumeBinding")
    config = parse_scheduler_config(build_scheduler_config(profile, podMaxBackoffSeconds=1))
    assert config.warnings == (
        "podMaxBackoffSeconds has no effect: a pod is retried as soon as the cluster changes",
        "profiles[0].percentageOfNodesToScore has no effect: all nodes are scored",
        "profiles[0].plugins: filters run in their default order, which can change failure messages",
        "profiles[0].plugins: VolumeBinding's checks of claims run while any volume plugin is enabled",
        "profiles[0].plugins: pods with scheduling gates wait although SchedulingGates is disabled",
        "profiles[0].pluginConfig[0].args.filterTimeout of DynamicResources has no effect",
        "no profile is named default-scheduler, so pods without a schedulerName stay Pending",
    )


def test_warnings_are_logged_with_the_file_name(caplog: pytest.LogCaptureFixture) -> None:
    config = build_scheduler_config(percentageOfNodesToScore=5)
    create_algorithm("kubernetes", ConfigDocument(source="a.yaml", json=json.dumps(config)))
    assert caplog.messages == [
        "--scheduler-config a.yaml: percentageOfNodesToScore has no effect: all nodes are scored"
    ]
