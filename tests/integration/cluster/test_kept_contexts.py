"""A restart keeps the user's contexts in the kubeconfig, and says if their namespaces are gone."""

import pytest
import yaml

from kube32_sim.client.kubeconfig import Access, build_kubeconfig
from kube32_sim.cluster.engine import Engine


def write_contexts(path, namespaces):
    """Write a simulator's kubeconfig whose contexts select the given namespaces."""
    document = build_kubeconfig(Access("http://127.0.0.1:1"))
    context = document["contexts"][0]["context"]
    document["contexts"] = [{"name": name, "context": context | {"namespace": ns}} for name, ns in namespaces.items()]
    path.write_text(yaml.safe_dump(document))
    return path


@pytest.mark.parametrize("context", ["kube32-sim", "added"])
async def test_context_whose_namespace_is_missing_is_logged_with_the_remedy(tmp_path, caplog, context):
    async with Engine(nodes=0, kubeconfig=write_contexts(tmp_path / "config", {context: "dev"})):
        assert f'context {context} in {tmp_path / "config"} selects the namespace "dev"' in caplog.text
        assert "--context kube32-sim create namespace dev`" in caplog.text
        assert f"config set-context {context} --namespace=default" in caplog.text


async def test_contexts_whose_namespaces_exist_are_not_logged(tmp_path, caplog):
    async with Engine(nodes=0, kubeconfig=write_contexts(tmp_path / "config", {"a": "kube-system", "b": ""})):
        assert "selects the namespace" not in caplog.text
