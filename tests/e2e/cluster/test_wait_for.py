"""Test that `wait_for` and the real kubectl reach the same verdicts."""

import asyncio
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any

import pytest

from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.cluster.engine import Engine
from kube32_sim.cluster.python_api.operations import ClusterOperations
from kube32_sim.features.pacing.concurrent_code import CALLER_TASKS
from tests.support.kubectl import Kubectl
from tests.support.objects import deployment_manifest, workload
from tests.support.waiting import NEVER, eventually

pytestmark = pytest.mark.parametrize("profile", ["kube32", pytest.param("kubernetes", marks=pytest.mark.slow)])

MET, WAITING, FAILED = "met", "waiting", "failed"
STALE = {"observedGeneration": 1}
AVAILABLE = {"type": "Available", "status": "True"}
LATE = {"type": "Progressing", "status": "False", "reason": "ProgressDeadlineExceeded"}
REPLICAS = {"replicas": 2, "updatedReplicas": 2, "readyReplicas": 2, "availableReplicas": 2}
FINISHED: dict[str, JsonObject] = {
    "Deployment": REPLICAS | {"conditions": [AVAILABLE]},
    "StatefulSet": REPLICAS | {"currentRevision": "a", "updateRevision": "a"},
    "DaemonSet": {"desiredNumberScheduled": 2, "updatedNumberScheduled": 2, "numberAvailable": 2},
}
HALF_UPDATED = {"updatedReplicas": 1, "updateRevision": "b"}

# A condition, how the status differs from that of a finished Deployment at generation 2, and the verdict.
WAIT_CASES = [
    ("condition=available", {}, MET),
    ("condition=Available=False", {}, WAITING),
    ("condition=Available", STALE, WAITING),
    ("condition=Available", {"observedGeneration": None}, MET),
    ("jsonpath={.status.replicas}=2", STALE, MET),
    ("jsonpath={.status.replicas}=3", {}, WAITING),
    ("jsonpath=status.replicas= 2", {}, MET),
    ('jsonpath=.status.conditions[?(@.type=="Available")].status=True', {}, MET),
    ("jsonpath={.metadata.labels.empty}", {}, MET),
    ("jsonpath={.metadata.labels.empty}=", {}, FAILED),
    ("jsonpath={.metadata.labels.missing}", {}, WAITING),
    ("jsonpath={.status.conditions}", {}, MET),
    ("jsonpath={.status.conditions}=x", {}, FAILED),
    ("jsonpath={.status.conditions[*].status}", {"conditions": [AVAILABLE, LATE]}, FAILED),
    ("Delete", {}, WAITING),
]
# A kind, its update strategy, how the status differs from that of a finished rollout, and the verdict.
ROLLOUT_CASES = [
    *((kind, {}, {}, MET) for kind in FINISHED),
    *((kind, {}, STALE, WAITING) for kind in FINISHED),
    ("Deployment", {}, dict.fromkeys(REPLICAS, 1), WAITING),
    ("Deployment", {}, {"replicas": 3}, WAITING),
    ("Deployment", {}, {"availableReplicas": 1}, WAITING),
    ("Deployment", {}, {"conditions": [LATE]}, FAILED),
    ("Deployment", {}, {"conditions": [LATE], **STALE}, WAITING),
    ("DaemonSet", {}, {"updatedNumberScheduled": 1}, WAITING),
    ("DaemonSet", {}, {"numberAvailable": 1}, WAITING),
    ("DaemonSet", {"type": "OnDelete"}, {}, FAILED),
    ("StatefulSet", {}, {"readyReplicas": 1, "availableReplicas": 1}, WAITING),
    ("StatefulSet", {}, HALF_UPDATED, WAITING),
    ("StatefulSet", {"rollingUpdate": {"partition": 1}}, HALF_UPDATED, MET),
    ("StatefulSet", {"type": "RollingUpdate"}, {"updatedReplicas": 0}, MET),
    ("StatefulSet", {"type": "RollingUpdate"}, HALF_UPDATED, WAITING),
]


@pytest.fixture
def kubectl(tmp_path: Path) -> Kubectl:
    return Kubectl(tmp_path / "kubeconfig", tmp_path)


@pytest.fixture
async def bare(profile: Any, kubectl: Kubectl) -> AsyncIterator[ClusterOperations]:
    """Start a cluster in which only the test changes objects."""
    async with Engine(profile=profile, controllers="none", nodes=0, kubeconfig=kubectl.kubeconfig) as cluster:
        yield ClusterOperations(cluster)


async def create(cluster: ClusterOperations, kind: str, status: JsonObject, name: str = "web", **spec: Any) -> None:
    obj = workload(name, **spec) if kind == "DaemonSet" else workload(name, replicas=2, **spec)
    obj["metadata"]["labels"] = {"tier": "front", "empty": ""}
    await cluster.create({"apiVersion": "apps/v1", "kind": kind, **obj})
    await cluster.patch(f"{kind}/{name}", {"spec": {"minReadySeconds": 1}})
    status = {"observedGeneration": 2} | FINISHED[kind] | status
    await cluster.patch(f"{kind}/{name}", {"status": status}, subresource="status")


async def ask_wait_for(
    cluster: ClusterOperations, reference: Any, condition: str, timeout: float = 0, labels: str = ""
) -> str:
    try:
        await cluster.wait_for(reference, condition, timeout=timeout, labels=labels)
    except (TimeoutError, ValueError) as error:
        return WAITING if "was not met within" in str(error) else FAILED
    return MET


async def ask_kubectl(kubectl: Kubectl, *arguments: str) -> str:
    result = await asyncio.to_thread(kubectl.run, *arguments)
    if result.returncode:
        return WAITING if "condition not met" in result.stderr else FAILED
    return WAITING if result.stdout.splitlines()[-1].lower().startswith("waiting") else MET


@pytest.mark.parametrize(("condition", "status", "verdict"), WAIT_CASES)
async def test_condition_has_the_verdict_of_kubectl_wait(
    bare: ClusterOperations, kubectl: Kubectl, condition: str, status: JsonObject, verdict: str
) -> None:
    await create(bare, "Deployment", status)
    assert await ask_kubectl(kubectl, "wait", "deploy/web", f"--for={condition}", "--timeout=0") == verdict
    assert await ask_wait_for(bare, "deploy/web", condition) == verdict


@pytest.mark.parametrize("case", ROLLOUT_CASES)
async def test_rollout_has_the_verdict_of_kubectl_rollout_status(
    bare: ClusterOperations, kubectl: Kubectl, case: tuple[str, JsonObject, JsonObject, str]
) -> None:
    kind, strategy, status, verdict = case
    await create(bare, kind, status, "web", **({"updateStrategy": strategy} if strategy else {}))
    assert await ask_kubectl(kubectl, "rollout", "status", f"{kind}/web", "--watch=false") == verdict
    assert await ask_wait_for(bare, f"{kind}/web", "rollout") == verdict


async def test_other_kinds_have_no_rollout(bare: ClusterOperations, kubectl: Kubectl) -> None:
    assert await ask_kubectl(kubectl, "rollout", "status", "namespace/default") == FAILED
    assert await ask_wait_for(bare, "namespace/default", "rollout") == FAILED


@pytest.mark.parametrize(("labels", "verdict"), [("tier=front", MET), ("tier", WAITING)])
async def test_all_selected_objects_must_meet_the_condition(
    bare: ClusterOperations, kubectl: Kubectl, labels: str, verdict: str
) -> None:
    await create(bare, "Deployment", {})
    await create(bare, "Deployment", STALE, "db")
    await bare.patch("deploy/db", {"metadata": {"labels": {"tier": "back"}}})
    assert (
        await ask_kubectl(kubectl, "wait", "deploy", "-l", labels, "--for=condition=Available", "--timeout=0")
        == verdict
    )
    assert await ask_wait_for(bare, "deploy", "condition=Available", labels=labels) == verdict


@pytest.mark.parametrize(("condition", "labels"), [("delete", ""), ("delete", "tier=front"), ("rollout", "")])
async def test_replaced_object_counts_as_deleted_but_a_relabeled_one_does_not(
    bare: ClusterOperations, kubectl: Kubectl, condition: str, labels: str
) -> None:
    await create(bare, "Deployment", STALE)
    original = await bare.get("deploy/web")
    reference = "deploy" if labels else "deploy/web"
    command = ("wait", "--for=delete") if condition == "delete" else ("rollout", "status")
    # As a handle would, tell the wait about this task. It would otherwise skip to its timeout before kubectl starts.
    CALLER_TASKS.set(frozenset({asyncio.current_task()}))
    waits = [
        asyncio.create_task(ask_wait_for(bare, reference, condition, NEVER, labels)),
        asyncio.create_task(ask_kubectl(kubectl, *command, reference, f"--selector={labels}")),
    ]
    await eventually(bare.engine.watchers, "kubectl is waiting")
    await bare.patch("deploy/web", {"metadata": {"labels": None}})
    done, _ = await asyncio.wait(waits, timeout=0.2)
    assert not done

    await bare.delete("deploy/web")
    await create(bare, "Deployment", {})
    assert await asyncio.gather(*waits) == [MET if condition == "delete" else FAILED] * 2
    assert await ask_wait_for(bare, original, "delete") == MET
    assert await ask_wait_for(bare, "deploy/web", "delete") == WAITING


async def test_waits_follow_the_controllers(profile: Any, kubectl: Kubectl) -> None:
    async with Engine(profile=profile, clock="virtual", kubeconfig=kubectl.kubeconfig) as running:
        cluster = ClusterOperations(running)
        await cluster.create(deployment_manifest("web", progressDeadlineSeconds=20))
        await cluster.wait_for("deployments", "rollout")
        await cluster.patch("deploy/web", {"spec": {"replicas": 10}})
        [web] = await cluster.wait_for("deploy/web", "condition=Available")
        assert web["status"]["readyReplicas"] >= 8

        await cluster.patch("deploy/web", {"spec": {"template": {"spec": {"nodeSelector": {"no": "node"}}}}})
        verdict = FAILED if profile == "kubernetes" else WAITING  # kube32 has no progress deadline.
        assert await ask_wait_for(cluster, "deploy/web", "rollout", 30) == verdict
        assert await ask_kubectl(kubectl, "rollout", "status", "deploy/web", "--watch=false") == verdict

        if profile == "kubernetes":  # kube32 has no StatefulSet controller.
            await cluster.create({"apiVersion": "apps/v1", "kind": "StatefulSet", **workload("db")})
            await cluster.wait_for("statefulset/db", "rollout")
            await cluster.delete("pod/db-0")
            assert await cluster.wait_for("pod/db-0", "delete") == []
