"""Start clusters from snapshots and exports, with `--snapshot`."""

import json
from pathlib import Path
from unittest.mock import patch

import pytest

from kube32_sim import Cluster, OptionError
from kube32_sim.cluster import snapshot_file
from kube32_sim.storage.interface import StoreError
from kube32_sim.testing import Kube32
from tests.support import real_kube32
from tests.support.etcd import Etcd, fresh_prefix
from tests.support.objects import config_map_manifest, deployment_manifest, manifest
from tests.support.real_kube32 import build_released_cluster
from tests.support.snapshots import KIND
from tests.support.wired_pods import build_pin_pod, place

OWN_DIGEST = "sha256:" + "1" * 64


def write(path: Path, objects: list[object]) -> Path:
    path.write_text("\n".join(map(json.dumps, objects)))
    return path


@pytest.fixture
def fleet(tmp_path: Path) -> Path:
    """The export of a real 0.2.0, with the board `n` and the Deployment `web`."""
    return write(tmp_path / "fleet.jsonl", build_released_cluster("0.2.0"))


def start_and_stop(**options) -> None:
    with Cluster(**options):
        pass


def list_names(cluster: Kube32, resource: str) -> list[str]:
    return [obj["metadata"]["name"] for obj in cluster.list(resource)]


def test_cluster_has_the_firmware_the_nodes_and_the_pods_of_a_real_one(fleet: Path, caplog) -> None:
    caplog.set_level("INFO")
    with Cluster(snapshot=fleet, clock="virtual") as cluster:
        cluster.advance("10m")
        assert (cluster.options.profile, cluster.options.firmware) == ("kube32", "0.2")
        assert list_names(cluster, "nodes") == ["n"]
        assert list_names(cluster, "pods") == ["web-pod"]
        cluster.assert_object("deployment/web", {"status": {"readyReplicas": 1}})
    assert "using --firmware 0.2 because node n runs kube32 0.2.0" in caplog.text


@pytest.mark.parametrize(
    ("image", "expected"),
    [
        ("wasm://embedded/mine", "Running"),
        (f"wasm://embedded/echo@{OWN_DIGEST}", "Running"),
        (f"wasm://embedded/mine@sha256:{'2' * 64}", "Failed"),
        ("wasm://embedded/unlisted", "Failed"),
    ],
    ids=["own module", "own build of a module", "another digest", "unlisted module"],
)
def test_strict_copy_loads_the_modules_that_its_nodes_list(tmp_path: Path, image: str, expected: str) -> None:
    exported = build_released_cluster("0.2.0")
    [node] = (obj for obj in exported if obj["kind"] == "Node")
    node["status"]["images"] = [{"names": [f"embedded/{name}@{OWN_DIGEST}"]} for name in ("mine", "echo")]
    pod = build_pin_pod("new", nodeName="n")
    pod["spec"]["containers"][0]["image"] = image
    with Cluster(snapshot=write(tmp_path / "fleet.jsonl", exported), clock="virtual", strict=True) as cluster:
        cluster.fault("n", "stopped:5s")
        cluster.advance("1m")
        assert place(cluster, pod) == f"{expected} on n"


def test_export_of_linux_nodes_selects_the_kubernetes_profile() -> None:
    with Cluster(snapshot=KIND, clock="virtual") as cluster:
        assert (cluster.options.profile, cluster.options.firmware) == ("kubernetes", None)
        assert "linux-0" not in list_names(cluster, "nodes")


def test_fleet_file_of_boards_selects_the_default_profile(tmp_path: Path) -> None:
    node = manifest("Node", "bay")
    node["metadata"]["annotations"] = {"sim.kube32.io/runs-as": "esp32-c3"}
    with Cluster(snapshot=write(tmp_path / "fleet.json", [node]), clock="virtual") as cluster:
        assert cluster.options.profile == "kube32"
        cluster.wait_for("node/bay", "condition=Ready")


@pytest.mark.parametrize(
    "options", [{"profile": "kestrel", "firmware": "0.1"}, {"profile": "kubernetes", "scheduler_profile": "kestrel"}]
)
def test_snapshot_of_a_simulator_brings_its_settings_and_time(tmp_path: Path, run_cli, options) -> None:
    with Cluster(clock="virtual", **options) as original:
        original.create(deployment_manifest("web", 2))
        original.advance("1h")
        run_cli("snapshot", "save", tmp_path / "saved.yaml.gz", "--server", original.url)
        with Cluster(snapshot=tmp_path / "saved.yaml.gz", clock="virtual") as cluster:
            assert cluster.options.profile_choice == original.options.profile_choice
            assert cluster.options.firmware == original.options.firmware
            assert cluster.now == original.now
            cluster.advance("1m")
            assert list_names(cluster, "pods") == list_names(original, "pods")
        with pytest.raises(OptionError, match="but the server has the"):
            start_and_stop(snapshot=tmp_path / "saved.yaml.gz", firmware="0.2")


def test_given_firmware_rehearses_an_upgrade(tmp_path: Path) -> None:
    older = write(tmp_path / "fleet.jsonl", build_released_cluster("0.1.0"))
    with Cluster(snapshot=older, firmware="0.2", clock="virtual") as cluster:
        cluster.advance("1m")
        assert list_names(cluster, "pods") == ["web-pod"]
        assert len(cluster.list("replicasets")) == 1


def test_given_profile_wins(fleet: Path) -> None:
    with Cluster(snapshot=fleet, profile="kubernetes", clock="virtual") as cluster:
        assert (cluster.options.profile, cluster.options.firmware) == ("kubernetes", None)


def test_older_firmware_is_refused(fleet: Path) -> None:
    with pytest.raises(OptionError, match=r"fleet\.jsonl: node n runs kube32 0\.2\.0, but the server has the older"):
        start_and_stop(snapshot=fleet, firmware="0.1")


@pytest.mark.parametrize("option", [{"nodes": 0}, {"board": "generic"}])
def test_other_nodes_are_a_usage_error(fleet: Path, option) -> None:
    with pytest.raises(OptionError, match="cannot be used with --snapshot"):
        Cluster(snapshot=fleet, **option)


def test_later_clusters_reuse_the_file_but_nothing_of_each_other(fleet: Path, monkeypatch) -> None:
    def scale_up(cluster: Kube32) -> list[str]:
        assert list_names(cluster, "pods") == ["web-pod"]
        cluster.patch("deployment/web", {"spec": {"replicas": 2}})
        cluster.advance("1m")
        return list_names(cluster, "pods")

    with Cluster(snapshot=fleet, clock="virtual") as first:
        names = scale_up(first)
    monkeypatch.delattr(snapshot_file.SnapshotFile, "load")
    monkeypatch.delattr(snapshot_file, "read_snapshot")
    with Cluster(snapshot=fleet, clock="virtual") as second:
        assert scale_up(second) == names


def test_later_cluster_has_its_own_date_and_options(fleet: Path) -> None:
    for year, strict in ((2031, False), (2030, False), (2030, True)):
        with Cluster(snapshot=fleet, clock="virtual", start_time=f"{year}-01-01T00:00:00Z", strict=strict) as cluster:
            assert cluster.now.year == year
            assert ("kubernetes" in list_names(cluster, "services")) == (not strict)


def test_changed_file_is_read_again(fleet: Path) -> None:
    with Cluster(snapshot=fleet, clock="virtual"):
        write(fleet, [*build_released_cluster("0.2.0"), config_map_manifest("added")])
    with Cluster(snapshot=fleet, clock="virtual") as cluster:
        assert "added" in list_names(cluster, "configmaps")


def test_copy_keeps_its_templates_changes(fleet: Path) -> None:
    with Cluster(snapshot=fleet, clock="virtual") as template:
        template.delete("deployment/web")
        with template.copy() as copy:
            assert copy.list("deployments") == []
            assert list_names(copy, "nodes") == ["n"]
        with pytest.raises(OptionError, match="a copy cannot change snapshot"):
            template.copy(snapshot=fleet)


def test_webhook_that_leads_out_of_the_cluster_is_skipped(tmp_path: Path, caplog) -> None:
    hook = {"name": "a.example.com", "clientConfig": {"url": "https://hook.invalid"}}
    configuration = {
        "apiVersion": "admissionregistration.k8s.io/v1",
        "kind": "ValidatingWebhookConfiguration",
        "metadata": {"name": "outside"},
        "webhooks": [hook | {"sideEffects": "None", "admissionReviewVersions": ["v1"]}],
    }
    with Cluster(snapshot=write(tmp_path / "a.jsonl", [config_map_manifest(), configuration])) as cluster:
        assert cluster.list("validatingwebhookconfigurations") == []
    assert "ValidatingWebhookConfiguration outside: skipped" in caplog.text


def test_store_with_a_cluster_ignores_the_file(fleet: Path, tmp_path: Path, caplog) -> None:
    store = f"sqlite:{tmp_path}/db"
    with Cluster(snapshot=fleet, store=store, clock="virtual") as cluster:
        cluster.delete("deployment/web")
    assert "ignoring --snapshot" not in caplog.text
    fleet.unlink()
    for options in ({"snapshot": fleet}, {}):
        with Cluster(store=store, clock="virtual", **options) as cluster:
            assert cluster.options.firmware == "0.2"
            assert list_names(cluster, "nodes") == ["n"]
            assert cluster.list("deployments") == []
    assert "already has a cluster" in caplog.text


def build_service(name: str, address: str) -> object:
    return manifest("Service", name, spec={"clusterIP": address, "clusterIPs": [address], "ports": [{"port": 80}]})


@pytest.mark.parametrize(
    ("objects", "problem"),
    [
        ([], "the file is empty"),
        ([{"apiVersion": "example.com/v1", "kind": "Oven", "metadata": {"name": "a"}}], "no object can be loaded"),
        ([real_kube32.build_node() | {"status": "broken"}], r"bad\.jsonl, line 1: "),
        ([real_kube32.build_node(), build_service("a", "10.96.0.1")], "already has cluster IP 10.96.0.1"),
        (
            [
                {"apiVersion": "sim.kube32.io/v1alpha1", "kind": "Snapshot", "spec": {"objects": 2}},
                config_map_manifest(),
            ],
            "the snapshot is incomplete",
        ),
    ],
    ids=["empty", "unknown kind", "invalid", "conflict", "cut off"],
)
def test_bad_file_leaves_the_store_empty(tmp_path: Path, objects: list[object], problem: str) -> None:
    store = f"sqlite:{tmp_path}/db"
    with pytest.raises(OptionError, match=f"--snapshot .*{problem}"):
        start_and_stop(snapshot=write(tmp_path / "bad.jsonl", objects), store=store)
    with Cluster(snapshot=KIND, store=store, clock="virtual") as cluster:
        assert "kind-worker" in list_names(cluster, "nodes")


@pytest.mark.slow
def test_replica_joins_the_cluster_that_another_has_loaded(fleet: Path, etcd: Etcd) -> None:
    store = f"etcd://127.0.0.1:{etcd.port}/{fresh_prefix().strip('/')}"
    with Cluster(snapshot=fleet, store=store), Cluster(snapshot=fleet, store=store) as second:
        assert second.options.firmware == "0.2"
        assert list_names(second, "pods") == ["web-pod"]


@pytest.mark.parametrize(
    ("obj", "meant"),
    [
        (real_kube32.build_node() | {"kind": "Nod"}, "Node in v1"),
        (real_kube32.build_node() | {"apiVersion": "core/v1"}, "Node in v1"),
        (deployment_manifest("web", 1) | {"kind": "Deploymnet"}, "Deployment in apps/v1"),
    ],
    ids=["kind of a Node", "version of a Node", "handwritten workload"],
)
def test_mistyped_kind_is_refused(tmp_path: Path, obj: object, meant: str) -> None:
    with pytest.raises(OptionError, match=rf"line 2: kind: no matches for kind .*; did you mean {meant}\?"):
        start_and_stop(snapshot=write(tmp_path / "typo.jsonl", [config_map_manifest(), obj]))


def test_kinds_of_other_servers_are_skipped(tmp_path: Path) -> None:
    kinds = {"longhorn.io/v1beta2": "Node", "policy/v1beta1": "PodSecurityPolicy"}
    others = [{"apiVersion": version, "kind": kind, "metadata": {"name": "a"}} for version, kind in kinds.items()]
    with Cluster(snapshot=write(tmp_path / "a.jsonl", [config_map_manifest("kept"), *others])) as cluster:
        assert "kept" in list_names(cluster, "configmaps")


def interrupt_first_start(snapshot: Path, store: str, *, has_loaded: bool) -> None:
    original = snapshot_file.SnapshotFile.load

    async def load(self, resource, options, *, is_quiet: bool) -> None:
        is_trial = options.store_config.kind == "memory"
        if is_trial or has_loaded:
            await original(self, resource, options, is_quiet=is_quiet)
        if not is_trial:
            raise InterruptedError

    with patch.object(snapshot_file.SnapshotFile, "load", load), pytest.raises(InterruptedError):
        start_and_stop(snapshot=snapshot, store=store)


@pytest.mark.parametrize("has_loaded", [False, True])
def test_next_start_finishes_an_interrupted_load(fleet: Path, tmp_path: Path, has_loaded: bool) -> None:
    store = f"sqlite:{tmp_path}/db"
    interrupt_first_start(fleet, store, has_loaded=has_loaded)
    for options in ({"snapshot": fleet}, {}):
        with Cluster(store=store, **options) as cluster:
            assert list_names(cluster, "nodes") == ["n"]
            assert list_names(cluster, "pods") == ["web-pod"]


def test_interrupted_store_refuses_a_start_without_its_file(fleet: Path, tmp_path: Path) -> None:
    store = f"sqlite:{tmp_path}/db"
    interrupt_first_start(fleet, store, has_loaded=False)
    other = write(tmp_path / "other.jsonl", [config_map_manifest()])
    for options in ({}, {"snapshot": other}):
        with pytest.raises(StoreError, match=r"has not finished loading .*fleet\.jsonl; pass that file"):
            start_and_stop(store=store, **options)
