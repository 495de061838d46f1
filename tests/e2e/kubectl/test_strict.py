"""Test that kubectl works without OpenAPI schemas under `--strict`."""

import json

import pytest

from tests.support.kubectl import Kubectl
from tests.support.objects import deployment_manifest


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
