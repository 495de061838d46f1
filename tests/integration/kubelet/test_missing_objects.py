"""The Events of pods that lack a Secret which a program that is not run might create."""

import pytest

from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.sim.annotations import ASSUME_SECRETS
from kube32_sim.client import (
    CLUSTER_ROLE_BINDINGS,
    CLUSTER_ROLES,
    NAMESPACES,
    PODS,
    ROLE_BINDINGS,
    SECRETS,
    SERVICE_ACCOUNTS,
    Resource,
)
from tests.support.pod_cluster import PodCluster, container


@pytest.fixture(autouse=True)
async def empty_secret(pods: PodCluster) -> None:
    await pods.client.create(SECRETS, "default", {"metadata": {"name": "empty"}})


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
    await pods.create(container(env=[variable(secret, "a")]), wait=300)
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
    notices = await list_notices(pods)
    assert len(notices) == count
    assert all(f'"{secret}", which pod kube-public/operator' in text for text in notices)


@pytest.mark.parametrize(
    ("namespace", "is_cluster_wide", "restart_policy", "count"),
    [
        ("default", False, "OnFailure", 1),
        ("kube-public", True, "Never", 1),
        ("kube-public", False, "Never", 0),
        ("default", False, "Always", 0),
    ],
)
async def test_waiting_pod_names_a_hook_that_was_deleted_with_its_role(
    pods: PodCluster, namespace: str, is_cluster_wide: bool, restart_policy: str, count: int
) -> None:
    spec = {"serviceAccountName": "hook", "restartPolicy": restart_policy, "containers": [container(command=["setup"])]}
    objects: dict[tuple[Resource, str], JsonObject] = {
        (SERVICE_ACCOUNTS, namespace): {},
        (CLUSTER_ROLES, ""): {"rules": [{"apiGroups": [""], "resources": ["configmaps"], "verbs": ["create"]}]},
        (CLUSTER_ROLE_BINDINGS, "") if is_cluster_wide else (ROLE_BINDINGS, namespace): {
            "roleRef": {"kind": "ClusterRole", "name": "hook"},
            "subjects": [{"kind": "ServiceAccount", "name": "hook", "namespace": namespace}],
        },
        (PODS, namespace): {"spec": spec},
    }
    for (resource, scope), fields in objects.items():
        await pods.client.create(resource, scope, {"metadata": {"name": "hook"}, **fields})
    await pods.advance(5)
    for resource, scope in objects:
        await pods.client.delete(resource, scope, "hook")

    await pods.create(container(envFrom=[{"configMapRef": {"name": "absent"}}]))
    assert await pods.get_state() == "CreateContainerConfigError"
    assert sum(f'"absent", which pod {namespace}/hook' in text for text in await list_notices(pods)) == count
