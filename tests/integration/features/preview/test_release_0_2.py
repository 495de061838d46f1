"""Test that previews recognize kube32 0.2.0, and answer each question by its rules."""

import json

import pytest

from kube32_sim import Cluster
from kube32_sim.apis import sim
from kube32_sim.client.http import HttpClient
from tests.integration.features.preview.acting.scenarios import CONTROL_PLANE, HOSTNAME, WASM_IMAGE
from tests.integration.features.preview.exports import write_export
from tests.integration.features.preview.helpers import autoscaler, budget, nodes_of, status_of
from tests.support import objects, real_kube32

TAINT = {"key": "battery", "value": "low", "effect": "NoSchedule"}
RELEASE = ("--firmware", "0.2")


def board(name, version="0.2.0", *, labels=None, memory="1400Ki", **spec):
    """Build the export of a real board with 1500m of CPU for pods."""
    annotations = {
        "kube32.io/firmware-version": version,
        "kube32.io/memory-free": memory,
        "kube32.io/storage-medium": "flash",
        "kube32.io/storage-capacity": "384Ki",
        "kube32.io/storage-free": "384Ki",
    }
    metadata = {"annotations": annotations, "labels": {HOSTNAME: name, "kube32.io/board": "generic", **(labels or {})}}
    amounts = {"cpu": "1500m", "memory": memory, "pods": "64"}
    node = objects.node(name, metadata=metadata, capacity=amounts, allocatable=dict(amounts))
    node["status"]["images"] = [{"names": ["embedded/echo"]}]
    return objects.with_kind("Node", {**node, "spec": spec})


def without_storage(node):
    del node["metadata"]["annotations"]["kube32.io/storage-medium"]
    return node


def workload(kind="Deployment", replicas=1, *, cpu="10m", memory="16Ki", image=WASM_IMAGE, **spec):
    container = {"name": "main", "image": image, "resources": {"requests": {"cpu": cpu, "memory": memory}}}
    template = {"metadata": {"labels": {"app": "web"}}, "spec": {"containers": [container], **spec}}
    fields = {"replicas": replicas, "selector": {"matchLabels": {"app": "web"}}, "template": template}
    service = {"serviceName": "web"} if kind == "StatefulSet" else {}
    return {"apiVersion": "apps/v1", "kind": kind, "metadata": {"name": "web"}, "spec": fields | service}


def with_claims(stateful_set):
    claim = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "64Ki"}}}
    stateful_set["spec"]["volumeClaimTemplates"] = [{"metadata": {"name": "data"}, "spec": claim}]
    stateful_set["spec"]["template"]["spec"]["containers"][0]["volumeMounts"] = [{"name": "data", "mountPath": "/data"}]
    return stateful_set


BOARDS = [board("a"), board("b")]


@pytest.fixture
def preview_app(tmp_path, run_cli):
    return lambda manifest, *options: run_cli(
        "preview", "-f", write_export(tmp_path / "app.json", [manifest]), *options
    )


@pytest.mark.parametrize(
    ("nodes", "choice"),
    [
        ([board("a", "v0.2.1-dirty")], "0.2 because node a runs kube32 v0.2.1-dirty"),
        ([board("a"), board("b", "0.1.0")], "0.1 because node b runs kube32 0.1.0"),
        ([board("a", "0.1.0"), board("b", labels={CONTROL_PLANE: ""})], "0.2 because node b runs kube32 0.2.0"),
        ([board("a"), board("b", "0.1.0", labels={CONTROL_PLANE: ""})], "0.1 because node b runs kube32 0.1.0"),
        ([board("a", "v2.0.0"), board("b")], "0.2 because node b runs kube32 0.2.0"),
        ([board("a", "v2.0.0", labels={CONTROL_PLANE: ""}), board("b")], "0.2 because node b runs kube32 0.2.0"),
        ([board("a", "unknown")], "0.2 because node a has the annotation kube32.io/storage-medium"),
        ([board("a", "v2.0.0")], "0.2 because node a has the annotation kube32.io/storage-medium"),
        ([without_storage(board("a", "unknown"))], "0.1 because node a has the annotation kube32.io/memory-free"),
        ([without_storage(board("a", "0.20.0"))], "0.1 because node a has the annotation kube32.io/memory-free"),
    ],
)
def test_release_of_a_file_is_that_of_its_control_plane_or_oldest_board(passing_preview, nodes, choice):
    assert f"Using --firmware {choice}\n" in passing_preview(nodes, [workload()])


@pytest.mark.parametrize(
    ("nodes", "used"),
    [
        ([without_storage(board("a", "0.3.0"))], "0.1"),
        ([board("a", "0.3.0")], "0.2"),
        ([board("a", "0.3.0", labels={CONTROL_PLANE: ""}), board("b")], "0.2"),
    ],
)
def test_file_of_a_newer_release_gets_a_warning(passing_preview, nodes, used):
    output = passing_preview(nodes, [workload()])
    assert f"does not know (0.3.0), so it uses the rules of {used}" in output
    assert ("pass --firmware 0.2" in output) == (used != "0.2")


def test_workers_that_are_newer_than_their_control_plane_get_no_warning(passing_preview):
    nodes = [board("a", "0.3.0"), board("b", labels={CONTROL_PLANE: ""})]
    assert "does not know" not in passing_preview(nodes, [workload()])


@pytest.mark.parametrize(
    ("release", "choice", "warns"),
    [
        ("0.2.0", "0.2 because the server runs kube32 0.2.0", False),
        ("0.1.0", "0.1 because the server runs kube32 0.1.0", False),
        ("0.10.0", "0.2 because the server runs kube32 0.10.0", True),
        (None, "0.2 because node generic-0 runs kube32 0.2.0", False),
    ],
)
def test_release_of_a_server_outranks_that_of_its_boards(preview_app, monkeypatch, release, choice, warns):
    original = HttpClient.request

    async def request_as_if_real(self, method, path, *arguments, **options):
        if path.startswith(f"/apis/{sim.GROUP}"):
            path = "/apis/absent.example.com/v1"
        response = await original(self, method, path, *arguments, **options)
        if path == "/apis":
            return {"groups": [group for group in response["groups"] if group["name"] != sim.GROUP]}
        return {"kube32Version": release} if path == "/version" else response

    with Cluster(clock="virtual", firmware="0.2", nodes="generic=1") as cluster:
        cluster.advance(5)
        monkeypatch.setattr(HttpClient, "request", request_as_if_real)
        result = preview_app(workload(), "--server", cluster.url)
    assert f"Using --firmware {choice}\n" in result.stderr
    assert (f"the cluster runs kube32 {release}, but the newest rules" in result.stderr) == warns


@pytest.mark.parametrize(
    ("kinds", "choice"),
    [(["StatefulSet"], "0.2 because the server has StatefulSets"), (["Deployment"], "0.1 because node a has the")],
)
def test_server_without_a_version_is_recognized_by_its_discovery(preview_app, kinds, choice):
    workloads = [real_kube32.store(real_kube32.build_workload(kind, "old", replicas=0)) for kind in kinds]
    device, pod = real_kube32.build_device_with_driver()
    pod["spec"]["nodeName"] = device["spec"]["nodeName"] = "a"
    with real_kube32.serve_objects([without_storage(board("a", "unknown")), device, pod, *workloads]) as url:
        assert f"Using --firmware {choice}" in preview_app(workload(), "--server", url).stderr


def test_snapshot_and_export_of_a_simulator_keep_its_firmware(preview_app, run_cli, tmp_path):
    with Cluster(clock="virtual", firmware="0.2", nodes="generic=1") as cluster:
        cluster.advance(5)
        run_cli("snapshot", "save", tmp_path / "snapshot.yaml", "--server", cluster.url)
        export = write_export(tmp_path / "nodes.json", [objects.with_kind("Node", cluster.get("node/generic-0"))])
    assert "0.2 because the snapshot was saved" in preview_app(workload(), "--nodes", tmp_path / "snapshot.yaml").stderr
    assert "0.2 because node generic-0 runs" in preview_app(workload(), "--nodes", export).stderr


def test_four_pods_of_750m_fit_on_two_boards(preview_files):
    result = preview_files(BOARDS, [workload(cpu="750m")], "--how-many", output="table")
    assert "Deployment/web   4\nLimiting factor: insufficient cpu on 2 nodes." in result.stdout


def test_release_0_1_does_not_count_cpu(preview_files):
    result = preview_files(BOARDS, [workload(cpu="750m", memory="256Ki")], "--how-many", "--firmware", "0.1")
    assert status_of(result)["capacity"]["rounds"] == 10


def test_real_board_keeps_the_memory_that_it_reports_whatever_its_type(preview_files):
    cardputer = board("a", labels={"kube32.io/board": "cardputer"}, memory="280Ki")
    assert status_of(preview_files([cardputer], [workload()], "--how-many"))["capacity"]["rounds"] == 10


def test_no_pod_goes_to_a_tainted_board(preview_files):
    result = preview_files([board("a", taints=[TAINT]), board("b")], [workload(replicas=3)], output="json")
    assert nodes_of(status_of(result)) == ["b", "b", "b"]


def test_wide_output_shows_the_scores_and_the_shortage(preview_files):
    result = preview_files(BOARDS, [workload(replicas=3, cpu="1")], output="wide")
    assert "LeastAllocated" in result.stdout
    assert "Insufficient cpu: cpu 1 requested, 500m free of 1500m" in result.stdout


@pytest.mark.parametrize(("cpu", "exit_code"), [("1500m", 1), ("500m", 0)])
def test_rollout_is_stuck_without_room_for_its_surge(preview_app, cpu, exit_code):
    old = workload(cpu=cpu)
    new = workload(cpu=cpu, memory="20Ki")
    with Cluster(clock="virtual", firmware="0.2", nodes="generic=1") as cluster:
        cluster.apply(old)
        cluster.advance(10)
        result = preview_app(new, "--server", cluster.url)
    assert result.exit_code == exit_code
    assert ("stuck" in result.stderr) == bool(exit_code)


def test_update_counts_each_pod_once_although_it_has_two_owners(preview_app):
    with Cluster(clock="virtual", firmware="0.2", nodes="generic=1") as cluster:
        cluster.apply(workload(replicas=2))
        cluster.advance(10)
        result = preview_app(workload(replicas=3), "--server", cluster.url, "-o", "json")
    assert len(status_of(result)["workloads"][0]["kept"]) == 2


def test_rollout_that_waits_for_a_quota_finishes(preview_app):
    quota = objects.manifest("ResourceQuota", "q", spec={"hard": {"pods": "4"}})
    with Cluster(clock="virtual", firmware="0.2", nodes="generic=1") as cluster:
        cluster.apply([quota, workload(replicas=4)])
        cluster.advance(10)
        result = preview_app(workload(replicas=4, memory="20Ki"), "--server", cluster.url)
    assert result.exit_code == 0, result.stderr


def lose_board(cluster, name="generic-1"):
    """Cut a board's power, and stop before the tolerations of its pods end."""
    cluster.advance(10)
    cluster.fault(name, "stopped")
    cluster.advance(60)


@pytest.mark.parametrize(
    ("kind", "tolerations", "exit_code"),
    [("Deployment", [], 0), ("Deployment", [{"operator": "Exists"}], 1), ("StatefulSet", [], 1)],
)
def test_rollout_finishes_if_kube32_removes_its_pod_from_a_lost_board(preview_app, kind, tolerations, exit_code):
    old, new = (workload(kind, 2, cpu="500m", memory=memory, tolerations=tolerations) for memory in ("16Ki", "20Ki"))
    if kind == "Deployment":
        new["spec"]["strategy"] = {"type": "Recreate", "rollingUpdate": None}
    with Cluster(clock="virtual", firmware="0.2", nodes="generic=2") as cluster:
        cluster.apply(old)
        lose_board(cluster)
        result = preview_app(new, "--server", cluster.url)
    assert result.exit_code == exit_code, result.stderr
    assert ("go away only when their toleration ends" in result.stderr) == (exit_code == 0)


@pytest.mark.parametrize(("kind", "is_moved"), [("Deployment", True), ("StatefulSet", False)])
def test_pod_on_a_deleted_board_takes_room_elsewhere_unless_it_is_tied(preview_app, tmp_path, kind, is_moved):
    with Cluster(clock="virtual", firmware="0.2", nodes="generic=1") as cluster:
        cluster.apply(workload(kind, cpu="1"))
        cluster.advance(10)
        kinds = (kind, "ReplicaSet", "ControllerRevision", "Pod")
        left = [objects.with_kind(each, obj) for each in kinds for obj in cluster.list(each.lower())]
    other = workload(cpu="1") | {"metadata": {"name": "other"}}
    state = write_export(tmp_path / "state.json", [board("a"), *left])
    assert preview_app(other, "--nodes", state).exit_code == int(is_moved)


@pytest.mark.parametrize("kind", ["Deployment", "StatefulSet"])
def test_workload_whose_pods_already_keep_failing_counts_only_if_it_is_applied(preview_app, kind):
    failing = workload(kind)
    failing["spec"]["template"]["spec"]["containers"][0]["resources"]["limits"] = {"memory": "1540Ki"}
    other = workload() | {"metadata": {"name": "other"}}
    with Cluster(clock="virtual", firmware="0.2", strict=True, nodes="generic=1") as cluster:
        cluster.apply(failing)
        cluster.advance(10)
        assert preview_app(other, "--server", cluster.url).exit_code == 0
        failing["spec"]["replicas"] = 2
        assert preview_app(failing, "--server", cluster.url).exit_code == 1


def with_empty_dir(manifest):
    spec = manifest["spec"]["template"]["spec"]
    spec["volumes"] = [{"name": "scratch", "emptyDir": {}}]
    spec["containers"][0]["volumeMounts"] = [{"name": "scratch", "mountPath": "/scratch"}]
    return manifest


@pytest.mark.parametrize(
    ("manifest", "reason"),
    [
        (with_empty_dir(workload()), "kube32 mounts only a persistentVolumeClaim"),
        (
            objects.manifest("PriorityClass", "high", value=1) | {"apiVersion": "scheduling.k8s.io/v1"},
            "priorityclasses",
        ),
    ],
)
def test_what_kube32_refuses_is_a_no_on_real_boards_and_a_warning_on_simulated_ones(
    failing_preview, preview_app, manifest, reason
):
    assert reason in failing_preview(BOARDS, [manifest], output="table")
    simulated = preview_app(manifest, "--nodes", "generic=1", *RELEASE)
    assert simulated.exit_code == 0
    assert "real boards would reject this request" in simulated.stderr


def test_stateful_set_does_not_survive_its_board(failing_preview):
    stderr = failing_preview(BOARDS, [workload("StatefulSet")], "--survive", "node")
    assert "off a lost board, so these pods wait for their board: default/web-0" in stderr


def test_deployment_survives_its_board(preview_files):
    result = preview_files(BOARDS, [workload()], "--survive", "node")
    assert result.exit_code == 0, result.stderr
    worst = json.loads(result.stdout)["status"]["survival"]["worst"]
    assert (worst["moved"], worst["stranded"]) == (1, [])


def test_no_purchase_lets_a_stateful_set_survive(failing_preview):
    assert "never moves" in failing_preview(BOARDS, [workload("StatefulSet")], "--nodes-needed", "--survive", "node")


def test_drain_strands_a_pod_whose_claim_is_on_the_board(failing_preview):
    stderr = failing_preview(BOARDS, [with_claims(workload("StatefulSet"))], "--drain", "a")
    assert "volume node affinity conflict" in stderr


def test_drain_moves_a_stateful_set_without_claims(preview_files):
    result = preview_files(BOARDS, [workload("StatefulSet")], "--drain", "a")
    assert result.exit_code == 0, result.stderr
    drain = json.loads(result.stdout)["status"]["drain"]
    assert (len(drain["evicted"]), drain["stranded"]) == (1, [])


def test_budget_blocks_a_drain(preview_files):
    result = preview_files(BOARDS, [workload(), budget(minAvailable=1)], "--drain", "a", output="table")
    assert result.exit_code == 1
    assert "PodDisruptionBudget default/web" in result.stdout


def test_autoscaler_raises_the_replicas_to_its_minimum(preview_files):
    assert len(nodes_of(status_of(preview_files(BOARDS, [workload(), autoscaler(3, 5)])))) == 3


@pytest.mark.parametrize(("cpu", "pods"), [("1", 4), ("10m", 1)])
def test_autoscaler_shrinks_a_workload_only_if_all_its_pods_have_readings(preview_files, cpu, pods):
    deployment = workload(replicas=4, cpu=cpu)  # With a whole CPU each, two pods stay Pending.
    deployment["spec"]["template"]["metadata"]["annotations"] = {"sim.kube32.io/cpu-usage": "1m"}
    scaler = autoscaler(1, 4)
    target = {"type": "AverageValue", "averageValue": "100m"}
    scaler["spec"]["metrics"] = [{"type": "Resource", "resource": {"name": "cpu", "target": target}}]
    scaler["spec"]["behavior"] = {"scaleDown": {"stabilizationWindowSeconds": 0}}
    assert len(nodes_of(status_of(preview_files(BOARDS, [deployment, scaler])))) == pods


def test_no_new_board_helps_a_pod_whose_claim_is_on_a_cordoned_one(run_cli):
    with Cluster(clock="virtual", firmware="0.2", nodes="generic=1") as cluster:
        cluster.apply(with_claims(workload("StatefulSet")))
        cluster.advance(10)
        cluster.patch("node/generic-0", {"spec": {"unschedulable": True}})
        cluster.delete("pod/web-0")
        cluster.advance(40)
        result = run_cli("preview", "--server", cluster.url, "--nodes-needed")
    assert result.exit_code == 1
    assert "a node-local volume ties these pods to an existing node: default/web-0" in result.stderr


def test_stateful_set_grows_onto_a_kept_claim_from_a_file_that_has_no_origins(preview_app, run_cli, tmp_path):
    snapshot = tmp_path / "snapshot.jsonl"
    with Cluster(clock="virtual", firmware="0.2", nodes="generic=1") as cluster:
        for replicas in (2, 1):
            cluster.apply(with_claims(workload("StatefulSet", replicas)))
            cluster.advance(10)
        assert run_cli("snapshot", "save", str(snapshot), "--server", cluster.url).exit_code == 0
    # Version 4.0.0 wrote no such annotation.
    snapshot.write_text(snapshot.read_text("utf-8").replace("kube32.io/stateful-claim", "example.com/other"), "utf-8")
    result = preview_app(with_claims(workload("StatefulSet", 2)), "--nodes", str(snapshot))
    assert result.exit_code == 0, result.stderr
    assert "web-1" in result.stdout


def test_claims_need_no_storage_class(passing_preview):
    assert "StorageClass" not in passing_preview(BOARDS, [with_claims(workload("StatefulSet"))], output="wide")


def test_claims_fit_on_the_boards_of_a_simulator_with_older_firmware(preview_app):
    with Cluster(clock="virtual", nodes="generic=1") as cluster:
        cluster.advance(5)
        assert preview_app(with_claims(workload("StatefulSet")), "--server", cluster.url, *RELEASE).exit_code == 0


def test_new_boards_have_storage_for_claims(preview_files):
    result = preview_files(BOARDS, [with_claims(workload("StatefulSet", 3, cpu="1"))], "--nodes-needed")
    assert status_of(result)["nodesNeeded"]["total"] == 1


def test_new_boards_lack_the_module_that_their_models_lack(failing_preview):
    stderr = failing_preview(BOARDS, [workload(image="wasm://embedded/webhook")], "--nodes-needed")
    assert "lack embedded image webhook" in stderr


def test_replication_controller_gets_no_pods(preview_app):
    manifest = workload("ReplicationController") | {"apiVersion": "v1"}
    manifest["spec"]["selector"] = {"app": "web"}
    result = preview_app(manifest, "--nodes", "generic=1", *RELEASE)
    assert result.exit_code == 1
    assert "the pods of ReplicationController/web would not be created" in result.stderr


SPREAD = {"maxSkew": 1, "topologyKey": "rack", "whenUnsatisfiable": "DoNotSchedule", "labelSelector": {}}


@pytest.mark.parametrize(
    ("node", "manifest", "remedy"),
    [
        (board("a", unschedulable=True), workload(), "uncordon node a"),
        (board("a", taints=[TAINT]), workload(), "tolerate battery=low:NoSchedule"),
        (board("a"), workload(cpu="2"), "request 500m less cpu"),
        (board("a"), workload(topologySpreadConstraints=[SPREAD]), "remove the spread constraint on rack"),
    ],
)
def test_explain_finds_the_remedy(preview_files, node, manifest, remedy):
    result = preview_files([node], [manifest], "--explain", "web-0")
    assert remedy in [change["text"] for change in status_of(result)["changes"]]
