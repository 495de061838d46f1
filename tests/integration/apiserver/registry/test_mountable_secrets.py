"""A ServiceAccount can restrict the Secrets that its pods use."""

import pytest

from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.client import PODS, SERVICE_ACCOUNTS
from kube32_sim.cluster.engine import Engine
from tests.support.objects import container, pod


def secret_uses(name):
    variable = {"name": "A", "valueFrom": {"secretKeyRef": {"name": name, "key": "k"}}}
    return {
        "volume with": {"volumes": [{"name": "plain"}, {"name": "v", "secret": {"secretName": name}}]},
        "container c with envVar A": {"containers": [container(env=[variable])]},
        "init container i with envFrom": {
            "initContainers": [container(name="i", envFrom=[{"secretRef": {"name": name}}])]
        },
        "imagePullSecrets": {"imagePullSecrets": [{"name": name}]},
    }


async def test_annotated_account_allows_only_its_listed_secrets() -> None:
    metadata = {"name": "strict", "annotations": {"kubernetes.io/enforce-mountable-secrets": "true"}}
    listed = [{"name": "listed"}]
    account = {"metadata": metadata, "secrets": listed, "imagePullSecrets": listed}
    async with Engine(profile="kubernetes", nodes=0) as cluster:
        await cluster.client.create(SERVICE_ACCOUNTS, "default", account)
        for spec in secret_uses("listed").values():
            allowed = pod(generateName="p-", spec=spec | {"serviceAccountName": "strict"})
            await cluster.client.create(PODS, "default", allowed)
        for use, spec in secret_uses("other").items():
            with pytest.raises(ApiError, match=f"forbidden: {use}.*service account strict does not reference"):
                await cluster.client.create(PODS, "default", pod("p", spec=spec | {"serviceAccountName": "strict"}))
