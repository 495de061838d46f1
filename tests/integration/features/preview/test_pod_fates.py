"""Test over generated clusters that every pod ends in one class, and that the answer reports each that matters."""

import random

import pytest

from kube32_sim.apimachinery.group_resources import PODS
from kube32_sim.apimachinery.meta import get_namespaced_name
from kube32_sim.apis.core.pod.state import is_active
from kube32_sim.cluster.preview import PreviewControlPlane
from kube32_sim.features.preview.accounting import audit
from kube32_sim.features.preview.accounting.omissions import Omission, find_omission
from kube32_sim.features.preview.accounting.pod_fates import Fate
from kube32_sim.features.preview.cluster_copy.change_log import find_workload
from kube32_sim.features.preview.cluster_copy.opening import open_copy
from kube32_sim.features.preview.cluster_copy.pod_roles import describe_startup_problem, is_tied_to_node
from kube32_sim.features.preview.questions.drain import drain_nodes
from kube32_sim.features.preview.questions.prediction import predict
from kube32_sim.features.preview.questions.survive import analyze_failures
from kube32_sim.features.preview.source.reading import read_file
from tests.integration.features.preview.exports import (
    LAST_WEEK,
    restarted,
    running,
    set_waiting,
    workload,
    write_export,
)
from tests.integration.features.preview.helpers import NOW, budget, machine, requesting, to_manifests
from tests.support.seeds import choose_size

EVICTING = {"key": "retired", "effect": "NoExecute"}


def unbind(pod, **spec):
    del pod["spec"]["nodeName"]
    pod["spec"] |= spec
    pod["status"] = {"phase": "Pending"}


def start_now(pod):
    set_waiting(pod, "ContainerCreating")
    pod["metadata"]["creationTimestamp"] = NOW


STATES = (
    *(lambda pod: None,) * 6,
    unbind,
    start_now,
    lambda pod: unbind(pod, schedulerName="volcano"),
    lambda pod: unbind(pod, schedulingGates=[{"name": "queue"}]),
    lambda pod: unbind(pod, volumes=[{"name": "data", "persistentVolumeClaim": {"claimName": "missing"}}]),
    lambda pod: set_waiting(pod, "ContainerCreating"),
    lambda pod: set_waiting(pod, "ImagePullBackOff"),
    lambda pod: set_waiting(pod, "CrashLoopBackOff", "Running"),
    lambda pod: pod.update(status={"phase": "Failed"}),
    lambda pod: pod["spec"].update(nodeName="missing"),
    lambda pod: pod["spec"].update(restartPolicy="Never"),
    lambda pod: pod["spec"].update(tolerations=[{"key": "retired", "operator": "Exists", "tolerationSeconds": 9000}]),
    lambda pod: pod["metadata"].update(deletionTimestamp=NOW, deletionGracePeriodSeconds=30),
    lambda pod: pod["metadata"].update(deletionTimestamp=LAST_WEEK, deletionGracePeriodSeconds=30),
    lambda pod: pod["metadata"].update(annotations={"kubernetes.io/config.mirror": "1"}, ownerReferences=[], labels={}),
    lambda pod: pod["metadata"].update(ownerReferences=[], labels={}),
)


def generate_cluster(rng):
    """Return nodes in various conditions, and workloads whose pods are in various states."""
    third = machine(
        "c", taints=rng.choice(([], [EVICTING], [{"key": "karpenter.sh/disrupted", "effect": "NoSchedule"}]))
    )
    third["spec"]["unschedulable"] = rng.random() < 0.3
    if rng.random() < 0.2:
        third["status"]["conditions"] = [{"type": "Ready", "status": "Unknown"}]
    existing = [machine("a"), machine("b"), third]
    workloads = []
    for name in ("web", "db", "mq"):
        kind = rng.choice(("Deployment", "Deployment", "StatefulSet", "DaemonSet", "Broker"))
        nodes = "abc" if kind == "DaemonSet" else rng.choices("abc", k=2)
        owner, *pods = running(name, nodes, kind, containers=requesting(rng.choice(("200m", "1"))))
        for pod in pods:
            rng.choice(STATES)(pod)
        existing += pods
        if kind != "Broker":
            workloads.append(owner)
    if rng.random() < 0.3:
        existing.append(budget(minAvailable=1))
    return existing + workloads, workloads


async def ask(cluster, question, manifests):
    """Answer a question, and return the keys of the pods that the answer itself names or stands for."""
    if question == "apply":
        prediction = await predict(cluster, manifests)
        named = {item.pod.key for item in prediction.placements}
        named |= {victim.pod for item in prediction.placements for victim in item.victims}
        return named | {get_namespaced_name(pod) for outcome in prediction.outcomes for pod in outcome.deleted}
    if question == "drain":
        drain = await drain_nodes(cluster, ["a"])
        return {*drain.evicted, *drain.stranded, *(item.pod for item in drain.blocked)}
    analysis = await analyze_failures(cluster, "node")
    return {key for failure in analysis.failures for key in failure.stranded}


def check_classes(cluster, before, fates, lost_nodes):
    """Compare a fates with the pods before the experiment and now, without the help of the change log."""
    after = {stored.uid: stored for stored in cluster.store.list(PODS)}
    assert fates.affected.keys().isdisjoint(fates.left_out)
    classes = dict.fromkeys(fates.left_out, "left out") | {uid: entry.fate for uid, entry in fates.affected.items()}
    for uid in {*before, *after}:
        old = before.get(uid)
        new = after.get(uid)
        is_present = new is not None and not new.deleting
        node_name = new.get_field_value("spec.nodeName") if new else ""
        is_left_out = new is not None and find_omission(cluster, new) is not None
        is_on_failed_node = node_name in cluster.scope.failed_nodes and not is_tied_to_node(new.get_object())
        if old is not None and is_active(old.get_object()) and (not is_present or is_on_failed_node):
            expected = {Fate.MOVED, Fate.LOST}
        elif is_present and (old is None or node_name != old.get_field_value("spec.nodeName")):
            runs = node_name not in ("", *lost_nodes) and not describe_startup_problem(new.get_object())
            expected = {"left out" if is_left_out else Fate.PLACED} if runs else {Fate.NOT_PLACED}
        elif is_left_out:
            expected = {"left out"}
        elif new is None or old is None or new.deleting != old.deleting:
            expected = {Fate.GONE}
        else:
            expected = {"unchanged"} if is_present else {"unchanged", Fate.GONE}
        assert classes.get(uid, "unchanged") in expected, (new or old).key


@pytest.mark.sample(6)
@pytest.mark.parametrize(
    ("question", "seed"),
    [(question, seed) for seed in range(choose_size(10, long=100)) for question in ("apply", "drain", "survive")],
)
async def test_every_pod_ends_in_one_reported_class(tmp_path, monkeypatch, question, seed):
    rng = random.Random(f"{question}:{seed}")
    existing, workloads = generate_cluster(rng)
    changes = [
        workload("new", 2, containers=requesting("2")),
        machine("a", taints=[EVICTING]),
        *map(restarted, workloads),
    ]
    manifests = to_manifests(*rng.sample(changes, 2)) if question == "apply" else []
    state = read_file(write_export(tmp_path / "export.json", existing))
    must_be_named = set()
    failing_workloads = {}
    report = audit.Audit.report

    def check_and_report(self, fates, reported):
        if self._cluster is not cluster:  # A second copy tries other timings, and its warnings are not shown.
            report(self, fates, reported)
            return
        lost_nodes = ["a"] if question == "drain" else cluster.scope.failed_nodes
        check_classes(cluster, before, fates, lost_nodes)
        must_be_named.update(
            pod.key for pod, omission in fates.left_out.values() if omission is Omission.TOLERATION_EXPIRES
        )
        for pod, fate in fates.affected.values():
            if is_tied_to_node(pod) and pod["spec"].get("nodeName") in lost_nodes:
                continue
            if fate is Fate.NOT_PLACED and question != "apply":
                failing_workloads[get_namespaced_name(pod)] = find_workload(cluster.store, pod)
            elif fate in (Fate.NOT_PLACED, Fate.LOST):
                must_be_named.add(get_namespaced_name(pod))
        report(self, fates, reported)

    monkeypatch.setattr(audit.Audit, "report", check_and_report)
    async with open_copy(state, "kubernetes", PreviewControlPlane, manifests) as cluster:
        before = {stored.uid: stored for stored in cluster.store.list(PODS)}
        workloads_by_key = {pod.key: find_workload(cluster.store, pod.get_object()) for pod in before.values()}
        named = await ask(cluster, question, manifests)
        named.update(name for warning in cluster.warnings for name in warning.objects)
    assert must_be_named <= named
    # A replacement that does not run is reported under the name of the pod that it replaces.
    for key, failing in failing_workloads.items():
        assert key in named or failing in map(workloads_by_key.get, named)
