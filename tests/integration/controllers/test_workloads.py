"""The workload controllers on a control plane with a virtual clock and a minimal fake kubelet."""

from contextlib import asynccontextmanager
from copy import deepcopy

import pytest
from kube32_controllers.common.garbage_collector import GarbageCollector
from kube32_controllers.common.namespace import NamespaceController
from kube32_controllers.common.serviceaccount import SERVICE_ACCOUNTS, ServiceAccountController
from kube32_controllers.upstream.daemonset.controller import SelfBindingDaemonSetController
from kube32_controllers.upstream.deployment.controller import DeploymentController
from kube32_controllers.upstream.job import UpstreamJobController
from kube32_controllers.upstream.replicaset import ReplicaSetController
from kube32_controllers.upstream.ttl_after_finished import TTLAfterFinishedController

from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.apis.builtin import build_builtin_table
from kube32_sim.client import (
    DAEMONSETS,
    DEPLOYMENTS,
    EVENTS,
    JOBS,
    NAMESPACES,
    NODES,
    PODS,
    QUOTAS,
    REPLICA_SETS,
)
from kube32_sim.client.runtime.runner import ControllerRunner
from tests.support.control_plane import control_plane
from tests.support.objects import deployment, job


class WorkloadHarness:
    def __init__(self, plane):
        self.plane = plane
        self.client = plane.client
        self.phases = {}  # pod name prefix -> final phase

    async def add_node(self, name, **labels):
        resources = {"memory": "1Gi", "esp32.io/gpio": "30", "pods": "100"}
        await self.client.create(
            NODES,
            "",
            {
                "metadata": {"name": name, "labels": {"kubernetes.io/hostname": name, **labels}},
                "status": {
                    "capacity": resources,
                    "allocatable": resources,
                    "conditions": [{"type": "Ready", "status": "True", "reason": "KubeletReady"}],
                },
            },
        )

    async def sync_pods(self):
        """Run one kubelet sync: start bound pods, finish running ones and remove terminating ones."""
        for pod in (await self.client.list(PODS)).items:
            metadata, phase = pod["metadata"], pod["status"].get("phase")
            if "deletionTimestamp" in metadata:
                if metadata.get("deletionGracePeriodSeconds") != 0:
                    options = {"gracePeriodSeconds": 0}
                    await self.client.delete(PODS, metadata["namespace"], metadata["name"], options=options)
            elif pod["spec"].get("nodeName") and phase == "Pending":
                await self.set_phase(pod, "Running")
            elif phase == "Running":
                end = next((end for start, end in self.phases.items() if metadata["name"].startswith(start)), None)
                if end is not None:
                    await self.set_phase(pod, end)

    async def set_phase(self, pod, phase):
        moment = self.plane.clock.now_rfc3339()
        ready = {"type": "Ready", "status": "True" if phase == "Running" else "False", "lastTransitionTime": moment}
        patch = {"status": {"phase": phase, "conditions": [ready]}}
        metadata = pod["metadata"]
        await self.client.patch(PODS, metadata["namespace"], metadata["name"], patch, subresource="status")

    async def run_for(self, seconds):
        for _ in range(seconds):
            await self.plane.clock.settle()
            await self.sync_pods()
            await self.plane.clock.advance(1)

    async def pods(self, namespace="default"):
        return (await self.client.list(PODS, namespace)).items

    async def reasons(self, kind):
        events = (await self.client.list(EVENTS)).items
        return [(event["reason"], event["message"]) for event in events if event["involvedObject"]["kind"] == kind]


@asynccontextmanager
async def workload_harness(*nodes):
    async with control_plane() as plane:
        for controller in (DeploymentController(), ReplicaSetController(), TTLAfterFinishedController()):
            plane.run(controller, None)
        for controller in (SelfBindingDaemonSetController(), UpstreamJobController()):
            plane.run(controller, 1.0)
        plane.run(ServiceAccountController(), None)
        garbage = GarbageCollector(plane.store, build_builtin_table())
        namespaces = NamespaceController(plane.store, build_builtin_table())
        for controller in (garbage, namespaces):
            runner = ControllerRunner(controller, controller.source, plane.client, plane.recorder, plane.clock, None)
            runner.start()
            plane._running.append(runner)
        env = WorkloadHarness(plane)
        for name in nodes:
            await env.add_node(name)
        yield env


def template(image="app:1", **spec):
    return {"metadata": {"labels": {"app": "web"}}, "spec": {"containers": [{"name": "app", "image": image}], **spec}}


async def is_deleted(client, resource, name, namespace="default"):
    with pytest.raises(ApiError) as caught:
        await client.get(resource, namespace, name)
    return caught.value.code == 404


async def status_of(client, resource, name):
    return (await client.get(resource, "default", name))["status"]


def conditions(status):
    return {item["type"]: item["status"] for item in status.get("conditions", [])}


async def test_deleted_pod_is_replaced():
    async with workload_harness("a") as env:
        await env.client.create(DEPLOYMENTS, "default", deployment("web", 1, template=template("app:1")))
        await env.run_for(2)
        (first,) = await env.pods()
        await env.client.delete(PODS, "default", first["metadata"]["name"])
        await env.run_for(3)
        (second,) = await env.pods()
        assert second["metadata"]["uid"] != first["metadata"]["uid"]


async def test_orphan_deletion_keeps_pods_and_foreground_deletion_waits():
    async with workload_harness("a") as env:
        await env.client.create(DEPLOYMENTS, "default", deployment("web", 2, template=template("app:1")))
        await env.run_for(2)
        await env.client.delete(DEPLOYMENTS, "default", "web", options={"propagationPolicy": "Orphan"})
        await env.run_for(2)
        assert await is_deleted(env.client, DEPLOYMENTS, "web")
        pods = await env.pods()
        assert len(pods) == 2
        (orphan,) = (await env.client.list(REPLICA_SETS)).items
        assert "ownerReferences" not in orphan["metadata"]

        await env.client.create(DEPLOYMENTS, "default", deployment("other"))
        await env.run_for(2)
        await env.client.delete(DEPLOYMENTS, "default", "other", options={"propagationPolicy": "Foreground"})
        await env.plane.clock.settle()
        assert (await env.client.get(DEPLOYMENTS, "default", "other"))["metadata"]["deletionTimestamp"]
        await env.run_for(2)
        assert await is_deleted(env.client, DEPLOYMENTS, "other")
        assert len(await env.pods()) == 2


async def test_daemonset_tracks_matching_nodes():
    async with workload_harness("a", "b") as env:
        spec = {"selector": {"matchLabels": {"app": "web"}}, "template": template(nodeSelector={"role": "sensor"})}
        await env.client.patch(NODES, "", "a", {"metadata": {"labels": {"role": "sensor"}}})
        await env.client.create(DAEMONSETS, "default", {"metadata": {"name": "sense"}, "spec": spec})
        await env.run_for(3)
        assert [pod["spec"]["nodeName"] for pod in await env.pods()] == ["a"]
        await env.client.patch(NODES, "", "b", {"metadata": {"labels": {"role": "sensor"}}})
        await env.run_for(3)
        assert sorted(pod["spec"]["nodeName"] for pod in await env.pods()) == ["a", "b"]
        status = await status_of(env.client, DAEMONSETS, "sense")
        assert (status["desiredNumberScheduled"], status["numberAvailable"]) == (2, 2)
        await env.client.patch(NODES, "", "a", {"metadata": {"labels": {"role": None}}})
        await env.run_for(2)
        assert [pod["spec"]["nodeName"] for pod in await env.pods()] == ["b"]
        await env.client.delete(NODES, "", "b")
        await env.run_for(2)
        assert (await status_of(env.client, DAEMONSETS, "sense"))["desiredNumberScheduled"] == 0
        assert len(await env.pods()) == 1, "bound pods are left to the pod garbage collector"


async def test_daemonset_update_replaces_one_pod_at_a_time():
    async with workload_harness("a", "b", "c") as env:
        spec = {"selector": {"matchLabels": {"app": "web"}}, "template": template()}
        await env.client.create(DAEMONSETS, "default", {"metadata": {"name": "sense"}, "spec": spec})
        await env.run_for(2)
        await env.client.patch(DAEMONSETS, "default", "sense", {"spec": {"template": template("app:2")}})
        for _ in range(12):
            await env.run_for(1)
            assert sum(pod["status"]["phase"] == "Running" for pod in await env.pods()) >= 2
        assert {pod["spec"]["containers"][0]["image"] for pod in await env.pods()} == {"app:2"}
        status = await status_of(env.client, DAEMONSETS, "sense")
        assert status["updatedNumberScheduled"] == status["numberAvailable"] == 3


async def test_job_completes_and_counts_each_pod_once():
    async with workload_harness("a") as env:
        env.phases["sum-"] = "Succeeded"
        await env.client.create(
            JOBS, "default", job("sum", template(restartPolicy="Never"), completions=5, parallelism=2)
        )
        peak = 0
        for _ in range(12):
            await env.run_for(1)
            peak = max(peak, sum(pod["status"]["phase"] in ("Pending", "Running") for pod in await env.pods()))
        status = await status_of(env.client, JOBS, "sum")
        assert peak == 2
        assert status["succeeded"] == len(await env.pods()) == 5
        assert conditions(status) == {"SuccessCriteriaMet": "True", "Complete": "True"}
        assert all("finalizers" not in pod["metadata"] for pod in await env.pods())
        assert ("Completed", "Job completed") in await env.reasons("Job")
        names = [pod["metadata"]["name"] for pod in await env.pods()]
        created = [message for reason, message in await env.reasons("Job") if reason == "SuccessfulCreate"]
        assert sorted(created) == sorted(f"Created pod: {name}" for name in names)
        await env.client.delete(JOBS, "default", "sum")
        await env.run_for(2)
        assert await env.pods() == []


async def test_job_fails_at_backoff_limit():
    async with workload_harness("a") as env:
        env.phases["sum-"] = "Failed"
        await env.client.create(JOBS, "default", job("sum", template(restartPolicy="Never"), backoffLimit=2))
        await env.run_for(40)
        status = await status_of(env.client, JOBS, "sum")
        assert status["failed"] == 3
        assert conditions(status) == {"FailureTarget": "True", "Failed": "True"}
        assert [pod["status"]["phase"] for pod in await env.pods()] == ["Failed"] * 3
        message = "Job has reached the specified backoff limit"
        assert ("BackoffLimitExceeded", message) in await env.reasons("Job")


async def test_deleting_running_job_deletes_its_pods():
    async with workload_harness("a") as env:
        await env.client.create(
            JOBS, "default", job("sum", template(restartPolicy="Never"), parallelism=3, completions=3)
        )
        await env.run_for(2)
        assert len(await env.pods()) == 3
        await env.client.delete(JOBS, "default", "sum", options={"propagationPolicy": "Background"})
        await env.run_for(3)
        assert await env.pods() == []


async def test_finished_job_is_deleted_after_ttl():
    async with workload_harness("a") as env:
        env.phases["sum-"] = "Succeeded"
        await env.client.create(
            JOBS, "default", job("sum", template(restartPolicy="Never"), ttlSecondsAfterFinished=20)
        )
        await env.run_for(10)
        assert conditions(await status_of(env.client, JOBS, "sum"))["Complete"] == "True"
        await env.run_for(25)
        assert await is_deleted(env.client, JOBS, "sum")
        assert await env.pods() == []


async def test_deleting_namespace_deletes_its_contents():
    async with workload_harness("a") as env:
        await env.client.create(NAMESPACES, "", {"metadata": {"name": "play"}})
        await env.plane.clock.settle()
        assert (await env.client.get(SERVICE_ACCOUNTS, "play", "default"))["metadata"]["name"] == "default"
        await env.client.delete(SERVICE_ACCOUNTS, "play", "default")
        await env.plane.clock.settle()
        await env.client.get(SERVICE_ACCOUNTS, "play", "default")
        await env.client.create(DEPLOYMENTS, "play", deployment("web", 2, template=template("app:1")))
        await env.client.create(JOBS, "play", job("sum", template(restartPolicy="Never")))
        await env.run_for(2)
        assert len(await env.pods("play")) == 3
        await env.client.delete(NAMESPACES, "", "play")
        await env.run_for(4)
        assert await is_deleted(env.client, NAMESPACES, "play", "")
        assert await env.pods("play") == []


async def test_empty_namespace_is_deleted_immediately():
    async with workload_harness() as env:
        await env.client.create(NAMESPACES, "", {"metadata": {"name": "play"}})
        await env.plane.clock.settle()
        await env.client.delete(NAMESPACES, "", "play")
        await env.plane.clock.settle()
        assert await is_deleted(env.client, NAMESPACES, "play", "")


async def test_finalizing_a_namespace_does_not_modify_the_callers_object():
    async with workload_harness() as env:
        namespace = await env.client.create(NAMESPACES, "", {"metadata": {"name": "play"}})
        namespace["spec"]["finalizers"] = []
        original = deepcopy(namespace)
        await env.client.update(NAMESPACES, "", namespace, subresource="finalize")
        assert namespace == original


async def limit_pods(env, number):
    quota = {"metadata": {"name": "few"}, "spec": {"hard": {"pods": str(number)}}}
    await env.client.create(QUOTAS, "default", quota)


async def test_daemonset_and_job_status_is_updated_when_pods_are_rejected():
    async with workload_harness("a", "b") as env:
        await limit_pods(env, 1)
        daemons = {"metadata": {"name": "web"}, "spec": {"selector": {"matchLabels": {"app": "web"}}}}
        await env.client.create(DAEMONSETS, "default", daemons | {"spec": daemons["spec"] | {"template": template()}})
        await env.run_for(2)
        status = await status_of(env.client, DAEMONSETS, "web")
        assert (status["observedGeneration"], status["desiredNumberScheduled"]) == (1, 2)
        assert (status["currentNumberScheduled"], status["numberUnavailable"]) == (1, 1)
        job = {"metadata": {"name": "sum"}, "spec": {"template": template(restartPolicy="Never")}}
        await env.client.create(JOBS, "default", job | {"spec": job["spec"] | {"activeDeadlineSeconds": 100}})
        await env.run_for(2)
        status = await status_of(env.client, JOBS, "sum")
        assert (status["ready"], "startTime" in status, "active" in status) == (0, True, False)
        await env.run_for(101)
        assert conditions(await status_of(env.client, JOBS, "sum"))["Failed"] == "True", "the deadline applies"
