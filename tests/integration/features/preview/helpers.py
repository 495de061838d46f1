"""Build ordinary nodes and workloads, and request previews through the API."""

from typing import Any

from kube32_sim import Cluster
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.client import Resource
from tests.support import objects
from tests.support.objects import with_kind

PREVIEWS = Resource("sim.kube32.io", "v1alpha1", "schedulingpreviews")
HOSTNAME = "kubernetes.io/hostname"
WEB = {"topologyKey": HOSTNAME, "labelSelector": {"matchLabels": {"app": "web"}}}


def machine(name, **spec):
    amounts = {"cpu": "4", "memory": "32Gi", "pods": "10"}
    node = objects.node(name, metadata={"labels": {HOSTNAME: name}}, capacity=amounts, allocatable=amounts)
    return with_kind("Node", {**node, "spec": spec})


def web(replicas, **spec):
    return with_kind("Deployment", objects.deployment("web", replicas, template=objects.pod_template("web", **spec)))


def nodes_of(status):
    return [placement["node"] for placement in status["placements"]]


async def preview(cluster: Cluster, **spec: Any) -> JsonObject:
    return (await cluster.client.create(PREVIEWS, "", {"spec": spec}))["status"]
