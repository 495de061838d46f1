"""Build clusters in which the replacements of a preempted pod keep returning."""

import yaml

from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.testing import Kube32
from tests.conformance.field_cases.helpers import find_case
from tests.support.objects import deployment_manifest, named_pod, pod_template, with_metadata

HOSTNAME = "kubernetes.io/hostname"
ZONE = "topology.kubernetes.io/zone"
EXPLANATION = "pod default/urgent may never get its node, because the replacements of its victims keep returning"
HIGH, BATCH, URGENT = yaml.safe_load_all(find_case("preview-of-a-repeated-preemption-never-ends").read_text())


def build_affinity(kind: str, app: str, topology: str) -> JsonObject:
    """Build a required `podAffinity` or `podAntiAffinity` for the pods with the label `app`."""
    term = {"labelSelector": {"matchLabels": {"app": app}}, "topologyKey": topology}
    return {kind: {"requiredDuringSchedulingIgnoredDuringExecution": [term]}}


def prepare_loop(cluster: Kube32, topology: str) -> JsonObject:
    """Run the Deployment `batch` in an empty cluster, and return the pod `urgent`, which would preempt it forever.

    By hostname, the urgent pod avoids the Deployment. By zone, the Deployment avoids the urgent pod, so a replacement
    moves to the other node of the zone.
    """
    cluster.apply(HIGH)
    if topology == HOSTNAME:
        cluster.delete("node/linux-1")
        batch, urgent = BATCH, URGENT
    else:
        for node in ("linux-0", "linux-1"):
            cluster.patch(f"node/{node}", {"metadata": {"labels": {ZONE: "a"}}})
        template = pod_template("batch", affinity=build_affinity("podAntiAffinity", "urgent", ZONE))
        batch = deployment_manifest("batch", template=template)
        urgent = with_metadata(named_pod("urgent", priorityClassName="high"), labels={"app": "urgent"})
    cluster.apply(batch)
    cluster.advance(5)
    return urgent


def count_preemptions(cluster: Kube32) -> int:
    return sum(event["reason"] == "Preempted" for event in cluster.events())
