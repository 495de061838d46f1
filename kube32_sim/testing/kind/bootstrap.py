"""Give an empty cluster the nodes, system pods and administrator of a kind cluster."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path

from kube32_sim.apimachinery.clock.real import RealClock
from kube32_sim.apis.sim.annotations import RUNS_AS
from kube32_sim.apiserver.server.certificate_authority import issue_client_certificate
from kube32_sim.client.kubeconfig import Access
from kube32_sim.cluster.credentials import ensure_ca
from kube32_sim.cluster.python_api.handle import Kube32, get_running_cluster
from kube32_sim.options import LINUX
from kube32_sim.testing.kind.config import NodePlan


def bootstrap(cluster: Kube32, nodes: list[NodePlan]) -> Access:
    """Create the nodes and system pods, wait until they are ready, and return settings with a client certificate."""
    annotations = {RUNS_AS: cluster.options.board or LINUX}  # This starts a kubelet, which supplies the rest.
    for plan in nodes:
        metadata = {"name": plan.name, "labels": plan.labels, "annotations": annotations}
        cluster.create({"apiVersion": "v1", "kind": "Node", "metadata": metadata, "spec": {"taints": plan.taints}})
    cluster.apply(Path(__file__).with_name("system.yaml"), namespace="kube-system")
    cluster.wait_for("deployment/coredns", "jsonpath={.status.readyReplicas}=2", namespace="kube-system")
    cluster.wait_for("daemonset/kube-proxy", f"jsonpath={{.status.numberReady}}={len(nodes)}", namespace="kube-system")

    now = RealClock().now()
    running = get_running_cluster(cluster)
    authority = running.run(ensure_ca(running.engine.store, now))
    certificate, key = issue_client_certificate("kubernetes-admin", "system:masters", now, authority)
    return replace(running.engine.access, token="", client_certificate=certificate, client_key=key)
