"""Test that kubectl can delete manifests which begin with their Namespace, as kustomize's do."""

from pathlib import Path

import pytest
import yaml

from kube32_sim import Cluster
from tests.support.kubectl import Kubectl
from tests.support.objects import deployment_manifest


@pytest.mark.slow
@pytest.mark.parametrize("option", ["-f", "-k"])
def test_delete_finds_the_objects_of_a_deleted_namespace(tmp_path: Path, option: str) -> None:
    deployment = deployment_manifest("web")
    deployment["metadata"]["namespace"] = "shop"
    namespace = {"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": "shop"}}
    manifests = tmp_path / "all.yaml"
    manifests.write_text(yaml.safe_dump_all([namespace, deployment]), encoding="utf-8")
    (tmp_path / "kustomization.yaml").write_text("resources: [all.yaml]", encoding="utf-8")
    source = str(manifests if option == "-f" else tmp_path)
    with Cluster(clock="virtual", kubeconfig=tmp_path / "kubeconfig") as cluster:
        kubectl = Kubectl(tmp_path / "kubeconfig", tmp_path, "shop")
        kubectl("apply", option, source)
        kubectl("delete", option, source, "--wait=false")
        cluster.advance("5s")
        assert "NotFound" in kubectl.fails("get", "namespace/shop")
