"""Read Nodes and Pods into the scheduler cache."""

from dataclasses import replace
from functools import partial

from kube32_sim.apimachinery.meta import get_annotations
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.core.node_state import MEMORY_RESOURCES
from kube32_sim.apis.core.pod.state import list_container_statuses
from kube32_sim.apis.kube32.demand import list_granted_requests, read_demand
from kube32_sim.apis.kube32.memory import Overhead
from kube32_sim.kestrel.models import Node, PodSpec
from kube32_sim.kestrel.policies import KESTREL
from kube32_sim.options import Firmware
from kube32_sim.scheduler.cache import PodInfo, PodRequirements, ResourceModel
from kube32_sim.scheduler.kestrel.translation.affinity import (
    build_pod_labels,
)
from kube32_sim.scheduler.kestrel.translation.held_resources import FILTERED_RESOURCES, FITTED_RESOURCES
from kube32_sim.scheduler.kestrel.translation.objects import (
    get_binding_sort_key,
    translate_node,
    translate_pod,
)
from kube32_sim.scheduler.kestrel.translation.resources import (
    RESOURCES,
)
from kube32_sim.scheduler.kube32.model import with_hardware


def _read_node(obj: JsonObject) -> Node:
    node, problems = translate_node(obj)
    if problems:
        node.unschedulable_reason = f"node(s) had a field that Kestrel cannot parse ({problems[0].field})"
    return node


def _read_pod(
    pod: JsonObject, previous: PodInfo | None, overhead: Overhead = 0, *, reads_peripherals: bool = False
) -> PodRequirements:
    if previous is not None and _can_reuse_requirements(previous, pod):
        old = previous.requirements
        labels = build_pod_labels(pod)
        return old if old.spec.labels == labels else replace(old, spec=replace(old.spec, labels=labels))
    requirements = translate_pod(pod, overhead)
    return replace(requirements, spec=with_peripherals(requirements.spec, pod)) if reads_peripherals else requirements


def with_peripherals(spec: PodSpec, pod: JsonObject) -> PodSpec:
    """Return a pod's spec with the pins and buses that a board would have to grant it."""
    demand = read_demand(list_granted_requests(pod["spec"]), get_annotations(pod))
    return replace(spec, peripherals=demand) if demand else spec


def _can_reuse_requirements(previous: PodInfo, pod: JsonObject) -> bool:
    """Return whether the requirements computed for an earlier revision of a pod are still valid.

    They are not if the pod's usage was unknown, the pod has left its node, or its status affects its requests, as
    during a resize.
    """
    status = pod.get("status") or {}
    return not (
        previous.requirements.uncountable_field
        or previous.node not in ("", pod["spec"].get("nodeName"))
        or status.get("nodeAllocatableResourceClaimStatuses")
        or any(entry.get("resources") or entry.get("allocatedResources") for entry in list_container_statuses(status))
    )


MODEL = ResourceModel(
    replace(KESTREL, fitted=FITTED_RESOURCES, scored=RESOURCES),
    FILTERED_RESOURCES,
    _read_node,
    _read_pod,
    capacity_is_allocatable=True,
    remembers_reported_pods=True,
    requeues_victims=True,
    counts_charges=True,
    load_order=get_binding_sort_key,
)


def build_model(firmware: Firmware, overhead: Overhead) -> ResourceModel:
    """Return the model for boards that run a firmware, and add `overhead` to a pod's charge."""
    constant = MEMORY_RESOURCES if firmware.has_constant_memory else ()
    has_hardware = firmware.scheduling.binds_local_claims
    read_pod = partial(_read_pod, overhead=overhead, reads_peripherals=has_hardware)
    model = replace(MODEL, read_pod=read_pod, constant_resources=constant)
    return with_hardware(model) if has_hardware else model
