"""The Events of pods that lack a Secret which a program that is not run might create."""

from collections.abc import AsyncIterator

import pytest

from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.sim.annotations import ASSUME_SECRETS
from kube32_sim.client import CLUSTER_ROLE_BINDINGS, CLUSTER_ROLES, NAMESPACES, PODS, SECRETS, SERVICE_ACCOUNTS
from tests.support.pod_cluster import PodCluster, container, running_pod_cluster


@pytest.fixture
async def pods() -> AsyncIterator[PodCluster]:
    async with running_pod_cluster() as cluster:
        await cluster.client.create(SECRETS, "default", {"metadata": {"name": "empty"}})
        yield cluster


def variable(secret: str, key: str, **fields: bool) -> JsonObject:
    return {"name": key, "valueFrom": {"secretKeyRef": {"name": secret, "key": key, **fields}}}


async def list_notices(pods: PodCluster) -> list[str]:
    events = await pods.count_events()
    return [text for text, count in events.items() if text.startswith("NotSimulated") for _ in range(count)]


async def test_each_assumed_secret_or_key_is_named_once(pods: PodCluster) -> None:
    await pods.client.patch(NAMESPACES, "", "default", {"metadata": {"annotations": {ASSUME_SECRETS: "true"}}})
    env = [variable("absent", "a"), variable("absent", "b"), variable("empty", "c"), variable("x", "d", optional=True)]
    volume = {"name": "v", "secret": {"secretName": "empty", "items": [{"key": "e", "path": "e"}]}}
    await pods.create(container(env=env, volumeMounts=[{"name": "v", "mountPath": "/v"}]), volumes=[volume])
    assert await pods.get_state() == "Running"
    expected = ('key "e" of the Secret "empty"', 'Secret "absent"', 'key "c" of the Secret "empty"')
    for missing, notice in zip(expected, await list_notices(pods), strict=True):
        assert f"the missing {missing}" in notice


@pytest.mark.parametrize(
    ("verb", "secret", "command", "count"),
    [
        ("create", "absent", ["operator"], 1),
        ("patch", "empty", ["operator"], 1),
        ("patch", "absent", ["operator"], 0),
        ("create", "absent", ["sleep", "infinity"], 0),
    ],
)
async def test_waiting_pod_names_a_skipped_program_that_has_permission(
    pods: PodCluster, verb: str, secret: str, command: list[str], count: int
) -> None:
    await pods.create(container(env=[variable(secret, "a")]))
    await pods.advance(300)
    objects = {
        (SERVICE_ACCOUNTS, "kube-public"): {},
        (CLUSTER_ROLES, ""): {"rules": [{"apiGroups": [""], "resources": ["secrets"], "verbs": [verb]}]},
        (CLUSTER_ROLE_BINDINGS, ""): {
            "roleRef": {"kind": "ClusterRole", "name": "operator"},
            "subjects": [{"kind": "ServiceAccount", "name": "operator", "namespace": "kube-public"}],
        },
        (PODS, "kube-public"): {"spec": {"serviceAccountName": "operator", "containers": [container(command=command)]}},
    }
    for (resource, namespace), fields in objects.items():
        await pods.client.create(resource, namespace, {"metadata": {"name": "operator"}, **fields})
    await pods.advance(60)
    assert await pods.get_state() == "CreateContainerConfigError"
    assert [f'"{secret}", which pod kube-public/operator' in text for text in await list_notices(pods)] == [
        True
    ] * count
