"""Test how `kube32-sim diff` pairs pods, classifies changes and sets its exit code."""

from __future__ import annotations

import json
from collections.abc import Callable
from pathlib import Path
from typing import Any

import orjson
import pytest
import yaml

from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.cli import main
from kube32_sim.client import CLOCKS, DAEMONSETS, DEPLOYMENTS, NODES, PODS
from kube32_sim.client.http import HttpClient
from kube32_sim.cluster.cluster import Cluster
from kube32_sim.features.diff.comparison import MAX_FIELDS, Comparison, compare, diff_fields
from kube32_sim.features.diff.printer import format_comparison
from kube32_sim.features.diff.states import ClusterSnapshot, is_kubeconfig, load_from_file, load_from_server
from tests.support.objects import MAPS, config_map, node, pod
from tests.support.scenario import FAULT, template, workload


async def load_state(cluster: Cluster, name: str = "x") -> ClusterSnapshot:
    async with HttpClient(cluster.access) as client:
        return await load_from_server(name, client, lambda types, done: None)


async def compare_clusters(first: Cluster, second: Cluster) -> Comparison:
    return compare(await load_state(first), await load_state(second))


def build_pod(
    name: str, node_name: str = "n", *, uid: str = "", at: str = "2026-01-01T00:00:00Z", **extra: Any
) -> JsonObject:
    metadata = {"name": name, "namespace": "d", "uid": uid or name, "creationTimestamp": at, **extra}
    spec = {"nodeName": node_name} if node_name else {}
    status = {"phase": "Running" if node_name else "Pending"}
    return {"apiVersion": "v1", "kind": "Pod", "metadata": metadata, "spec": spec, "status": status}


def snapshot_of(*objects: JsonObject, time: float = 0.0) -> ClusterSnapshot:
    snapshot = ClusterSnapshot("made", time)
    snapshot.add_objects(objects)
    return snapshot


def owned_by(kind: str, name: str) -> JsonObject:
    return {"ownerReferences": [{"apiVersion": "apps/v1", "kind": kind, "name": name, "controller": True}]}


def change_types(first: ClusterSnapshot, second: ClusterSnapshot) -> dict[str, str]:
    return {item.pod or item.became: item.what for item in compare(first, second).pods}


@pytest.mark.slow
async def test_idle_fork_stays_equal_to_parent() -> None:
    async with Cluster(nodes=3, board="esp32-s3", clock="virtual") as cluster:
        await cluster.client.create(DEPLOYMENTS, "default", workload("web", template("web"), replicas=3))
        await cluster.advance("30s")
        async with cluster.fork() as fork:
            assert (await compare_clusters(cluster, fork)).is_equal
            await fork.advance("20m")
            comparison = await compare_clusters(cluster, fork)
            assert [*format_comparison(comparison, wide=True)] == ["after 20m0s: no differences"]


async def test_node_failure_is_reported_as_moved_pod_and_node_change() -> None:
    async with Cluster(nodes=3, board="esp32-s3", clock="virtual") as cluster:
        await cluster.client.create(DEPLOYMENTS, "default", workload("web", template("web"), replicas=3))
        await cluster.advance("30s")
        async with cluster.fork() as fork:
            await fork.client.patch(NODES, "", "esp32-node-02", {"metadata": {"annotations": {FAULT: "stopped"}}})
            await fork.advance("345s")
            comparison = await compare_clusters(cluster, fork)
        lines = [*format_comparison(comparison, wide=False)]
        assert lines[:2] == ["after 5m45s: 1 pod moved, 0 pending, 0 lost", "disruptions: 1 evicted"]
        (moved,) = comparison.pods
        assert (moved.what, moved.before, moved.owner) == ("moved", "esp32-node-02", "Deployment/web")
        (change,) = comparison.nodes
        assert (change.name, change.before, change.after, change.fault) == (
            "esp32-node-02",
            "Ready",
            "NotReady",
            "stopped",
        )
        assert comparison.format_offset(change.at) == "15s"
        assert comparison.to_api_object()["summary"]["evicted"] == 1


async def test_diff_reports_restarts_and_added_removed_and_changed_objects() -> None:
    async with Cluster(nodes=1, clock="virtual") as cluster:
        crashes = {"sim.kube32.io/run-seconds": "20", "sim.kube32.io/exit-code": "1"}
        await cluster.client.create(PODS, "default", pod("crashes", annotations=crashes))
        for name in ("goes", "changes"):
            await cluster.client.create(MAPS, "default", config_map(name, secret="one"))
        await cluster.advance("10s")
        async with cluster.fork() as fork:
            await fork.client.create(MAPS, "default", config_map("comes"))
            await fork.client.delete(MAPS, "default", "goes")
            await fork.client.patch(MAPS, "default", "changes", {"data": {"secret": "two"}})
            await fork.advance("60s")
            comparison = await compare_clusters(cluster, fork)
        assert comparison.kinds["ConfigMap"].added == ["default/comes"]
        assert comparison.kinds["ConfigMap"].removed == ["default/goes"]
        assert comparison.kinds["ConfigMap"].changed == {"default/changes": ["data.secret"]}
        assert [(item.what, item.restarts) for item in comparison.pods] == [("restarted", comparison.restarts)]
        assert comparison.restarts > 0
        assert "two" not in "\n".join(format_comparison(comparison, wide=True))


async def test_daemonset_pods_are_paired_by_node() -> None:
    async with Cluster(nodes=2, board="esp32-s3", clock="virtual") as cluster:
        await cluster.client.create(DAEMONSETS, "default", workload("agent", template("agent")))
        await cluster.advance("30s")
        async with cluster.fork() as fork:
            for item in (await fork.client.list(PODS, "default")).items:
                await fork.client.delete(PODS, "default", item["metadata"]["name"])
            await fork.advance("60s")
            comparison = await compare_clusters(cluster, fork)
        assert [item.what for item in comparison.pods] == ["replaced", "replaced"]
        assert all(item.before == item.after for item in comparison.pods)


def test_pods_of_one_owner_are_paired_in_creation_order() -> None:
    web = owned_by("Deployment", "web")
    first = snapshot_of(
        build_pod("web-b", "n1", at="2026-01-01T00:00:01Z", **web),
        build_pod("web-a", "n2", at="2026-01-01T00:00:02Z", **web),
    )
    second = snapshot_of(
        build_pod("web-x", "n1", at="2026-01-01T00:01:00Z", **web),
        build_pod("web-y", "n3", at="2026-01-01T00:02:00Z", **web),
    )
    assert change_types(first, second) == {"d/web-b": "replaced", "d/web-a": "moved"}
    assert change_types(first, snapshot_of(*list(second.objects.values())[:1])) == {
        "d/web-b": "replaced",
        "d/web-a": "lost",
    }


def test_standalone_pods_are_paired_by_name_only() -> None:
    assert change_types(snapshot_of(build_pod("a", "n1")), snapshot_of(build_pod("b", "n1"))) == {
        "d/a": "lost",
        "d/b": "new",
    }
    assert change_types(snapshot_of(build_pod("a", "n1")), snapshot_of(build_pod("a", ""))) == {"d/a": "pending"}
    assert change_types(snapshot_of(build_pod("a", "")), snapshot_of(build_pod("a", "n1"))) == {"d/a": "placed"}
    assert change_types(snapshot_of(), snapshot_of(build_pod("a", ""))) == {"d/a": "pending"}
    assert change_types(snapshot_of(build_pod("a", "n1")), snapshot_of(build_pod("a", "n1", uid="other"))) == {
        "d/a": "replaced"
    }


def test_diff_terminates_on_owner_reference_cycle() -> None:
    owner = {
        "apiVersion": "apps/v1",
        "kind": "Deployment",
        "metadata": {"name": "a", "namespace": "d", **owned_by("Deployment", "a")},
    }
    assert (
        compare(
            snapshot_of(owner, build_pod("p", "n1", **owned_by("Deployment", "a"))), snapshot_of(owner)
        ).count_pod_changes("lost")
        == 1
    )


def test_diff_fields_returns_changed_paths() -> None:
    assert diff_fields({"a": 1}, {"a": 1}) == []
    assert diff_fields({"a": [{"b": 1}, 2]}, {"a": [{"b": 2}, 2], "c": None}) == ["a[0].b"]
    assert diff_fields({"a": [1]}, {"a": [1, 2]}) == ["a"]
    assert diff_fields({"t": {"lastHeartbeatTime": 1}}, {"t": {"lastHeartbeatTime": 2}}) == []
    assert len(diff_fields({}, {str(number): 1 for number in range(99)})) == MAX_FIELDS + 1


def test_diff_reports_added_removed_and_cordoned_nodes() -> None:
    def build_node(name: str, **spec: Any) -> JsonObject:
        return {"apiVersion": "v1", "kind": "Node", **node(name), "spec": spec}

    changes = compare(
        snapshot_of(build_node("a"), build_node("b")), snapshot_of(build_node("b", unschedulable=True), build_node("c"))
    ).nodes
    assert [(item.name, item.before != "gone", item.after) for item in changes] == [
        ("a", True, "gone"),
        ("b", True, f"{changes[0].before},SchedulingDisabled"),
        ("c", False, changes[0].before),
    ]


CommandResult = tuple[int, str, str]


@pytest.fixture
def diff(
    capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> Callable[..., CommandResult]:
    monkeypatch.setenv("HOME", str(tmp_path))
    monkeypatch.delenv("KUBECONFIG", raising=False)

    def run(*arguments: str) -> CommandResult:
        try:
            code = main.run(["diff", *arguments])
        except SystemExit as stop:
            code = int(stop.code or 0)
        return code, *capsys.readouterr()

    return run


def write_snapshot(path: Path, *objects: JsonObject) -> str:
    header = {"apiVersion": "sim.kube32.io/v1alpha1", "kind": "Snapshot", "spec": {"time": "2026-01-01T00:00:00Z"}}
    path.write_bytes(b"\n".join(map(orjson.dumps, [header, *objects])))
    return str(path)


def test_exit_code_is_0_if_equal_and_1_if_different(diff: Callable[..., CommandResult], tmp_path: Path) -> None:
    first = write_snapshot(tmp_path / "one.jsonl", build_pod("a", "n1"))
    second = write_snapshot(tmp_path / "other.jsonl", build_pod("a", "n2"))
    assert diff(first, first) == (0, "after 0s: no differences\n", "")
    code, out, err = diff(first, second)
    assert (code, err) == (1, "")
    assert out.startswith("after 0s: 1 pod moved, 0 pending, 0 lost\n")
    code, out, _ = diff(first, second, "-o", "json")
    assert (code, json.loads(out)["summary"]["moved"]) == (1, 1)
    code, out, _ = diff(first, first, "-o", "yaml")
    assert (code, yaml.safe_load(out)["equal"]) == (0, True)
    code, out, _ = diff(first, second, "-o", "wide")
    assert "~ Pod d/a: spec.nodeName" in out


@pytest.mark.parametrize(
    ("first", "message"),
    [
        ("nobody", "nobody: no such file"),
        ("http://127.0.0.1:1", "cannot reach the server"),
        (".", "start a simulator, or select a cluster"),
        ("{empty}", "the file contains no objects"),
        ("{broken}", "invalid JSON"),
        ("{config}", "no current-context"),
    ],
)
def test_unreadable_source_exits_with_2(
    diff: Callable[..., CommandResult], tmp_path: Path, first: str, message: str
) -> None:
    empty = write_snapshot(tmp_path / "empty.jsonl")
    valid = write_snapshot(tmp_path / "one.jsonl", build_pod("a"))
    broken, config = tmp_path / "broken.jsonl", tmp_path / "config"
    broken.write_text('{"apiVersion":"v1","kind":"Pod","metadata":{"name":"a"}}\n{"kind"\n')
    config.write_text("apiVersion: v1\nkind: Config\nclusters: []\n")
    code, out, err = diff(first.format(empty=empty, broken=broken, config=config), valid)
    assert (code, out) == (2, "")
    assert message in err, err
    assert "Traceback" not in err


def test_usage_error_exits_with_2(diff: Callable[..., CommandResult]) -> None:
    assert diff()[0] == 2
    assert diff("a", "b", "-o", "table")[0] == 2


async def test_diff_detects_and_loads_kubeconfig_file_and_server_sources(tmp_path: Path) -> None:
    kubeconfig = tmp_path / "config"
    async with Cluster(nodes=1, clock="virtual", kubeconfig=kubeconfig) as cluster:
        assert is_kubeconfig(str(kubeconfig))
        file = write_snapshot(tmp_path / "one.jsonl", build_pod("a"))
        assert not is_kubeconfig(file)
        assert len(load_from_file(file).objects) == 1
        snapshot = await load_state(cluster)
        clock = await cluster.client.get(CLOCKS, "", "cluster")
        assert clock["status"]["mode"] == "Virtual"
        assert {key.kind for key in snapshot.objects} >= {"Node", "Namespace", "Lease"}


@pytest.mark.parametrize(
    ("obj", "message"),
    [
        ({"apiVersion": "audit.k8s.io/v1", "kind": "Event", "auditID": "x"}, "a snapshot but found a recording"),
        ({"apiVersion": "sim.kube32.io/v1alpha1", "kind": "Recording", "spec": {}}, "found a recording"),
        ({"apiVersion": "v1", "kind": "Event", "reason": "x"}, "metadata.name: Required value"),
        ({"apiVersion": "v1", "kind": "Pod", "metadata": []}, "cannot unmarshal array"),
        ({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "x"}, "spec": []}, "field Pod.spec"),
        ({"apiVersion": "v1", "kind": "Node", "metadata": {"name": "x"}, "status": {"conditions": {}}}, "conditions"),
        ({"apiVersion": "x/v1", "kind": "X", "metadata": {"name": "x", "ownerReferences": ["y"]}}, "ownerReferences"),
    ],
)
def test_file_with_invalid_object_is_rejected(
    obj: JsonObject, message: str, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    file = tmp_path / "state.jsonl"
    file.write_text(json.dumps(obj) + "\n", encoding="utf-8")
    assert main.run(["diff", str(file), str(file)]) == 2
    (line,) = capsys.readouterr().err.splitlines()
    assert "state.jsonl, line 1: " in line
    assert message in line


def test_invalid_snapshot_time_is_reported(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    file = tmp_path / "state.jsonl"
    header = {"apiVersion": "sim.kube32.io/v1alpha1", "kind": "Snapshot", "spec": {"time": "noon"}}
    file.write_text(f"{json.dumps(header)}\n{json.dumps(build_pod('x'))}\n", encoding="utf-8")
    assert main.run(["diff", str(file), str(file)]) == 2
    assert "spec.time of the snapshot: 'noon' is not a valid RFC 3339 time" in capsys.readouterr().err
