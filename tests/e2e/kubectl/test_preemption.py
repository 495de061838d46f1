"""Preempt a pod without a controller with kubectl, under Kestrel."""

from pathlib import Path

import yaml

from kube32_sim import Cluster
from tests.conformance.field_cases.helpers import find_case
from tests.support.kubectl import Kubectl


def test_victim_moves_to_the_node_that_the_preview_names(tmp_path: Path, run_cli) -> None:
    *existing, urgent = yaml.safe_load_all(find_case("victim-vanishes-after-a-preview-moves-it").read_text())
    manifest = tmp_path / "urgent.yaml"
    manifest.write_text(yaml.safe_dump(urgent))
    with Cluster(profile="kestrel", nodes="linux=2", clock="virtual", kubeconfig=tmp_path / "kubeconfig") as cluster:
        kubectl = Kubectl(tmp_path / "kubeconfig", tmp_path)
        kubectl("apply", "-f", "-", stdin=yaml.safe_dump_all(existing))
        cluster.advance("10s")
        assert (
            "evicts 1: default/old (to linux-1)" in run_cli("preview", "--server", cluster.url, "-f", manifest).stdout
        )

        kubectl("apply", "-f", str(manifest))
        cluster.advance("10s")
        assert kubectl.get_field("pods", ".items[*].spec.nodeName") == "linux-1 linux-0"
        assert kubectl.get_field("pods", ".items[*].status.phase") == "Running Running"
        assert "Preempted by pod default/urgent, and queued again" in kubectl("describe", "pod", "old")
