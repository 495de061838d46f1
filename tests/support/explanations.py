"""Ask a cluster why an object is in its current state."""

import os

from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.client import EXPLANATIONS
from kube32_sim.testing import Kube32
from tests.support.handles import BlockingClient


def explain(cluster: Kube32, kind: str, name: str) -> JsonObject:
    body = {"spec": {"object": {"kind": kind, "name": name}}}
    status: JsonObject = BlockingClient(cluster).create(EXPLANATIONS, "", body)["status"]
    return status


def format_kubectl(cluster: Kube32) -> str:
    """Return how an advised command begins, for a cluster without authentication."""
    return f"kubectl --kubeconfig {os.devnull} --server {cluster.url}"
