"""Test that kubectl works without OpenAPI schemas under `--strict`."""

import json

import pytest

from tests.support.kube32_api import wasm_pod
from tests.support.kubectl import Kubectl
from tests.support.objects import deployment_manifest, with_kind


@pytest.mark.slow
def test_client_side_apply_works_and_server_side_apply_fails(start_server, tmp_path):
    with start_server("--strict", "--clock", "virtual") as server:
        kubectl = Kubectl(server.kubeconfig, tmp_path)
        for replicas, outcome in ((1, "created"), (2, "configured")):
            manifest = json.dumps(deployment_manifest("web", replicas))
            assert (
                kubectl.run_without_warnings("apply", "-f", "-", stdin=manifest) == f"deployment.apps/web {outcome}\n"
            )
        assert "server-side apply" in kubectl.fails("apply", "--server-side", "-f", "-", stdin=manifest).lower()
        kubectl.run_without_warnings("create", "deployment", "other", "--image=wasm://embedded/echo")
        assert "deployment.apps/other" in kubectl.run_without_warnings("get", "all")


@pytest.mark.slow
def test_drain_warns_about_a_dry_run_only_on_the_server(start_server, tmp_path):
    with start_server("--strict", "--clock", "virtual") as server:
        kubectl = Kubectl(server.kubeconfig, tmp_path)
        kubectl("create", "-f", "-", stdin=json.dumps(with_kind("Pod", wasm_pod())))
        drain = ("drain", kubectl.get_field("pods", ".items[0].spec.nodeName"), "--force")
        assert "real boards would evict the pod" in kubectl.stderr_of(*drain, "--dry-run=server")
        assert "real boards" not in kubectl.stderr_of(*drain, "--dry-run=client")
