"""Find the nodes that differ only in their names, so that the failure of one stands for that of the others."""

import re
from collections import Counter
from collections.abc import Hashable

import orjson

from kube32_sim.apimachinery.group_resources import EVENTS, LEASES, NODES, PODS
from kube32_sim.apimachinery.meta import get_annotations, get_conditions, get_labels, get_nested
from kube32_sim.apis.core.pod.state import is_ready
from kube32_sim.features.preview.cluster_copy.pod_roles import fingerprint_pod, is_tied_to_node
from kube32_sim.features.preview.cluster_copy.running import ClusterCopy
from kube32_sim.features.preview.questions.apply.containers import list_node_matches
from kube32_sim.storage.objects import StoredObject

_WORD = re.compile(rb"[a-z0-9.-]+")


def fingerprint_nodes(cluster: ClusterCopy) -> dict[str, Hashable]:
    """Return a value for each node that is equal for interchangeable ones. A node that an object names gets none.

    Only kube-scheduler chooses among equally good nodes at random. For the other schedulers, the names decide.
    """
    if not cluster.scheduler.algorithm.breaks_ties_at_random or list_node_matches(cluster):
        return {}
    store = cluster.store
    words: set[bytes] = set()
    for group_resource in set(store.list_group_resources()) - {NODES, PODS, LEASES, EVENTS}:
        for stored in store.list_unordered(group_resource):
            words.update(_WORD.findall(stored.raw))
    pods: dict[str, Counter[bytes]] = {}
    for stored in store.list_unordered(PODS):
        node = stored.get_field_value("spec.nodeName")
        description = _describe_pod(cluster, stored)
        words.update(_WORD.findall(description))
        pods.setdefault(node, Counter())[description] += 1
    return {
        node.name: (_describe_node(cluster, node), frozenset(pods.get(node.name, {}).items()))
        for node in store.list(NODES)
        if node.name.encode() not in words
    }


def _describe_node(cluster: ClusterCopy, stored: StoredObject) -> bytes:
    node = stored.get_object()
    spec = node.get("spec") or {}
    parts = [
        get_labels(node),
        get_annotations(node),
        spec.get("taints"),
        spec.get("unschedulable"),
        spec.get("podCIDR", "").partition("/")[2],
        get_nested(node, "status.allocatable"),
        {condition["type"]: condition["status"] for condition in get_conditions(node)},
        cluster.scope.has_kubelet(stored.name),
    ]
    return _remove_name(orjson.dumps(parts, option=orjson.OPT_SORT_KEYS), stored.name)


def _describe_pod(cluster: ClusterCopy, stored: StoredObject) -> bytes:
    pod = stored.get_object()
    state = [pod["status"].get("phase"), is_ready(pod), stored.deleting, cluster.scope.is_frozen(pod)]
    text = orjson.dumps([stored.owners or stored.uid, state]) + fingerprint_pod(pod)
    # Each pod of a DaemonSet has an affinity to its own node.
    return _remove_name(text, pod["spec"].get("nodeName", "")) if is_tied_to_node(pod) else text


def _remove_name(text: bytes, node: str) -> bytes:
    return text.replace(orjson.dumps(node), b"")
