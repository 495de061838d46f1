"""A preview never promises, without a warning, a change that then fails on the real control plane.

Each random cluster is a namespace with its own nodes, so that all share one control plane. Set
`KUBE32_SIM_PREVIEW_CHANGES` to the number of changes, and `KUBE32_SIM_PREVIEW_SEED` to vary them.
"""

import asyncio
import json
import os
import random
import subprocess
from collections import Counter
from contextlib import suppress
from dataclasses import replace
from pathlib import Path

import pytest

from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.client.kubeconfig import read_access
from kube32_sim.features.preview.output.warnings import format_warnings
from kube32_sim.features.preview.source.reading import read_cluster
from kube32_sim.features.preview.source.state import ClusterState
from tests.integration.features.preview.helpers import HOSTNAME, simulate, to_manifests
from tests.support.programs import DEFAULT_KUBECTL
from tests.support.real_control_plane import NEED_CONTROLLERS, RealControlPlane, running_control_plane
from tests.support.waiting import NEVER

pytestmark = pytest.mark.slow

CHANGES = int(os.environ.get("KUBE32_SIM_PREVIEW_CHANGES", "24"))
SEED = int(os.environ.get("KUBE32_SIM_PREVIEW_SEED", "1"))
ROUNDS = 4  # changes per cluster
POLL_SECONDS = 0.25
STABLE_POLLS = 12
PATIENT_POLLS = 60  # Real controllers back off after a quota error.
COLLECTIONS = ("/api/v1/pods", *(f"/apis/apps/v1/{plural}" for plural in ("deployments", "statefulsets", "daemonsets")))


class RandomCluster:
    """A namespace with its own nodes, quota and workloads."""

    def __init__(self, number: int) -> None:
        self.name = f"case{number}"
        self.rng = random.Random(f"{SEED}:{number}")
        self.kinds = self.rng.sample(("Deployment", "Deployment", "StatefulSet", "DaemonSet"), 2)

    def build_environment(self) -> list[JsonObject]:
        rng = self.rng
        objects = [{"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": self.name}}]
        for number in range(rng.randint(2, 4)):
            name = f"{self.name}-{number}"
            amounts = {"cpu": str(rng.choice((2, 4))), "memory": "8Gi", "pods": "20"}
            status = {"capacity": amounts, "allocatable": amounts, "conditions": [{"type": "Ready", "status": "True"}]}
            metadata = {"name": name, "labels": {HOSTNAME: name, "pool": self.name}}
            objects.append({"apiVersion": "v1", "kind": "Node", "metadata": metadata, "status": status})
        if rng.random() < 0.4:
            hard = rng.choice(({"pods": "6"}, {"requests.cpu": "5"}, {"count/replicasets.apps": "2"}))
            objects.append(self._build("v1", "ResourceQuota", "quota", {"hard": hard}))
        if rng.random() < 0.2:
            limits = [{"type": "Container", "min": {"cpu": "300m"}}]
            objects.append(self._build("v1", "LimitRange", "limits", {"limits": limits}))
        return objects

    def build_change(self) -> JsonObject:
        """Build a bare pod, a new workload, or a new version of an existing one."""
        rng = self.rng
        if rng.random() < 0.3:
            return self._build_bare_pod()
        index = rng.randrange(len(self.kinds))
        kind = self.kinds[index]
        labels = {"app": f"app{index}"}
        requests = {"cpu": rng.choice(("200m", "500m", "500m", "1", "1500m", "2500m"))}
        container = {"name": "main", "image": f"app:{rng.randrange(2)}", "resources": {"requests": requests}}
        pod = {"containers": [container], "nodeSelector": {"pool": self.name}}
        if rng.random() < 0.2:
            term = {"topologyKey": HOSTNAME, "labelSelector": {"matchLabels": labels}}
            pod["affinity"] = {"podAntiAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": [term]}}
        spec = {"selector": {"matchLabels": labels}, "template": {"metadata": {"labels": labels}, "spec": pod}}
        if kind != "DaemonSet":
            spec["replicas"] = rng.randint(1, 5)
        if kind == "Deployment":
            spec["strategy"] = rng.choice(({}, {"type": "Recreate"}, {"rollingUpdate": {"maxUnavailable": 1}}))
        if kind == "StatefulSet" and rng.random() < 0.2:  # It is immutable.
            spec["podManagementPolicy"] = "Parallel"
        return self._build("apps/v1", kind, labels["app"], spec)

    def _build_bare_pod(self) -> JsonObject:
        """Build a pod. If its name is taken, it is an update, which may change only the image."""
        rng = self.rng
        requests = {"cpu": rng.choice(("200m", "1", "1", "3500m"))}
        container = {"name": "main", "image": f"app:{rng.randrange(2)}", "resources": {"requests": requests}}
        spec = {"containers": [container], "nodeSelector": {"pool": self.name}}
        if rng.random() < 0.15:
            spec["serviceAccountName"] = "absent"
        return self._build("v1", "Pod", f"bare{rng.randrange(2)}", spec)

    def _build(self, api_version: str, kind: str, name: str, spec: JsonObject) -> JsonObject:
        return {
            "apiVersion": api_version,
            "kind": kind,
            "metadata": {"name": name, "namespace": self.name},
            "spec": spec,
        }

    def select(self, state: ClusterState) -> ClusterState:
        def is_own(obj: JsonObject) -> bool:
            return obj["metadata"].get("namespace", self.name) == self.name

        return replace(
            state,
            nodes=[node for node in state.nodes if node["metadata"]["labels"]["pool"] == self.name],
            pods=list(filter(is_own, state.pods)),
            objects={
                kind: [
                    obj
                    for obj in objects
                    if is_own(obj) and (kind != "Namespace" or obj["metadata"]["name"] == self.name)
                ]
                for kind, objects in state.objects.items()
            },
        )


def apply(plane: RealControlPlane, objects: list[JsonObject]) -> set[tuple[str, str]]:
    """Run `kubectl apply`, and return the namespace and name of each accepted object."""
    command = [DEFAULT_KUBECTL.path(), f"--kubeconfig={plane.kubeconfig}", f"--cache-dir={plane.directory / 'cache'}"]
    command += ["apply", "-f", "-"]
    text = json.dumps({"apiVersion": "v1", "kind": "List", "items": objects})
    subprocess.run(command, input=text, capture_output=True, text=True, check=False)
    accepted = set()
    for path in COLLECTIONS:
        for stored in plane.request("GET", path)["items"]:
            annotations = stored["metadata"].get("annotations", {})
            applied = json.loads(annotations.get("kubectl.kubernetes.io/last-applied-configuration", "{}"))
            key = (stored["metadata"]["namespace"], stored["metadata"]["name"])
            if any(
                (obj["metadata"].get("namespace"), obj["metadata"]["name"]) == key
                and obj["spec"] == applied.get("spec")
                for obj in objects
            ):
                accepted.add(key)
    return accepted


async def run_kubelets_until_stable(plane: RealControlPlane, polls: int) -> None:
    """Start bound pods and remove terminating ones, until no pod has changed for `polls` polls."""
    seen = None
    quiet = 0
    while quiet < polls:
        await asyncio.sleep(POLL_SECONDS)
        pods = plane.request("GET", "/api/v1/pods")["items"]
        current = [(pod["metadata"]["uid"], pod["spec"].get("nodeName"), pod["status"]["phase"]) for pod in pods]
        quiet = quiet + 1 if current == seen else 0
        seen = current
        for pod in pods:
            path = f"/api/v1/namespaces/{pod['metadata']['namespace']}/pods/{pod['metadata']['name']}"
            with suppress(AssertionError):  # A controller may have deleted the pod in the meantime.
                if "deletionTimestamp" in pod["metadata"]:
                    plane.request("DELETE", f"{path}?gracePeriodSeconds=0")
                elif pod["spec"].get("nodeName") and pod["status"]["phase"] == "Pending":
                    ready = {
                        "type": "Ready",
                        "status": "True",
                        "lastTransitionTime": pod["metadata"]["creationTimestamp"],
                    }
                    plane.request("PATCH", f"{path}/status", {"status": {"phase": "Running", "conditions": [ready]}})


def is_rolled_out(plane: RealControlPlane, obj: JsonObject) -> bool:
    metadata = obj["metadata"]
    if obj["kind"] == "Pod":
        pod = plane.request("GET", f"/api/v1/namespaces/{metadata['namespace']}/pods/{metadata['name']}")
        return pod["status"]["phase"] == "Running"
    path = f"/apis/apps/v1/namespaces/{metadata['namespace']}/{obj['kind'].lower()}s/{metadata['name']}"
    stored = plane.request("GET", path)
    status = stored["status"]
    if status.get("observedGeneration") != stored["metadata"]["generation"]:
        return False  # The counts describe the previous version.
    if obj["kind"] == "DaemonSet":
        return status["desiredNumberScheduled"] == status["numberReady"] == status.get("updatedNumberScheduled")
    counts = {status.get(field) for field in ("replicas", "readyReplicas", "updatedReplicas")}
    return counts == {obj["spec"]["replicas"]}


async def test_no_preview_is_too_optimistic(tmp_path: Path) -> None:
    clusters = [RandomCluster(number) for number in range(-(-CHANGES // ROUNDS))]
    outcomes: Counter[str] = Counter()
    wrong = []
    with (
        running_control_plane(tmp_path, enabled_admission=NEED_CONTROLLERS) as plane,
        plane.running_controller_manager(f"--node-monitor-grace-period={NEVER}s"),
        plane.running_scheduler(),
    ):
        for cluster in clusters:
            for obj in cluster.build_environment():
                plane.create(obj)
        await run_kubelets_until_stable(plane, STABLE_POLLS)
        for _ in range(ROUNDS):
            changes = [cluster.build_change() for cluster in clusters]
            state = await read_cluster(read_access([plane.kubeconfig]))
            predictions = [
                await simulate(cluster.select(state), to_manifests(change), "kubernetes")
                for cluster, change in zip(clusters, changes, strict=True)
            ]
            accepted = apply(plane, changes)
            promised = [not item.list_problems() and not item.rejections for item in predictions]
            for polls in (STABLE_POLLS, PATIENT_POLLS):
                await run_kubelets_until_stable(plane, polls)
                worked = [
                    (change["metadata"]["namespace"], change["metadata"]["name"]) in accepted
                    and is_rolled_out(plane, change)
                    for change in changes
                ]
                if all(works or not promise for works, promise in zip(worked, promised, strict=True)):
                    break
            for change, prediction, promise, works in zip(changes, predictions, promised, worked, strict=True):
                outcomes[f"predicted {promise}, worked {works}"] += 1
                outcomes["bare pods"] += change["kind"] == "Pod"
                if promise != works:
                    print(works, change, prediction.list_problems(), prediction.rejections, prediction.warnings)
                # Only a controller's backoff after a quota error is beyond what a preview can predict.
                if promise and not works and not any("quota" in text for text in format_warnings(prediction.warnings)):
                    wrong.append(change)
            print(dict(outcomes), flush=True)
    assert not wrong
    assert outcomes["predicted True, worked True"]
    assert outcomes["predicted False, worked False"]
