"""Create, change and delete many kinds of objects, leaving only Events and the staged firmware behind."""

from contextlib import AsyncExitStack
from typing import Any

import pytest

from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.client import (
    AUTOSCALERS,
    BUDGETS,
    CHECKPOINTS,
    CLAIMS,
    CONFIG_MAPS,
    CRON_JOBS,
    DAEMONSETS,
    DEPLOYMENTS,
    DEVICES,
    ENDPOINT_SLICES,
    ENDPOINTS,
    FIRMWARE_ROLLOUTS,
    INGRESSES,
    JOBS,
    NAMESPACES,
    NODES,
    PODS,
    QUOTAS,
    REPLICATION_CONTROLLERS,
    ROLE_BINDINGS,
    ROLES,
    SERVICES,
    STATEFUL_SETS,
    Resource,
)
from kube32_sim.cluster.engine import Engine
from kube32_sim.options import Capability
from tests.support import policies
from tests.support.apiserver import POLICIES, POLICY_BINDINGS
from tests.support.crds import CRDS, crd_resource, custom_object, definition, object_schema, version
from tests.support.firmware import stage_firmware
from tests.support.objects import claim_manifest, config_map, node, pod, service
from tests.support.scenario import FAULT, template, workload
from tests.support.wire import RawConnection, connected


class ChurnRound:
    """One round of churn with unique names. Requires a virtual clock and at least two nodes."""

    def __init__(self, cluster: Engine, number: int) -> None:
        self._cluster = cluster
        self._client = cluster.client
        self._number = number
        self._namespace = f"round-{number}"
        self._group = f"round-{number}.example.com"
        self._kind = f"Thing{number}"
        self._things = crd_resource(f"thing{number}s", group=self._group)

    async def run(self) -> None:
        first, second, *_ = (item["metadata"]["name"] for item in (await self._client.list(NODES)).items)
        async with AsyncExitStack() as watchers:
            await self._client.create(NAMESPACES, "", {"metadata": {"name": self._namespace}})
            await self._create_crd_and_policy()
            await self._watch(watchers)
            if Capability.KUBE32_GROUP in self._cluster.profile.traits.capabilities:
                await self._exercise_kube32_controllers(second)
            else:
                await self._exercise_upstream_controllers()
            await self._create_objects()
            await self._advance("40s")
            await self._change()
            await self._inject_faults(stopped=second, partitioned=first)
        await self._abandon_requests()
        await self._clean_up()

    async def _advance(self, duration: str) -> None:
        await self._cluster.advance(duration)

    async def _create(self, resource: Resource, obj: JsonObject, namespace: str | None = None) -> None:
        await self._client.create(resource, self._namespace if namespace is None else namespace, obj)

    async def _create_crd_and_policy(self) -> None:
        """Create a CRD with a validation rule, some custom resources, and an admission policy."""
        size = {"type": "integer", "maximum": 100 + self._number}
        rule = {"rule": f"self.size < {90 + self._number}"}
        spec = object_schema(size=size) | {"x-kubernetes-validations": [rule]}
        schema = object_schema(spec=spec, status=object_schema(seen={"type": "string"}))
        crd_version = version(schema=schema, subresources={"status": {}})
        crd = definition(self._things.plural, self._kind, crd_version, group=self._group)
        await self._create(CRDS, crd, "")
        for name in ("one", "two"):
            spec = {"size": len(name)}
            await self._create(self._things, custom_object(name, self._kind, f"{self._group}/v1", spec=spec))
        invalid = custom_object("wrong", self._kind, f"{self._group}/v1", spec={"size": 95 + self._number})
        with pytest.raises(ApiError):
            await self._create(self._things, invalid)
        rules = [{"operations": ["*"], "apiGroups": ["*"], "apiVersions": ["*"], "resources": ["configmaps"]}]
        policy = policies.policy(f"object.metadata.name != 'no-{self._number}'", name=self._namespace, rules=rules)
        await self._create(POLICIES, policy, "")
        await self._create(POLICY_BINDINGS, policies.binding(self._namespace, self._namespace), "")
        with pytest.raises(ApiError):
            await self._create(CONFIG_MAPS, config_map(f"no-{self._number}"))

    async def _create_objects(self) -> None:
        for app in ("web", "agent"):
            await self._create(SERVICES, service(app, {"app": app, "round": str(self._number)}, type="NodePort"))
        await self._create(DEPLOYMENTS, workload("web", self._template("web"), replicas=4))
        await self._create(DAEMONSETS, workload("agent", self._template("agent")))
        await self._create_jobs()
        budget = {"minAvailable": 1, "selector": {"matchLabels": {"app": "web"}}}
        await self._create(BUDGETS, {"metadata": {"name": "web"}, "spec": budget})
        await self._create(PODS, pod("nowhere", spec={"nodeSelector": {"no": str(self._number)}}))
        await self._create(QUOTAS, {"metadata": {"name": "many"}, "spec": {"hard": {"count/configmaps": "3"}}})
        await self._create(CONFIG_MAPS, config_map("kept", number=str(self._number)))
        rules = [{"apiGroups": [""], "resources": ["pods"], "verbs": ["get"]}]
        await self._create(ROLES, {"metadata": {"name": "reader"}, "rules": rules})
        subject = {"kind": "User", "name": self._namespace, "apiGroup": "rbac.authorization.k8s.io"}
        role = {"kind": "Role", "name": "reader", "apiGroup": "rbac.authorization.k8s.io"}
        await self._create(ROLE_BINDINGS, {"metadata": {"name": "reader"}, "subjects": [subject], "roleRef": role})
        claim_spec = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}}
        await self._create(CLAIMS, {"metadata": {"name": "disk"}, "spec": claim_spec})
        volume = {"name": "disk", "persistentVolumeClaim": {"claimName": "disk"}}
        await self._create(PODS, pod("user", spec={"volumes": [volume]}))
        await self._create(NODES, node(self._namespace), "")

    async def _exercise_kube32_controllers(self, board: str) -> None:
        """Run a discovered and a declared Device, save and move a pod, and update the firmware of all boards."""
        client, namespace = self._client, self._namespace
        await client.patch(NODES, "", board, {"metadata": {"labels": {"i2c.kube32.io/0x77": "bus-0"}}})
        await self._create(DEVICES, {"metadata": {"name": "temp"}, "spec": {"driver": "chip-temp", "nodeName": board}})
        await self._create(PODS, pod("reader", annotations={"kube32.io/event-topics": "device.temp"}))
        backend = {"service": {"name": "web", "port": {"number": 80}}}
        await self._create(INGRESSES, {"metadata": {"name": "web"}, "spec": {"defaultBackend": backend}})
        for action in ("Save", "Move"):
            await self._advance("10s")
            spec = {"podName": "reader", "action": action}
            await self._create(CHECKPOINTS, {"metadata": {"name": action.lower()}, "spec": spec})
        digest = await stage_firmware(self._cluster.url, namespace)
        await self._create(FIRMWARE_ROLLOUTS, {"metadata": {"name": namespace}, "spec": {"sha256": digest}}, "")
        await self._advance("4m")
        assert await self._list_phases(DEVICES) == ["Idle", "Running"]
        assert await self._list_phases(CHECKPOINTS) == ["Completed", "Saved"]
        assert await self._list_phases(FIRMWARE_ROLLOUTS) == ["Complete"]
        await client.delete(FIRMWARE_ROLLOUTS, "", namespace)
        await client.patch(NODES, "", board, {"metadata": {"labels": {"i2c.kube32.io/0x77": None}}})
        for device in (await client.list(DEVICES, "default")).items:
            await client.delete(DEVICES, "default", device["metadata"]["name"])

    async def _exercise_upstream_controllers(self) -> None:
        """Create the objects that only upstream's controllers reconcile, and roll out a StatefulSet with volumes."""
        claim = claim_manifest("data")
        term = {"topologyKey": "kubernetes.io/hostname", "labelSelector": {"matchLabels": {"app": self._namespace}}}
        affinity = {"podAntiAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": [term]}}
        database = workload("db", self._template(self._namespace, affinity=affinity), volumeClaimTemplates=[claim])
        await self._create(STATEFUL_SETS, database)
        target = {"apiVersion": "apps/v1", "kind": "StatefulSet", "name": "db"}
        scratch = {"name": "scratch", "ephemeral": {"volumeClaimTemplate": {"spec": claim["spec"]}}}
        run = {"spec": {"template": self._template("cron", restartPolicy="Never")}}
        for resource, spec in (
            (AUTOSCALERS, {"scaleTargetRef": target, "minReplicas": 2, "maxReplicas": 3}),
            (REPLICATION_CONTROLLERS, {"template": self._template("legacy", volumes=[scratch])}),
            (CRON_JOBS, {"schedule": "*/2 * * * *", "successfulJobsHistoryLimit": 1, "jobTemplate": run}),
        ):
            await self._create(resource, {"metadata": {"name": "extra"}, "spec": spec})
        await self._create(SERVICES, service("db", {"app": self._namespace}, type="LoadBalancer"))
        await self._advance("1m")
        update = {"spec": {"template": self._template(self._namespace, "j")}}
        await self._client.patch(STATEFUL_SETS, self._namespace, "db", update)
        await self._advance("2m")
        assert await self._list_phases(CLAIMS) == ["Bound"] * 3
        assert (await self._client.get(STATEFUL_SETS, self._namespace, "db"))["status"]["updatedReplicas"] == 2
        assert (await self._client.get(CRON_JOBS, self._namespace, "extra"))["status"]["lastSuccessfulTime"]

    async def _list_phases(self, resource: Resource) -> list[str]:
        return [item["status"]["phase"] for item in (await self._client.list(resource)).items]

    def _template(self, app: str, image: str = "i", **fields: Any) -> JsonObject:
        pod_template = template(app, image, **fields)
        pod_template["metadata"]["labels"]["round"] = str(self._number)
        return pod_template

    async def _create_jobs(self) -> None:
        quick = {"sim.kube32.io/run-seconds": "3"}
        for name, behavior, spec in (
            ("done", quick, {"completions": 3, "parallelism": 2, "ttlSecondsAfterFinished": 120}),
            ("deleted", quick, {}),
            ("failing", quick | {"sim.kube32.io/exit-code": "1"}, {"backoffLimit": 20, "activeDeadlineSeconds": 86400}),
        ):
            pod_template = self._template("batch", annotations=behavior, restartPolicy="Never")
            await self._create(JOBS, {"metadata": {"name": name}, "spec": {**spec, "template": pod_template}})

    async def _watch(self, watchers: AsyncExitStack) -> None:
        """Open watches in process and over HTTP, with and without timeouts."""
        prefix = f"namespaces/{self._namespace}"
        for path in (
            f"/api/v1/{prefix}/pods?watch=1&timeoutSeconds=86400&labelSelector=round={self._number}",
            "/api/v1/events?watch=1&allowWatchBookmarks=1",
            f"/apis/discovery.k8s.io/v1/{prefix}/endpointslices?watch=1",
            f"/apis/{self._group}/v1/{self._things.plural}?watch=1",
            f"/api/v1/nodes?watch=1&fieldSelector=metadata.name={self._namespace}",
        ):
            wire = await watchers.enter_async_context(connected(self._cluster.port))
            await self._open_watch(wire, path)
        for resource in (PODS, self._things):
            await watchers.enter_async_context(self._client.watch(resource, self._namespace))

    @staticmethod
    async def _open_watch(wire: RawConnection, path: str) -> None:
        await wire.send_request("GET", path)
        assert (await wire.read_head()).status == 200

    async def _abandon_requests(self) -> None:
        for path in ("/api/v1/pods?watch=1", f"/api/v1/namespaces/{self._namespace}/pods/user/log?follow=1"):
            async with connected(self._cluster.port) as wire:
                await wire.send_request("GET", path)
                await wire.read_head()
                wire.abort()
        async with connected(self._cluster.port) as wire:
            listed = await wire("GET", "/api/v1/pods?limit=1")
            assert listed.json()["metadata"].get("continue")
            assert (await wire("GET", f"/apis/{self._group}/v1")).status == 200
            assert (await wire("GET", f"/openapi/v3/apis/{self._group}/v1")).status == 200

    async def _change(self) -> None:
        """Roll out, scale, patch and delete objects."""
        await self._client.delete(JOBS, self._namespace, "deleted", options={"propagationPolicy": "Foreground"})
        for image in ("j", "k"):
            await self._client.patch(
                DEPLOYMENTS, self._namespace, "web", {"spec": {"template": self._template("web", image)}}
            )
            await self._advance("20s")
        await self._client.patch(DEPLOYMENTS, self._namespace, "web", {"spec": {"replicas": 2}}, subresource="scale")
        for resource in (ENDPOINTS, ENDPOINT_SLICES):
            await self._client.list(resource)
        await self._client.patch(self._things, self._namespace, "one", {"spec": {"size": 5}})
        await self._client.delete(self._things, self._namespace, "two")
        await self._advance("60s")

    async def _inject_faults(self, stopped: str, partitioned: str) -> None:
        """Stop one node until its pods are evicted, partition another briefly, and delete a third."""
        for name, fault, duration in ((stopped, "stopped", "400s"), (partitioned, "partitioned", "30s")):
            await self._client.patch(NODES, "", name, {"metadata": {"annotations": {FAULT: fault}}})
            await self._advance(duration)
            await self._client.patch(NODES, "", name, {"metadata": {"annotations": {FAULT: None}}})
        await self._client.delete(NODES, "", self._namespace)
        await self._advance("90s")

    async def _clean_up(self) -> None:
        await self._client.delete(CRDS, "", f"{self._things.plural}.{self._group}")
        await self._client.delete(POLICY_BINDINGS, "", self._namespace)
        await self._client.delete(POLICIES, "", self._namespace)
        await self._client.delete(NAMESPACES, "", self._namespace)
        await self._advance("2m")
        names = [item["metadata"]["name"] for item in (await self._client.list(NAMESPACES)).items]
        assert self._namespace not in names
