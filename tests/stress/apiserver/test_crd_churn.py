"""Randomly churn CRDs, custom resources, admission policies, namespaces and roles.

No request may cause a server error, the store must stay consistent, deleted types must leave nothing behind, and the
same seed must produce the same events.
"""

import asyncio
from collections.abc import Awaitable, Callable
from random import Random

import pytest

from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.client import CLUSTER_ROLES, NAMESPACES, Resource
from kube32_sim.cluster.engine import Engine
from kube32_sim.storage.objects import Event
from tests.support.crds import (
    ANY_OBJECT_SCHEMA,
    CRDS,
    GROUP,
    crd_resource,
    custom_object,
    definition,
    object_schema,
    version,
)
from tests.support.rbac import rule
from tests.support.seeds import choose_size
from tests.support.stores import check_consistency

ADMISSION, RBAC = "admissionregistration.k8s.io", "rbac.authorization.k8s.io"
KINDS = {"widgets": "Widget", "gadgets": "Gadget", "things": "Thing"}
POLICIES = [Resource(ADMISSION, "v1", f"{kind}admissionpolicies") for kind in ("validating", "mutating")]
BINDINGS = [Resource(ADMISSION, "v1", f"{kind}admissionpolicybindings") for kind in ("validating", "mutating")]
SCHEMAS = [
    object_schema(spec=ANY_OBJECT_SCHEMA, status=ANY_OBJECT_SCHEMA),
    object_schema(spec=object_schema(a={"type": "integer", "default": 1}, replicas={"type": "integer"})),
    object_schema(
        spec={
            **object_schema(a={"type": "integer"}),
            "x-kubernetes-validations": [{"rule": "!has(self.a) || self.a < 5"}],
        }
    ),
    object_schema(spec=object_schema(a={"type": "string"})),
]
SCALE = {"scale": {"specReplicasPath": ".spec.replicas", "statusReplicasPath": ".status.replicas"}, "status": {}}
CONDITIONS = ["true", "object == null || object.metadata.name != 'o1'", "1 / 0 == 1"]
SPECS: list[JsonObject] = [{}, {"a": 3}, {"a": 7}, {"a": "x"}, {"replicas": 2}]


class RandomChurn:
    """A seeded sequence of random writes. `log` records every store event."""

    def __init__(self, cluster: Engine, seed: int) -> None:
        self.cluster, self.client, self.random = cluster, cluster.client, Random(seed)
        self.log: list[str] = []
        self.succeeded = 0
        cluster.store.subscribe(self._record)

    def _record(self, event: Event) -> None:
        self.log.append(f"{event.type} {event.stored.group_resource} {event.stored.key} {event.stored.raw.decode()}")

    async def run(self, steps: int) -> None:
        for _ in range(steps):
            await asyncio.gather(*(self._step() for _ in range(self.random.choice((1, 1, 4)))))
            if self.random.random() < 0.1:
                await self.cluster.advance("1s")
        await self.cluster.advance("2m")
        await self.cluster.settle()
        check_consistency(self.cluster.store)

    async def _step(self) -> None:
        weighted: list[tuple[Callable[[], Awaitable[object]], int]] = [
            (self._create_crd, 4),
            (self._patch_crd, 2),
            (self._delete_crd, 1),
            (self._create_object, 8),
            (self._patch_object, 6),
            (self._delete_object, 2),
            (self._churn_namespace, 2),
            (self._churn_policy, 3),
            (self._churn_role, 2),
        ]
        action = self.random.choices([item for item, _ in weighted], [weight for _, weight in weighted])[0]
        try:
            await action()
            self.succeeded += 1
        except ApiError as error:
            if error.code >= 500:
                raise

    def _versions(self) -> list[JsonObject]:
        random = self.random
        extra = {"subresources": SCALE} if random.random() < 0.5 else {}
        versions = [version("v1", schema=random.choice(SCHEMAS), **extra)]
        if random.random() < 0.5:
            versions.append(version("v2", schema=random.choice(SCHEMAS), stored=False))
            if random.random() < 0.3:
                versions[0]["storage"], versions[1]["storage"] = False, True
        return versions

    def _names(self) -> JsonObject:
        return self.random.choice([{}, {"shortNames": ["w"]}, {"singular": "thing"}])

    async def _create_crd(self) -> object:
        plural = self.random.choice(list(KINDS))
        scope = self.random.choice(["Namespaced", "Namespaced", "Cluster"])
        kind = self.random.choice([KINDS[plural], "Widget"])
        manifest = definition(plural, kind, *self._versions(), scope=scope, names=self._names())
        return await self.client.create(CRDS, "", manifest)

    async def _patch_crd(self) -> object:
        plural = self.random.choice(list(KINDS))
        spec = {"versions": self._versions(), "names": self._names()}
        return await self.client.patch(CRDS, "", f"{plural}.{GROUP}", {"spec": spec})

    async def _delete_crd(self) -> object:
        return await self.client.delete(CRDS, "", f"{self.random.choice(list(KINDS))}.{GROUP}")

    def _pick_target(self) -> tuple[str, Resource, str, str]:
        plural, name = self.random.choice(list(KINDS)), f"o{self.random.randrange(6)}"
        resource = crd_resource(plural, self.random.choice(["v1", "v1", "v2"]))
        return plural, resource, self.random.choice(["default", "default", "n", ""]), name

    async def _create_object(self) -> object:
        plural, resource, namespace, name = self._pick_target()
        held = {"finalizers": ["example.com/held"]} if self.random.random() < 0.2 else {}
        api_version = f"{GROUP}/{resource.version}"
        spec = self.random.choice(SPECS)
        manifest = custom_object(name, KINDS[plural], api_version=api_version, metadata=held, spec=spec)
        return await self.client.create(resource, namespace, manifest)

    async def _patch_object(self) -> object:
        _, resource, namespace, name = self._pick_target()
        changes: list[tuple[JsonObject, str]] = [
            ({"spec": {"a": self.random.randrange(7)}, "metadata": {"finalizers": None}}, ""),
            ({"spec": {"replicas": 3}}, "scale"),
            ({"status": {"replicas": 3}}, "status"),
        ]
        change, subresource = self.random.choice(changes)
        return await self.client.patch(resource, namespace, name, change, subresource=subresource)

    async def _delete_object(self) -> object:
        _, resource, namespace, name = self._pick_target()
        return await self.client.delete(resource, namespace, name)

    async def _churn_namespace(self) -> object:
        if self.random.random() < 0.3:
            return await self.client.delete(NAMESPACES, "", "n")
        return await self.client.create(NAMESPACES, "", {"metadata": {"name": "n"}})

    async def _churn_policy(self) -> object:
        mutating, name = self.random.randrange(2), f"p{self.random.randrange(3)}"
        roll = self.random.random()
        if roll < 0.4:
            return await self.client.delete(self.random.choice([POLICIES, BINDINGS])[mutating], "", name)
        if roll < 0.7:
            actions = {} if mutating else {"validationActions": ["Deny"]}
            binding = {"metadata": {"name": name}, "spec": {"policyName": name, **actions}}
            return await self.client.create(BINDINGS[mutating], "", binding)
        rules = [resource_rule(GROUP, ["CREATE", "UPDATE"] if mutating else ["CREATE", "UPDATE", "DELETE"])]
        spec: JsonObject = {"matchConstraints": {"resourceRules": rules}, "failurePolicy": "Ignore"}
        if mutating:
            labels = f"Object{{metadata: Object.metadata{{labels: {{'p': '{name}'}}}}}}"
            applied = {"patchType": "ApplyConfiguration", "applyConfiguration": {"expression": labels}}
            spec |= {"mutations": [applied], "reinvocationPolicy": "IfNeeded"}
        else:
            spec["validations"] = [{"expression": self.random.choice(CONDITIONS)}]
        return await self.client.create(POLICIES[mutating], "", {"metadata": {"name": name}, "spec": spec})

    async def _churn_role(self) -> object:
        name = f"r{self.random.randrange(4)}"
        if self.random.random() < 0.3:
            return await self.client.delete(CLUSTER_ROLES, "", name)
        manifest: JsonObject = {"metadata": {"name": name, "labels": {"agg": "x"}}}
        if self.random.random() < 0.5:
            manifest |= {"aggregationRule": {"clusterRoleSelectors": [{"matchLabels": {"agg": "x"}}]}}
        else:
            manifest |= {"rules": [rule("get,list", self.random.choice(list(KINDS)), GROUP)]}
        return await self.client.create(CLUSTER_ROLES, "", manifest)

    async def clean_up(self) -> None:
        """Delete all policy bindings and CRDs, removing finalizers from the custom resources."""
        store = self.cluster.store
        for resource in BINDINGS:
            for binding in list(store.list((resource.group, resource.plural))):
                await self.client.delete(resource, "", binding.name)
        for stored in list(store.list((CRDS.group, CRDS.plural))):
            spec = stored.get_object()["spec"]
            await self.client.delete(CRDS, "", stored.name)
            plural = spec["names"]["plural"]
            resource = crd_resource(plural, next(item["name"] for item in spec["versions"] if item["served"]))
            for held in list(store.list((GROUP, plural))) if (GROUP, plural) in store.list_group_resources() else []:
                await self.client.patch(
                    resource, held.namespace, held.name, {"metadata": {"finalizers": None}, "spec": None}
                )
        await self.cluster.advance("1m")
        await self.cluster.settle()
        check_consistency(store)


def resource_rule(group: str, operations: list[str]) -> JsonObject:
    return {"apiGroups": [group], "apiVersions": ["*"], "resources": ["*"], "operations": operations}


async def run_churn(seed: int, steps: int) -> RandomChurn:
    async with Engine(nodes=0, clock="virtual", seed=seed) as cluster:
        churn = RandomChurn(cluster, seed)
        await churn.run(steps)
        await churn.clean_up()
        remaining = [
            group_resource
            for group_resource in cluster.store.list_group_resources()
            if group_resource[0] == GROUP and cluster.store.count(group_resource)
        ]
        assert remaining == []
        assert cluster.store.count((CRDS.group, CRDS.plural)) == 0
        assert [resource_type for resource_type in cluster.registry.table if resource_type.group == GROUP] == []
        services = cluster.store.list(("apiregistration.k8s.io", "apiservices"))
        assert [item.key for item in services if item.key.endswith(f".{GROUP}")] == []
    return churn


async def test_crd_churn_is_deterministic_and_leaks_no_state() -> None:
    first, second = [await run_churn(1, 120) for _ in range(2)]
    assert first.succeeded > 40
    assert first.log == second.log


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(2, choose_size(10, long=42)))
async def test_long_crd_churn_leaks_no_state(seed: int) -> None:
    await run_churn(seed, 400)
