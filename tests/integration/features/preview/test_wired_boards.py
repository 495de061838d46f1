"""Test that previews and imports follow the wiring and the storage that boards report."""

import json

import pytest

from kube32_sim import Cluster
from tests.conformance.kube32.wired_boards import GENERIC, IDLE_REPORTS, count_peripherals, wired_board
from tests.integration.features.preview.exports import write_export
from tests.support.wired_pods import FREE_PERIPHERALS, build_pin_pod, place

C3 = IDLE_REPORTS["esp32-c3"]  # It has the pins 0, 1, 3 to 7, and 10.


def export_board(idle, report=None, *, label="generic"):
    """Return the Node of a real board that has the peripherals `idle`, of which those in `report` are free."""
    node = wired_board("real", idle)
    node["metadata"] |= {"uid": "11111111-1111-4111-8111-111111111111", "resourceVersion": "20"}
    node["metadata"]["labels"]["kube32.io/board"] = label
    node["metadata"]["annotations"] |= {FREE_PERIPHERALS: report or idle, "kube32.io/firmware-version": "0.2.0"}
    node["status"]["allocatable"] = node["status"]["capacity"] | count_peripherals(report or idle)
    return node


def export_pod(name, requests):
    pod = build_pin_pod(name, requests, nodeName="real")
    pod["metadata"] |= {"namespace": "default", "uid": f"uid-{name}", "resourceVersion": "10"}
    running = {
        "name": "main",
        "ready": True,
        "restartCount": 0,
        "state": {"running": {"startedAt": "2026-01-01T00:00:00Z"}},
    }
    ready = [{"type": "Ready", "status": "True"}]
    return {**pod, "status": {"phase": "Running", "conditions": ready, "containerStatuses": [running]}}


def build_workload(requests="", *, size=None, replicas=1):
    pod = build_pin_pod("app", requests)
    template = {"metadata": {"labels": {"app": "app"}}, "spec": pod["spec"]}
    spec = {"replicas": replicas, "selector": {"matchLabels": {"app": "app"}}, "template": template}
    if size:
        claim = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": size}}}
        spec |= {"serviceName": "app", "volumeClaimTemplates": [{"metadata": {"name": "data"}, "spec": claim}]}
        pod["spec"]["containers"][0]["volumeMounts"] = [{"name": "data", "mountPath": "/data"}]
    return {
        "apiVersion": "apps/v1",
        "kind": "StatefulSet" if size else "Deployment",
        "metadata": {"name": "app"},
        "spec": spec,
    }


@pytest.fixture
def ask(tmp_path, run_cli):
    """Return the exit code and the status of a preview. `nodes` is a count, or the objects of an export."""

    def ask(nodes, manifest, *options):
        source = nodes if isinstance(nodes, str) else write_export(tmp_path / "export.json", nodes)
        app = write_export(tmp_path / "app.json", [manifest])
        result = run_cli("preview", "--firmware", "0.2", "--nodes", source, "-f", app, "-o", "json", *options)
        assert result.stdout, result.stderr
        return result.exit_code, json.loads(result.stdout)["status"]

    return ask


@pytest.mark.parametrize("profile", ["kube32", "kestrel"])
@pytest.mark.parametrize(("requests", "expected"), [("i2c", 2), ("gpio-5", 1), ("gpio=9", 5)])
def test_how_many_moves_on_from_a_board_that_lacks_the_pins(ask, profile, requests, expected):
    _, status = ask("generic=1,s31-coreboard=1", build_workload(requests), "--how-many", "--profile", profile)
    assert status["capacity"]["rounds"] == expected


@pytest.mark.parametrize("profile", ["kube32", "kestrel"])
def test_how_many_subtracts_a_running_pod_once(ask, profile):
    objects = [export_board(C3, C3.replace("4fb", "4f8").replace("/1b/", "/18/")), export_pod("old", "gpio=2")]
    _, status = ask(objects, build_workload("gpio=2"), "--how-many", "--profile", profile)
    assert status["capacity"]["rounds"] == 3


@pytest.mark.parametrize("profile", ["kube32", "kestrel"])
@pytest.mark.parametrize(
    ("workload", "expected"),
    [
        (build_workload(size="128Ki"), 3),
        (build_workload("gpio-5"), 1),
        (build_workload("gpio-20"), 0),
        (build_workload("adc=3"), 3),
    ],
)
def test_how_many_counts_what_a_generic_board_has_room_for(ask, profile, workload, expected):
    _, status = ask("generic=1", workload, "--how-many", "--profile", profile)
    assert status["capacity"]["rounds"] == expected


@pytest.mark.parametrize("profile", ["kube32", "kestrel"])
@pytest.mark.parametrize(
    ("workload", "expected"),
    [(build_workload("gpio-2", replicas=3), 2), (build_workload(size="200Ki", replicas=4), 3)],
)
def test_nodes_needed_buys_the_boards_that_have_the_pin_or_the_flash(ask, profile, workload, expected):
    exit_code, status = ask("generic=1,esp32-c3=1", workload, "--nodes-needed", "--profile", profile)
    assert exit_code == 0
    assert status["nodesNeeded"]["total"] == expected


@pytest.mark.parametrize("label", ["generic", "my-board"])
@pytest.mark.parametrize(("pin", "exit_code"), [("gpio-0", 0), ("gpio-2", 1)])
def test_preview_of_an_export_follows_its_wiring_instead_of_its_label(ask, label, pin, exit_code):
    assert ask([export_board(C3, label=label)], build_workload(pin))[0] == exit_code


@pytest.mark.parametrize(("pin", "exit_code"), [("gpio-1", 0), ("gpio-3", 1)])
def test_preview_leaves_a_pod_the_pins_that_the_export_shows_in_use(ask, pin, exit_code):
    export = [export_board(GENERIC, GENERIC.replace("7fffe/1/0/3ff", "7ffe6/1/0/3f3")), export_pod("old", "gpio=2")]
    assert ask(export, build_workload(pin))[0] == exit_code


def test_new_board_has_the_pins_that_its_model_has_in_use(ask):
    export = [export_board(C3, C3.replace("4fb", "fb")), export_pod("old", "gpio-10")]
    exit_code, status = ask(export, build_workload("gpio-10"), "--nodes-needed")
    assert exit_code == 0
    assert status["nodesNeeded"]["total"] == 1


@pytest.mark.parametrize("label", ["generic", "my-board"])
def test_imported_board_keeps_its_wiring_and_gets_its_pins_back(run_cli, tmp_path, label):
    busy = C3.replace("4fb/200/0/1b", "f8/200/0/18")
    objects = [export_board(C3, busy, label=label), export_pod("named", "gpio-10"), export_pod("counted", "gpio=2")]
    with Cluster(clock="virtual", firmware="0.2", nodes=0) as cluster:
        loaded = run_cli("snapshot", "load", write_export(tmp_path / "export.json", objects), "--server", cluster.url)
        assert loaded.exit_code == 0, loaded.stderr
        cluster.advance(60)
        assert cluster.get("node/real")["metadata"]["annotations"][FREE_PERIPHERALS] == busy
        cluster.delete("pod/named")
        cluster.delete("pod/counted")
        cluster.advance(10)
        assert cluster.get("node/real")["metadata"]["annotations"][FREE_PERIPHERALS] == C3
        assert place(cluster, build_pin_pod("new", "gpio-10 gpio-0")) == "Running on real"
        assert "Insufficient esp32.io/gpio-2" in place(cluster, build_pin_pod("other", "gpio-2"))


def test_fleet_file_starts_an_exported_board_without_its_pods(tmp_path):
    export = write_export(tmp_path / "nodes.json", [export_board(GENERIC, GENERIC.replace("1e7fe", "1e6fe"))])
    with Cluster(clock="virtual", firmware="0.2", nodes=export) as cluster:
        assert place(cluster, build_pin_pod("new", "gpio-40")) == "Running on real"
