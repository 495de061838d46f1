"""Describe drains, node failures and rollouts that went wrong for the users of other projects."""

from collections.abc import Sequence
from typing import NamedTuple

from kube32_sim.apimachinery.types import JsonObject
from tests.integration.features.preview.exports import (
    bound_claim,
    mounting,
    namespace,
    node,
    restarted,
    running,
    service,
    set_waiting,
    webhook,
    workload,
)
from tests.support import objects

NODES = [node("a"), node("b")]
DRAIN = ("--drain", "a")
SURVIVE = ("--survive", "node")


class Report(NamedTuple):
    """A cluster, a question about it, the exit status of the right answer, and a text that the answer must contain."""

    existing: Sequence[JsonObject]
    manifests: Sequence[JsonObject]
    question: Sequence[str]
    code: int
    text: str


def _build_unreachable_webhook():
    deployment, pod = running("hook", "a")
    set_waiting(pod, "CrashLoopBackOff", "Running")
    return [deployment, pod, service("hook"), webhook("hook")]


_DATABASE = running("db", "a", **mounting())
_LOCAL_IMAGE = [objects.container(image="built-here:1", imagePullPolicy="Never")]

REPORTS = {
    # The only pod of a webhook is lost, and the webhook must admit its own replacement.
    "confidential-containers/cloud-api-adaptor#305": Report(
        [*NODES, *running("hook", "a"), service("hook"), webhook("hook", kind="Mutating")],
        [],
        DRAIN,
        1,
        'no endpoints available for service "hook"',
    ),
    # The same with a webhook for bindings: the replacement is created, but cannot be scheduled.
    "SlinkyProject/slurm-operator#189": Report(
        [*NODES, *running("hook", "a"), service("hook"), webhook("hook", "pods/binding", kind="Mutating")],
        [],
        SURVIVE,
        1,
        "the binding would fail",
    ),
    # A webhook denies evictions until its operator has moved the data.
    "kubereboot/kured#1269": Report(
        [*NODES, *running("kafka", "a"), *running("hook", "b"), service("hook"), webhook("hook", "pods/eviction")],
        [],
        DRAIN,
        0,
        "may change or reject the eviction of",
    ),
    # A DaemonSet that would repair the network cannot be rolled out, because a webhook's pods are unreachable.
    "cozystack/cozystack#3125": Report(
        [*NODES, *_build_unreachable_webhook()],
        [workload("repair", kind="DaemonSet")],
        (),
        1,
        'no endpoints available for service "hook"',
    ),
    # Both DNS pods run on the node that fails.
    "kubernetes/kubeadm#1657": Report(
        [*NODES, *running("coredns", "aa", namespace="kube-system"), service("kube-dns", "coredns", "kube-system")],
        [],
        SURVIVE,
        0,
        "cluster DNS",
    ),
    # The new pod of a rolling update waits for the disk of the old one.
    "Azure/AKS#1919": Report([*NODES, *bound_claim(), *_DATABASE], [restarted(_DATABASE[0])], (), 1, "stuck"),
    # The disk of a failed node stays attached to it for minutes.
    "kubernetes-sigs/aws-ebs-csi-driver#542": Report([*NODES, *bound_claim(), *_DATABASE], [], SURVIVE, 0, "to detach"),
    # A project's node selector keeps the pods of a DaemonSet from most of their nodes.
    "openshift/origin#19678": Report(
        [node("a", {"pool": "app"}), node("b"), namespace("team", {"openshift.io/node-selector": "pool=app"})],
        [workload("agent", kind="DaemonSet", namespace="team")],
        (),
        1,
        "openshift.io/node-selector",
    ),
    # A namespace got a stricter Pod Security level after its pods had started.
    "SREGym/SREGym#887": Report(
        [*NODES, namespace("default", labels={"pod-security.kubernetes.io/enforce": "restricted"}), *running("w", "a")],
        [],
        DRAIN,
        1,
        "violates PodSecurity",
    ),
    # An image that is never pulled exists only on the node of the old pod.
    "rancher/rancher#16243": Report(
        [*NODES, *running("app", "a", containers=_LOCAL_IMAGE)], [], DRAIN, 0, "imagePullPolicy Never"
    ),
}
