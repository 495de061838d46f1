"""Ask a cluster why an object is in its current state."""

from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.client import EXPLANATIONS
from kube32_sim.cluster.cluster import Cluster


def explain(cluster: Cluster, kind: str, name: str) -> JsonObject:
    body = {"spec": {"object": {"kind": kind, "name": name}}}
    status: JsonObject = cluster.client.create(EXPLANATIONS, "", body)["status"]
    return status
