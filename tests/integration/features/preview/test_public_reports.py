"""Test that previews name the causes of drains, node failures and rollouts that went wrong in other projects."""

from collections.abc import Sequence
from functools import partial
from typing import NamedTuple

import pytest

from kube32_sim.apimachinery.types import JsonObject
from tests.integration.features.preview.exports import (
    bound_claim,
    build_object,
    failing,
    mounting,
    namespace,
    restarted,
    running,
    service,
    updated,
    webhook,
    workload,
)
from tests.integration.features.preview.helpers import DRAIN, NODES, SURVIVE, budget, machine, unready_machine
from tests.support import objects


class Report(NamedTuple):
    """A cluster, a question about it, the exit status of the right answer, and a text that the answer must contain."""

    existing: Sequence[JsonObject]
    exit_code: int
    text: str
    manifests: Sequence[JsonObject] = ()
    question: Sequence[str] = ()
    nodes: Sequence[JsonObject] = NODES


drain_report = partial(Report, question=DRAIN)

_WEB_ON_A = running("web", "a")
_HOOK = [*running("hook", "a"), service("hook")]
_DATABASE = running("db", "a", **mounting())
_LOCAL_IMAGE = [objects.container(image="built-here:1", imagePullPolicy="Never")]
_UNREACHABLE = unready_machine("c", taints=[{"key": "node.kubernetes.io/unreachable", "effect": "NoSchedule"}])
_AGENT = failing("agent", "abc", "DaemonSet")
_LEADER = running("leader", "a", containers=[objects.container(readinessProbe={"httpGet": {"port": 80}})])
_WEB_BACKEND = {"service": {"name": "web", "port": {"number": 443}}}

REPORTS = {
    # The only pod of a webhook is lost, and the webhook must admit its own replacement.
    "confidential-containers/cloud-api-adaptor#305": Report(
        [*_HOOK, webhook("hook", kind="Mutating")],
        question=DRAIN,
        exit_code=1,
        text='no endpoints available for service "hook"',
    ),
    # The same with a webhook for bindings: the replacement is created, but cannot be scheduled.
    "SlinkyProject/slurm-operator#189": Report(
        [*_HOOK, webhook("hook", "pods/binding", kind="Mutating")],
        question=SURVIVE,
        exit_code=1,
        text="the binding would fail",
    ),
    # A webhook denies evictions until its operator has moved the data.
    "kubereboot/kured#1269": drain_report(
        [*running("kafka", "a"), *running("hook", "b"), service("hook"), webhook("hook", "pods/eviction")],
        exit_code=0,
        text="may change or reject the eviction of",
    ),
    # A DaemonSet that would repair the network cannot be rolled out, because a webhook's pods are unreachable.
    "cozystack/cozystack#3125": Report(
        [*failing("hook", "a"), service("hook"), webhook("hook")],
        manifests=[workload("repair", kind="DaemonSet")],
        exit_code=1,
        text='no endpoints available for service "hook"',
    ),
    # Both DNS pods run on the node that fails.
    "kubernetes/kubeadm#1657": Report(
        [*running("coredns", "aa", namespace="kube-system"), service("kube-dns", "coredns", "kube-system")],
        question=SURVIVE,
        exit_code=0,
        text="cluster DNS",
    ),
    # The new pod of a rolling update waits for the disk of the old one.
    "Azure/AKS#1919": Report(
        [*bound_claim(), *_DATABASE], manifests=[restarted(_DATABASE[0])], exit_code=1, text="stuck"
    ),
    # The disk of a failed node stays attached to it for minutes.
    "kubernetes-sigs/aws-ebs-csi-driver#542": Report(
        [*bound_claim(), *_DATABASE], question=SURVIVE, exit_code=0, text="to detach"
    ),
    # A project's node selector keeps the pods of a DaemonSet from most of their nodes.
    "openshift/origin#19678": Report(
        [namespace("team", {"openshift.io/node-selector": "pool=app"})],
        nodes=[machine("a", {"pool": "app"}), machine("b")],
        manifests=[workload("agent", kind="DaemonSet", namespace="team")],
        exit_code=1,
        text="openshift.io/node-selector",
    ),
    # A namespace got a stricter Pod Security level after its pods had started.
    "SREGym/SREGym#887": drain_report(
        [namespace("default", labels={"pod-security.kubernetes.io/enforce": "restricted"}), *running("w", "a")],
        exit_code=1,
        text="violates PodSecurity",
    ),
    # An image that is never pulled exists only on the node of the old pod.
    "rancher/rancher#16243": drain_report(
        running("app", "a", containers=_LOCAL_IMAGE), exit_code=0, text="imagePullPolicy Never"
    ),
    # The eviction API refuses a pod that two budgets select.
    "kubernetes/kubernetes#75957": drain_report(
        [*running("web", "ab"), budget(minAvailable=1), updated(budget(maxUnavailable=1), "metadata", name="b")],
        exit_code=1,
        text="more than one PodDisruptionBudget",
    ),
    # An unready pod on another node has used up the budget.
    "berops/claudie#1508": drain_report(
        [*failing("web", "ab"), budget(maxUnavailable=1)], exit_code=1, text="needs 1 healthy pods"
    ),
    # A storage system protects its pod on each node with a budget.
    "longhorn/longhorn#1286": drain_report(
        [running("web", "a", "InstanceManager")[1], budget(minAvailable=1)],
        exit_code=1,
        text="PodDisruptionBudget default/web",
    ),
    # The old pod on an unreachable node never stops, and uses up the DaemonSet's maxUnavailable.
    "kubernetes/kubernetes#85878": Report(
        [_UNREACHABLE, *_AGENT], manifests=[restarted(_AGENT[0])], exit_code=1, text="nodes that are not Ready: c"
    ),
    # A StatefulSet does not update a pod that is not ready.
    "scylladb/scylla-operator#901": Report(
        failing("db", "ab", "StatefulSet"),
        manifests=[restarted(workload("db", 2, "StatefulSet"))],
        exit_code=1,
        text="not ready: db-1",
    ),
    # A Ready node accepts pods, but cannot give them IP addresses.
    "aws/amazon-vpc-cni-k8s#59": drain_report(
        [*_WEB_ON_A, *failing("other", "b", reason="ContainerCreating")],
        exit_code=0,
        text="default/other-0 is stuck in ContainerCreating",
    ),
    # The new pod is ready only as the leader, and the old one leads until the new one is ready.
    "stolostron/submariner-addon#2744": Report(
        [*_LEADER, build_object("coordination.k8s.io/v1", "Lease", "lock", holderIdentity="leader-0_1")],
        manifests=[restarted(_LEADER[0])],
        exit_code=0,
        text="holds the Lease default/lock",
    ),
    # The webhook that delays evictions is evicted first, and is then skipped.
    "foriequal0/pod-graceful-drain#31": drain_report(
        [*_WEB_ON_A, *_HOOK, webhook("hook", "pods/eviction", failurePolicy="Ignore")],
        exit_code=0,
        text="no pod would be ready for Service default/hook",
    ),
    # An Ingress returns errors while the only replica behind it is being replaced.
    "foriequal0/pod-graceful-drain#33": drain_report(
        [
            *_WEB_ON_A,
            service("web"),
            build_object("networking.k8s.io/v1", "Ingress", "shop", defaultBackend=_WEB_BACKEND),
        ],
        exit_code=0,
        text="Service default/web (Ingress shop)",
    ),
    # A drain without the flag for local data refuses a pod with an emptyDir.
    "rancher/rancher#31455": drain_report(
        running("web", "a", **mounting(emptyDir={})), exit_code=0, text="--delete-emptydir-data"
    ),
}


@pytest.mark.parametrize("report", REPORTS.values(), ids=REPORTS)
def test_answer_names_the_cause_of_the_incident(preview_files, report):
    result = preview_files([*report.nodes, *report.existing], report.manifests, *report.question, output="table")
    assert result.exit_code == report.exit_code
    assert report.text in result.stdout + result.stderr
