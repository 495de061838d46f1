"""Test the warnings about what the cluster's objects or the simulation show, each beside a case that must be silent."""

import pytest

from tests.integration.features.preview.exports import (
    DRIVER,
    LAST_WEEK,
    bound_claim,
    control_plane,
    failing,
    mounting,
    restarted,
    running,
    service,
    storage_object,
    updated,
    workload,
    write_export,
)
from tests.integration.features.preview.helpers import (
    DRAIN,
    NODES,
    NOW,
    SURVIVE,
    budget,
    machine,
    requesting,
    unready_machine,
)
from tests.support import objects
from tests.support.objects import named_pod

WEB = running("web", "a")
READY = {"type": "Ready", "status": "True"}
UNREADY = {"phase": "Running", "conditions": [{"type": "Ready", "status": "False"}]}
CONTROL_PLANE = {"node-role.kubernetes.io/control-plane": ""}
REFUSAL = {"type": "ReplicaFailure", "status": "True", "reason": "FailedCreate", "message": "denied"}
NETWORK_AGENT = failing("cni", "ab", "DaemonSet", **mounting(hostPath={"path": "/etc/cni/net.d"}))
CSI_PLUGIN = failing("csi", "ab", "DaemonSet", **mounting(hostPath={"path": f"/var/lib/kubelet/plugins/{DRIVER}"}))
CSI_NODE = storage_object("CSINode", "b", spec={"drivers": [{"name": DRIVER, "nodeID": "b"}]})


def restarting_replica(last_exit):
    deployment, first, second = running("web", "ab")
    last_state = {"terminated": {"exitCode": 137, "finishedAt": last_exit}}
    container = {"name": "c", "ready": True, "restartCount": 9, "lastState": last_state}
    return [deployment, first, updated(second, "status", containerStatuses=[container]), budget(minAvailable=1)]


def requesting_cpu(*workloads):
    return [obj for name, nodes, cpu in workloads for obj in running(name, nodes, containers=requesting(cpu))]


DOUBTFUL_DRAINS = {
    "the network agent default/cni-1 is not ready on b": [*NODES, *WEB, *NETWORK_AGENT],
    "CSI plugin default/csi-1": [*NODES, *bound_claim(), *running("web", "a", **mounting()), *CSI_PLUGIN, CSI_NODE],
    "node b has the condition KernelDeadlock": [
        machine("a"),
        updated(machine("b"), "status", conditions=[READY, {"type": "KernelDeadlock", "status": "True"}]),
        *WEB,
    ],
    "node b is being deleted": [
        machine("a"),
        updated(machine("b"), "metadata", deletionTimestamp=NOW, finalizers=["a.io/b"]),
        *WEB,
    ],
    "default/other-0 cannot pull the image": [*NODES, *WEB, *failing("other", "b", reason="ImagePullBackOff")],
    "kube-scheduler has too few ready pods": [
        *NODES,
        *WEB,
        {**control_plane("b", "kube-scheduler"), "status": UNREADY},
    ],
    "the cluster has refused (denied)": [*NODES, updated(WEB[0], "status", conditions=[REFUSAL]), WEB[1]],
    "a kubelet rejected default/web-1": [
        *NODES,
        *WEB,
        {**running("web", "ab")[2], "status": {"phase": "Failed", "reason": "TopologyAffinityError"}},
    ],
    "keep restarting stay ready: default/web-1": [*NODES, *restarting_replica(NOW)],
    "hostPath /srv/db do not move to the new node of Deployment/db": [
        *NODES,
        *running("db", "a", **mounting(hostPath={"path": "/srv/db"})),
    ],
    "hostPath /srv/claimed do not move": [
        *NODES,
        *bound_claim(hostPath={"path": "/srv/claimed"}),
        *running("db", "a", **mounting()),
    ],
}
HARMLESS_DRAINS = {
    "pod needs no pod network": [*running("web", "a", hostNetwork=True), *NETWORK_AGENT],
    "pod needs no CSI plugin": [*WEB, *CSI_PLUGIN],
    "restarts were long ago": restarting_replica(LAST_WEEK),
    "every node has the path": running("db", "a", **mounting(hostPath={"path": "/var/run/containerd.sock"})),
}


@pytest.mark.parametrize(("warning", "existing"), DOUBTFUL_DRAINS.items(), ids=DOUBTFUL_DRAINS)
def test_drain_names_what_the_objects_show(passing_preview, warning, existing):
    err = passing_preview(existing, [], *DRAIN)
    assert warning in err
    assert err.count("Warning") == 1


@pytest.mark.parametrize("existing", HARMLESS_DRAINS.values(), ids=HARMLESS_DRAINS)
def test_drain_ignores_what_cannot_affect_it(passing_preview, existing):
    assert "Warning" not in passing_preview([*NODES, *existing], [], *DRAIN)


def test_update_that_moves_a_pod_names_the_files_that_stay_behind(passing_preview):
    volume = mounting(hostPath={"path": "/srv/db"})
    moved = workload("db", nodeSelector={"kubernetes.io/hostname": "b"}, **volume)
    assert "hostPath /srv/db do not move" in passing_preview([*NODES, *running("db", "a", **volume)], [moved])


def test_rollout_repeats_the_refusal_in_the_status_of_its_deployment(passing_preview):
    existing = [*NODES, updated(WEB[0], "status", conditions=[REFUSAL]), WEB[1]]
    assert "the cluster has refused (denied)" in passing_preview(existing, [restarted(WEB[0])])


# The control plane and static pods


@pytest.mark.parametrize("other", [machine("b"), updated(unready_machine("b"), "metadata", labels=CONTROL_PLANE)])
def test_loss_of_the_only_working_control_plane_node_is_not_survived(failing_preview, other):
    err = failing_preview([machine("a", CONTROL_PLANE), other, machine("c")], [], *SURVIVE)
    assert "losing a leaves no control-plane node" in err


def test_loss_of_a_control_plane_with_the_old_role_label_is_not_survived(failing_preview):
    err = failing_preview([machine("a", {"node-role.kubernetes.io/master": ""}), machine("b")], [], *SURVIVE)
    assert "losing a leaves no control-plane node" in err


def test_one_of_two_control_plane_nodes_may_fail(passing_preview):
    assert "Warning" not in passing_preview([machine("a", CONTROL_PLANE), machine("b", CONTROL_PLANE)], [], *SURVIVE)


@pytest.mark.parametrize(("nodes", "is_named"), [("a", True), ("ab", False)])
def test_static_pod_is_named_if_no_other_node_runs_it(passing_preview, nodes, is_named):
    err = passing_preview([*NODES, *(control_plane(node, "haproxy") for node in nodes)], [], *SURVIVE)
    assert ("run on no other node would be lost: kube-system/haproxy-a" in err) == is_named


# Nodes, volumes and Services


@pytest.mark.parametrize(
    ("replicas", "spec", "address", "question", "is_named"),
    [
        (4, {}, "10.0.0.2", (), True),
        (3, {}, "10.0.0.2", (), False),
        (6, {"hostNetwork": True}, "10.0.0.2", (), False),
        (6, {}, "192.168.0.2", (), False),
        (1, {}, "10.0.0.2", ("--how-many",), True),
    ],
)
def test_node_is_named_if_its_pod_cidr_is_used_up(
    passing_preview, monkeypatch, replicas, spec, address, question, is_named
):
    monkeypatch.setattr("kube32_sim.features.preview.questions.how_many.analysis.ALWAYS_CONFIRMED", 1)
    pod = updated(named_pod("p", nodeName="a"), "status", podIP=address)
    agent = updated(named_pod("agent", nodeName="a", hostNetwork=True), "status", podIP="172.16.0.1")
    existing = [machine("a", podCIDR="10.0.0.0/29"), pod, agent]
    err = passing_preview(existing, [workload("web", replicas, **spec)], *question)
    assert ("pod CIDR would be used up on a" in err) == is_named


def test_added_node_has_a_pod_cidr_as_small_as_its_model(passing_preview):
    existing = [machine("a", podCIDR="10.0.0.0/29", unschedulable=True)]
    assert "pod CIDR would be used up" in passing_preview(existing, [workload("web", 6)], "--nodes-needed")


def test_down_node_is_named_if_it_ties_for_a_new_pod(passing_preview):
    pod = named_pod("p", tolerations=[{"operator": "Exists"}])
    err = passing_preview([machine("a"), unready_machine("c")], [pod])
    assert "may equally choose a node that is not Ready (c)" in err


@pytest.mark.parametrize(("created", "is_named"), [(LAST_WEEK, True), (NOW, False)])
def test_doubts_about_a_new_volume_are_named(passing_preview, created, is_named):
    annotations = {"volume.kubernetes.io/storage-provisioner": DRIVER}
    old = objects.claim_manifest("old", storageClassName="disk")
    old = updated(old, "metadata", annotations=annotations, creationTimestamp=created)
    source = {"kind": "PersistentVolumeClaim", "name": "old"}
    new = objects.claim_manifest("data", storageClassName="disk", dataSource=source)
    existing = [*NODES, storage_object("StorageClass", "disk", provisioner=DRIVER), old]
    err = passing_preview(existing, [new, workload("web", **mounting())])
    assert ("default/old of the same class still waits for its provisioner" in err) == is_named
    assert "old exists and can fill a new volume" in err


@pytest.mark.parametrize(("spec", "is_named"), [(mounting(), True), ({}, False)])
def test_broken_provisioner_is_named_if_a_new_pod_has_a_volume(passing_preview, spec, is_named):
    provisioner = failing("disks", "a", containers=[objects.container(image="local-path-provisioner")])
    err = passing_preview([*NODES, *bound_claim(), *provisioner], [workload("db", **spec)])
    assert ("because no pod is ready for Deployment default/disks" in err) == is_named


@pytest.mark.parametrize(("nodes", "is_named"), [("z", True), ("az", False)])
def test_service_is_named_if_all_nodes_of_its_pods_are_missing(passing_preview, nodes, is_named):
    existing = [*NODES, *running("api", nodes), service("api", type="NodePort")]
    assert ("node was not found still serve" in passing_preview(existing, [named_pod("p")])) == is_named


# Controllers


@pytest.mark.parametrize(("strategy", "is_named"), [("Recreate", True), ("RollingUpdate", False)])
def test_failed_pod_is_named_only_in_a_recreate_rollout(passing_preview, strategy, is_named):
    deployment = updated(WEB[0], "spec", strategy={"type": strategy})
    evicted = {**running("web", "ab")[2], "status": {"phase": "Failed", "reason": "Evicted"}}
    err = passing_preview([*NODES, deployment, WEB[1], evicted], [restarted(deployment)])
    assert ("(default/web-1) can delay by many minutes" in err) == is_named


@pytest.mark.parametrize(("is_updated", "is_named"), [(True, True), (False, False)])
def test_replacement_from_a_newer_template_is_named(passing_preview, is_updated, is_named):
    stateful_set, pod = running("db", "a", "StatefulSet")
    stateful_set = updated(stateful_set, "spec", updateStrategy={"type": "OnDelete"})
    if is_updated:
        pod = updated(pod, "spec", containers=[objects.container(image="older")])
    assert ("newer template" in passing_preview([*NODES, stateful_set, pod], [], *DRAIN)) == is_named


@pytest.mark.parametrize(("replicas", "is_named"), [(3, False), (4, True)])
def test_explanation_says_if_other_replicas_need_room_too(preview_files, replicas, is_named):
    new = workload("db", replicas, "StatefulSet", containers=requesting("3"))
    result = preview_files(NODES, [new], "--explain", "db-2", output="table")
    assert ("helps 1 of 2 pending replicas" in result.stdout) == is_named


@pytest.mark.parametrize(("used", "is_named"), [("1", False), ("2", True), ("3", False)])
def test_order_is_named_only_if_it_decides_which_pods_are_stranded(preview_files, used, is_named):
    existing = requesting_cpu(("api", "a", "2"), ("web", "a", "1"), ("db", "b", used))
    assert ("replacements race" in preview_files([*NODES, *existing], [], *DRAIN).stderr) == is_named


def test_drain_is_refused_if_all_pods_fit_only_by_luck(failing_preview):
    existing = requesting_cpu(("api", "a", "3"), ("web", "a", "1"), ("db", "b", "500m"), ("cache", "c", "2"))
    err = failing_preview([*NODES, machine("c"), *existing], [], *DRAIN)
    assert "whether there is room for Deployment/api: replacements race" in err


# Pooling


def test_server_warnings_that_differ_only_in_names_share_a_line(run_cli, tmp_path):
    role = {"apiGroup": "rbac.authorization.k8s.io", "kind": "ClusterRole", "name": "a"}
    rbac = {"apiVersion": "rbac.authorization.k8s.io/v1", "metadata": {"name": "a"}}
    manifests = [
        *(objects.manifest("ServiceAccount", name) for name in "abcd"),
        *({**rbac, "kind": kind} for kind in ("Role", "ClusterRole")),
        *({**rbac, "kind": kind, "roleRef": role} for kind in ("RoleBinding", "ClusterRoleBinding")),
        named_pod("p", schedulerName="other"),
    ]
    arguments = ["preview", "--profile", "kube32", "--nodes", "2", "-f", write_export(tmp_path / "app.json", manifests)]

    before_0_2, unserved, ignored = run_cli(*arguments).stderr.splitlines()

    assert before_0_2.startswith(
        "Warning: ServiceAccount/a, Role/a, RoleBinding/a and 3 more: "
        "kube32 before 0.2 does not serve serviceaccounts, roles.rbac.authorization.k8s.io, rolebindings."
    )
    assert unserved.startswith("Warning: ClusterRole/a, ClusterRoleBinding/a: kube32 does not serve clusterroles.")
    assert ignored.startswith("Warning: Pod/p: real kube32 ignores spec.schedulerName")
    assert run_cli(*arguments, "-o", "wide").stderr.count("does not serve") == 5
