"""Warn about a pod or pod template that will not run on the cluster's boards as its author expects."""

from collections.abc import Iterator
from difflib import get_close_matches

from kube32_sim.apimachinery.group_resources import NODES, PODS
from kube32_sim.apimachinery.leniency import BOARD_DOMAINS
from kube32_sim.apimachinery.meta import get_nested
from kube32_sim.apimachinery.output.terminal import format_noun_and_names
from kube32_sim.apimachinery.quantity import parse_amount
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.core.node_state import reports_free_resources
from kube32_sim.apis.kube32.demand import is_misspelled_resource
from kube32_sim.apis.kube32.modules import get_image
from kube32_sim.apis.kube32.peripherals import DEVICE_DOMAIN, DEVICES, PERIPHERALS, PSRAM
from kube32_sim.apiserver.admission.plugins.pod_security import POD_TEMPLATE_PATHS
from kube32_sim.apiserver.admission.plugins.wasm_overhead import set_overhead
from kube32_sim.apiserver.registry.write import KindHook, Write
from kube32_sim.features.boards.hints import explain_oversized_pod, get_linux_option, uses_hardware
from kube32_sim.features.boards.module_warnings import ModuleCheck
from kube32_sim.features.boards.pod_targets import list_linux_selectors
from kube32_sim.kubelet.board.volumes import describe_extra_volume_claims
from kube32_sim.kubelet.state.rejection import CAPABILITY_FAILURE
from kube32_sim.options import Firmware
from kube32_sim.scheduler.kube32.model import KUBE32
from kube32_sim.storage.interface import Store

WORKLOAD_APIS = ("apps/v1", "batch/v1")


class PodWarningHook(KindHook):
    """Hook that warns about oversized pods, extra containers and claims, unknown nodes and resources, and bad modules.

    `scheduler` names the scheduler, or is None if none runs.
    """

    resources = (PODS, *POD_TEMPLATE_PATHS)

    def __init__(self, store: Store, firmware: Firmware, module_check: ModuleCheck, *, scheduler: str | None) -> None:
        self._firmware = firmware
        self._store = store
        self._module_check = module_check
        self._scheduler = scheduler

    async def commit(self, write: Write) -> None:
        resource = write.request.resource_type.group_resource
        if write.request.subresource:
            return
        if has_workload_owner(write.obj):
            return  # The workload's author has already been warned. An operator's author has not.
        if resource == PODS:
            if write.old is None:
                self._check_pod(write.obj, write)
                write.warnings += self._check_node_name(write.obj)
            elif get_image(write.obj) != get_image(write.old):
                self._module_check.warn(write.obj, write)
        else:
            path = ".".join(POD_TEMPLATE_PATHS[resource])
            template = get_nested(write.obj, path)
            if not get_nested(template, "spec.containers") or template == get_nested(write.old, path):
                return
            metadata = {**template.get("metadata", {}), "namespace": write.request.namespace}
            pod = {"metadata": metadata, "spec": dict(template["spec"])}
            if self._firmware.sets_overhead:
                set_overhead(pod, self._firmware)
            self._check_pod(pod, write)

    def _check_pod(self, pod: JsonObject, write: Write) -> None:
        spec = pod["spec"]
        traits = self._firmware.traits
        if hint := explain_oversized_pod(self._store, spec, self._firmware, traits=traits, scheduler=self._scheduler):
            write.warnings.append(hint)
        self._module_check.warn(pod, write)
        write.warnings += self._check_containers(spec)
        write.warnings += self._check_volume_claims(spec)
        write.warnings += self._check_resources(spec)
        write.warnings += self._check_os_selector(spec)

    def _check_resources(self, spec: JsonObject) -> Iterator[str]:
        declared = _list_resources(spec)
        for name in sorted({name for name, _ in declared if is_misspelled_resource(name)}):
            yield f"boards ignore the unknown resource {name}; they have {', '.join((*PERIPHERALS, PSRAM))}"
        for name in sorted({name for name, _ in declared if name.startswith(DEVICE_DOMAIN) and name not in DEVICES}):
            if not self._is_offered(name):
                yield _describe_unknown_device(name)
        foreign = {name for name, amount in declared if not _is_expected_resource(name) and parse_amount(amount)}
        # The other schedulers count such a resource, or refuse the pod.
        if foreign and self._scheduler == KUBE32.name:
            yield (
                f"kube32 does not count {format_noun_and_names('resource', sorted(foreign))}, so any number of these "
                "pods can run on any node; choose the node with a nodeSelector" + self._suggest_linux(spec)
            )

    def _check_volume_claims(self, spec: JsonObject) -> Iterator[str]:
        problem = describe_extra_volume_claims(spec.get("volumes") or [])
        # A firmware that refuses such a pod has another warning.
        if problem and not self._firmware.api.refuses_unsupported_fields and not self._has_only_linux_nodes():
            yield (
                f"a board fails this pod with {CAPABILITY_FAILURE}: {problem}; keep one claim in spec.volumes"
                + self._suggest_linux(spec)
            )

    def _check_containers(self, spec: JsonObject) -> Iterator[str]:
        others = [container["name"] for container in spec["containers"][1:]]
        if others and not self._has_only_linux_nodes():
            yield (
                f"a board runs only a pod's first container, and ignores {format_noun_and_names('container', others)} "
                "in spec.containers; put each container in its own pod" + self._suggest_linux(spec)
            )

    def _check_os_selector(self, spec: JsonObject) -> Iterator[str]:
        for label in list_linux_selectors(spec):
            if self._has_only_boards_without(label, "linux"):
                yield (
                    f"the nodeSelector {label}: linux matches no node, because the nodes are ESP32 microcontrollers; "
                    f"remove it{self._suggest_linux(spec)}"
                )

    def _suggest_linux(self, spec: JsonObject) -> str:
        """Return a clause to append to a remedy. It is empty if the pod needs a board's hardware."""
        return "" if uses_hardware(spec) else f", or use {get_linux_option(self._scheduler)}"

    def _is_offered(self, resource: str) -> bool:
        """Return whether a node has a resource, as one with a custom build of the firmware may."""
        nodes = (stored.get_object() for stored in self._store.list_unordered(NODES))
        return any(resource in (get_nested(node, "status.capacity") or ()) for node in nodes)

    def _has_only_boards_without(self, label: str, value: str) -> bool:
        nodes = self._store.list(NODES)
        return bool(nodes) and all(
            node.labels.get(label) != value and node.summarize(reports_free_resources) for node in nodes
        )

    def _has_only_linux_nodes(self) -> bool:
        nodes = self._store.list(NODES)
        return bool(nodes) and not any(node.summarize(reports_free_resources) for node in nodes)

    def _check_node_name(self, pod: JsonObject) -> Iterator[str]:
        node = pod["spec"].get("nodeName")
        if node and self._scheduler and self._store.get(NODES, node) is None:
            yield (
                f"spec.nodeName: node {node} does not exist; the pod skips the scheduler now, but will be rescheduled "
                "to another node unless that node registers first"
            )


def has_workload_owner(obj: JsonObject) -> bool:
    """Return whether an object belongs to a built-in workload, whose controller has made it from a template."""
    owners = obj["metadata"].get("ownerReferences")
    return bool(owners) and any(owner["apiVersion"] in WORKLOAD_APIS for owner in owners)


def _list_resources(spec: JsonObject) -> list[tuple[str, str]]:
    """Return the name and amount of each request and limit of a pod's containers."""
    resources = [container.get("resources") or {} for container in spec["containers"]]
    return [item for each in resources for field in ("requests", "limits") for item in (each.get(field) or {}).items()]


def _describe_unknown_device(resource: str) -> str:
    names = [device.removeprefix(DEVICE_DOMAIN) for device in DEVICES]
    similar = get_close_matches(resource.removeprefix(DEVICE_DOMAIN), names, n=1)
    remedy = f"did you mean {DEVICE_DOMAIN}{similar[0]}?" if similar else f"the devices are {', '.join(names)}"
    return f"boards ignore the unknown resource {resource}, and grant no device for it; {remedy}"


def _is_expected_resource(name: str) -> bool:
    """Return whether a resource is one of the boards', or is in so many manifests that a warning would be noise."""
    return name in ("cpu", "ephemeral-storage", "memory") or name.startswith(BOARD_DOMAINS)
