"""Build ordinary nodes and workloads, and request previews through the API."""

from collections.abc import Callable, Sequence
from typing import Any

from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.client import Resource
from kube32_sim.client.manifests import Manifest, parse_manifests
from kube32_sim.cluster.engine import Engine
from kube32_sim.cluster.preview import PreviewControlPlane
from kube32_sim.features.preview.cluster_copy.opening import open_copy
from kube32_sim.features.preview.questions.apply.application import ApplyOptions
from kube32_sim.features.preview.questions.prediction import predict
from kube32_sim.features.preview.results import CandidatePod, Prediction
from kube32_sim.features.preview.scheduling.profiles import create_dry_run
from kube32_sim.features.preview.source.state import ClusterState
from kube32_sim.kubelet.node.objects import build_node_labels, format_amounts
from kube32_sim.kubelet.node_types import get_builtin_node_types
from tests.support import objects
from tests.support.objects import with_kind

PREVIEWS = Resource("sim.kube32.io", "v1alpha1", "schedulingpreviews")
S3 = get_builtin_node_types()["esp32-s3"]
HOSTNAME = "kubernetes.io/hostname"
NOW = "2026-03-01T12:00:00Z"
READY = {"type": "Ready", "status": "True", "lastHeartbeatTime": NOW}
ADMISSION = "admissionregistration.k8s.io/v1"
POD_RULE = {"apiGroups": [""], "apiVersions": ["v1"], "operations": ["CREATE"], "resources": ["pods"]}
DRAIN = ("--drain", "a")
SURVIVE = ("--survive", "node")
WEB = {"topologyKey": HOSTNAME, "labelSelector": {"matchLabels": {"app": "web"}}}


def board(name: str, revision: int = 5, **free: str) -> JsonObject:
    """Build an ESP32-S3 node. Keyword arguments override its reported free resources."""
    return {
        "metadata": {"name": name, "labels": dict(build_node_labels(name, S3)), "resourceVersion": str(revision)},
        "spec": {},
        "status": {
            "capacity": format_amounts(S3.compute_capacity()),
            "allocatable": {
                **format_amounts(S3.compute_allocatable()),
                **{f"esp32.io/{k}" if k != "memory" else k: v for k, v in free.items()},
            },
            "conditions": [{"type": "Ready", "status": "True"}],
        },
    }


def machine(name, labels=None, amounts=None, **spec):
    """Build the manifest of a Node that was ready at `NOW`, and by default has four CPUs."""
    amounts = amounts or {"cpu": "4", "memory": "32Gi", "pods": "10"}
    metadata = {"labels": {HOSTNAME: name, **(labels or {})}}
    node = objects.node(name, metadata=metadata, capacity=amounts, allocatable=dict(amounts), conditions=[READY])
    return with_kind("Node", {**node, "spec": spec})


NODES = [machine("a"), machine("b")]


def unready_machine(name, status="Unknown", **spec):
    node = machine(name, **spec)
    node["status"]["conditions"] = [{"type": "Ready", "status": status}]
    return node


def named(api_version, kind, name, **fields):
    """Build a manifest of any kind, without a namespace."""
    return {"apiVersion": api_version, "kind": kind, "metadata": {"name": name}, **fields}


def quota(**hard):
    return objects.manifest("ResourceQuota", "q", spec={"hard": hard})


def web(replicas, **spec):
    return objects.deployment_manifest("web", replicas, template=objects.pod_template("web", **spec))


def budget(**spec):
    return named("policy/v1", "PodDisruptionBudget", "web", spec={"selector": {"matchLabels": {"app": "web"}}, **spec})


def autoscaler(minimum, maximum):
    target = {"apiVersion": "apps/v1", "kind": "Deployment", "name": "web"}
    spec = {"scaleTargetRef": target, "minReplicas": minimum, "maxReplicas": maximum}
    return named("autoscaling/v2", "HorizontalPodAutoscaler", "web", spec=spec)


def bin_packing_config():
    """Build a scheduler configuration that prefers the fullest node."""
    fit = {"name": "NodeResourcesFit", "args": {"scoringStrategy": {"type": "MostAllocated"}}}
    plugins = {"score": {"disabled": [{"name": "*"}], "enabled": [{"name": "NodeResourcesFit"}]}}
    profiles = [{"plugins": plugins, "pluginConfig": [fit]}]
    return {"apiVersion": "kubescheduler.config.k8s.io/v1", "kind": "KubeSchedulerConfiguration", "profiles": profiles}


def status_of(result):
    """Return the `status` in the JSON output of a command."""
    return result.json()["status"]


def actions_of(result):
    """Return the actions of the plan in the JSON output of `--nodes-needed`."""
    return [step["action"] for step in status_of(result)["nodesNeeded"]["steps"]]


def names_of(status):
    return [placement["pod"] for placement in status["placements"]]


def nodes_of(status):
    return [placement["node"] for placement in status["placements"]]


async def preview(cluster: Engine, **spec: Any) -> JsonObject:
    return (await cluster.client.create(PREVIEWS, "", {"spec": spec}))["status"]


async def simulate(
    state: ClusterState, manifests: Sequence[Manifest], profile: str = "kube32", *, details: bool = False
) -> Prediction:
    """Preview manifests by simulation, even if they are standalone pods."""
    async with open_copy(state, profile, PreviewControlPlane, manifests) as simulator:
        return await predict(simulator, manifests, ApplyOptions(details=details))


async def simulate_pods(state: ClusterState, *pods: JsonObject) -> list[tuple[str, str]]:
    """Return the node and the note of each pod under the kube32 profile."""
    prediction = await simulate(state, to_manifests(*(with_kind("Pod", pod) for pod in pods)))
    return [(placement.node, placement.note) for placement in prediction.placements]


def create_placer(profile: str, state: ClusterState, pods: Sequence[CandidatePod]) -> Callable[[CandidatePod], str]:
    """Return a function that places one more pod with the scheduler alone, and returns the node that runs it, or ""."""
    scheduler = create_dry_run(state, profile, pods)
    return lambda pod: getattr(scheduler.schedule(pod.obj), "node", "")


def to_manifests(*objects: JsonObject) -> list[Manifest]:
    return parse_manifests((obj, f"document {number}") for number, obj in enumerate(objects, 1))


def requesting(cpu: str, **fields: Any) -> list[JsonObject]:
    """Build the containers of a pod that requests CPU."""
    return [objects.container(resources={"requests": {"cpu": cpu}}, **fields)]
