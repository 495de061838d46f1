"""Warn about a pod or pod template that will not run on the cluster's boards as its author expects."""

from collections.abc import Iterator
from contextlib import suppress
from itertools import islice

from kube32_sim.apimachinery.group_resources import BLOBS, JOBS, NODES, PODS
from kube32_sim.apimachinery.leniency import BOARD_DOMAINS
from kube32_sim.apimachinery.meta import get_annotations, get_name, get_nested
from kube32_sim.apimachinery.output.terminal import format_noun_and_names
from kube32_sim.apimachinery.quantity import parse_amount
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.core.node_state import has_simulated_kubelet, reports_free_resources
from kube32_sim.apis.kube32 import WASM_SHA256, modules, node_files
from kube32_sim.apis.kube32.peripherals import PERIPHERALS, PSRAM
from kube32_sim.apis.kube32.wasm import WasmError, read_interface
from kube32_sim.apiserver.admission.plugins.pod_security import POD_TEMPLATE_PATHS
from kube32_sim.apiserver.admission.plugins.wasm_overhead import set_overhead
from kube32_sim.apiserver.registry.kinds.inline_images import BlobStore
from kube32_sim.apiserver.registry.write import KindHook, Write
from kube32_sim.features.boards.hints import explain_oversized_pod, get_linux_option, uses_hardware
from kube32_sim.kubelet.board.firewall import describe_extra_volume_claims, is_misspelled_resource
from kube32_sim.kubelet.state.rejection import CAPABILITY_FAILURE
from kube32_sim.options import Firmware
from kube32_sim.scheduler.kube32.model import KUBE32
from kube32_sim.storage.interface import Store

WORKLOAD_APIS = ("apps/v1", "batch/v1")
OS_LABELS = ("kubernetes.io/os", "beta.kubernetes.io/os")
MAX_CHECKED_BOARDS = 16  # bounds the work of one write in a large cluster


class PodWarningHook(KindHook):
    """Hook that warns about oversized pods, extra containers and claims, unknown nodes and resources, and bad modules.

    `scheduler` names the scheduler, or is None if none runs. With `strict`, the simulated boards load modules.
    """

    resources = (PODS, *POD_TEMPLATE_PATHS)

    def __init__(
        self, store: Store, blobs: BlobStore, firmware: Firmware, *, scheduler: str | None, strict: bool
    ) -> None:
        self._strict = strict
        self._firmware = firmware
        self._store = store
        self._blobs = blobs
        self._scheduler = scheduler

    async def commit(self, write: Write) -> None:
        resource = write.request.resource_type.group_resource
        if write.request.subresource:
            return
        if has_workload_owner(write.obj):
            return  # The workload's author has already been warned. An operator's author has not.
        if resource == PODS:
            if write.old is not None:
                return
            write.warnings += [*self._check_pod(write.obj, write), *self._check_node_name(write.obj)]
        else:
            path = ".".join(POD_TEMPLATE_PATHS[resource])
            template = get_nested(write.obj, path)
            if not get_nested(template, "spec.containers") or template == get_nested(write.old, path):
                return
            pod = {"metadata": {}, **template, "spec": dict(template["spec"])}
            if self._firmware.sets_overhead:
                set_overhead(pod, self._firmware.modules)
            write.warnings += self._check_pod(pod, write)

    def _check_pod(self, pod: JsonObject, write: Write) -> Iterator[str]:
        spec = pod["spec"]
        traits = self._firmware.traits
        if hint := explain_oversized_pod(self._store, spec, self._firmware, traits=traits, scheduler=self._scheduler):
            yield hint
        if problem := self._check_module(pod, write):
            yield problem
        yield from self._check_containers(spec)
        yield from self._check_volume_claims(spec)
        yield from self._check_resources(spec)
        yield from self._check_os_selector(spec)
        if write.request.strict:
            yield from self._check_interface(pod, write)

    def _check_resources(self, spec: JsonObject) -> Iterator[str]:
        declared = _list_resources(spec)
        for name in sorted({name for name, _ in declared if is_misspelled_resource(name)}):
            yield f"boards ignore the unknown resource {name}; they have {', '.join((*PERIPHERALS, PSRAM))}"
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
        selector = spec.get("nodeSelector") or {}
        for label in OS_LABELS:
            if selector.get(label) == "linux" and self._has_only_boards_without(label, "linux"):
                yield (
                    f"the nodeSelector {label}: linux matches no node, because the nodes are ESP32 microcontrollers; "
                    f"remove it{self._suggest_linux(spec)}"
                )

    def _suggest_linux(self, spec: JsonObject) -> str:
        """Return a clause to append to a remedy. It is empty if the pod needs a board's hardware."""
        return "" if uses_hardware(spec) else f", or use {get_linux_option(self._scheduler)}"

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

    def _check_module(self, pod: JsonObject, write: Write) -> str:
        image = modules.get_image(pod)
        source = modules.find_module_source(pod, self._firmware.modules)
        if source.kind == "card":
            problems = (self._check_card(image, source, node) for node in self._list_eligible_boards(pod["spec"]))
            return next(filter(None, problems), "")
        if source.kind != "missing":
            error = self._find_start_error(pod, source, write)
            return f"a board fails this pod with {self._describe_failure('StartError', error)}" if error else ""
        # Container images are the usual placeholders in tests, so only `why` mentions that boards cannot pull them.
        if not image.startswith("wasm://") or WASM_SHA256 in get_annotations(pod):
            return ""
        error = modules.explain_missing_module(image, source, self._firmware.modules)
        scheduler_checks_modules = self._scheduler == KUBE32.name and self._firmware.scheduling.honors_constraints
        if scheduler_checks_modules and modules.EMBEDDED_REFERENCE.fullmatch(image) and not pod["spec"].get("nodeName"):
            return f"this pod stays Pending until a node has its module: {error}"
        return f"a board fails this pod with {self._describe_failure('ErrImagePull', error)}"

    def _find_start_error(self, pod: JsonObject, source: modules.ModuleSource, write: Write) -> str:
        """Return why no eligible board can start an embedded or inline module, or ""."""
        if source.kind == "embedded":
            embedded = self._firmware.modules[source.name]
            # Most pods come here, so look at the boards only if they matter.
            has_psram = not embedded.has_entry_point or self._may_have_psram(pod["spec"])
            return modules.find_embedded_error(
                pod, least_memory=embedded.least_memory, has_entry_point=embedded.has_entry_point, has_psram=has_psram
            )
        module = write.modules.get(source.name) or self._blobs.read(source.name)
        if not module:
            return ""  # The warning about the digest annotation covers this.
        return modules.find_load_error(module, has_psram=self._may_have_psram(pod["spec"]))

    def _may_have_psram(self, spec: JsonObject) -> bool:
        boards = self._list_eligible_boards(spec)
        return not boards or any(_has_resource(node, PSRAM) for node in boards)

    def _describe_failure(self, reason: str, error: str) -> str:
        """Describe how a module fails. Without strict mode, the pod runs here, which the warning must not deny."""
        return (
            f"{reason}: {error}" if self._strict else f"{reason}, which only strict mode (--strict) simulates: {error}"
        )

    def _check_card(self, image: str, source: modules.ModuleSource, node: JsonObject) -> str:
        """Return why a board cannot run a module from its card. The scheduler does not avoid such a board."""
        if not has_simulated_kubelet(node):
            return ""  # Its files are unknown.
        name = get_name(node)
        has_card = _has_resource(node, node_files.CARD_RESOURCE)
        has_psram = _has_resource(node, PSRAM)
        file = self._find_card_file(name, source)
        if error := modules.find_card_error(image, source, file, has_card=has_card, has_psram=has_psram):
            return f"on node {name}, this pod fails with {self._describe_failure('ErrImagePull', error)}"
        error = modules.find_load_error(self._read_card_module(name, source), has_psram=has_psram)
        return f"on node {name}, this pod fails with {self._describe_failure('StartError', error)}" if error else ""

    def _find_card_file(self, node: str, source: modules.ModuleSource) -> JsonObject | None:
        stored = self._store.get(BLOBS, node_files.format_file_name(node, source.name))
        return None if stored is None else stored.get_object()

    def _read_card_module(self, node: str, source: modules.ModuleSource) -> bytes:
        """Return a module from a node's card, or no bytes if it is missing or too large for any board."""
        file = self._find_card_file(node, source)
        if file is None or file["status"].get("size", 0) > modules.MAX_CARD_IMAGE_BYTES_WITH_PSRAM:
            return b""
        return b"".join(map(self._blobs.read, node_files.list_part_names(node, file["status"])))

    def _check_interface(self, pod: JsonObject, write: Write) -> Iterator[str]:
        """Yield warnings about a module that imports unreleased functions, or that cannot complete its Job."""
        source = modules.find_module_source(pod, self._firmware.modules)
        lacks_entry_point = source.kind == "embedded" and not self._firmware.modules[source.name].has_entry_point
        imports: set[str] = set()
        for module in self._read_modules(pod, source, write):
            with suppress(WasmError):  # A missing or malformed module has its own warning.
                interface = read_interface(module)
                imports.update(interface.imports)
                lacks_entry_point |= set(interface.exports).isdisjoint(modules.ENTRY_POINTS)
        image = modules.get_image(pod)
        unreleased = [name for name in modules.UNRELEASED_FUNCTIONS if f"env.{name}" in imports]
        if unreleased and not self._firmware.api.has_display_functions:
            yield (
                f"image {image}: the module imports {', '.join(unreleased)}, which kube32 0.1.0 does not provide; "
                "avoid these host functions, or upgrade the boards to kube32 0.2"
            )
        if lacks_entry_point and write.request.resource_type.group_resource == JOBS:
            yield (
                f"image {image}: the module has no entry point, so on a board this Job never completes; use a module "
                f"that exports one of {', '.join(modules.ENTRY_POINTS)}, on a board with PSRAM"
            )

    def _read_modules(self, pod: JsonObject, source: modules.ModuleSource, write: Write) -> Iterator[bytes]:
        """Yield a pod's inline module, or the copy on the card of each board that could run the pod."""
        if source.kind == "inline":
            yield write.modules.get(source.name) or self._blobs.read(source.name)
        elif source.kind == "card":
            for node in self._list_eligible_boards(pod["spec"]):
                yield self._read_card_module(get_name(node), source)

    def _list_eligible_boards(self, spec: JsonObject) -> list[JsonObject]:
        """Return the first few boards that a pod's nodeName or nodeSelector allows."""
        if name := spec.get("nodeName"):
            named = self._store.get(NODES, name)
            nodes = [] if named is None else [named.get_object()]
            return list(filter(reports_free_resources, nodes))
        selector = (spec.get("nodeSelector") or {}).items()
        selected = (stored.get_object() for stored in self._store.list(NODES) if selector <= stored.labels.items())
        return list(islice(filter(reports_free_resources, selected), MAX_CHECKED_BOARDS))


def has_workload_owner(obj: JsonObject) -> bool:
    """Return whether an object belongs to a built-in workload, whose controller has made it from a template."""
    owners = obj["metadata"].get("ownerReferences")
    return bool(owners) and any(owner["apiVersion"] in WORKLOAD_APIS for owner in owners)


def _list_resources(spec: JsonObject) -> list[tuple[str, str]]:
    """Return the name and amount of each request and limit of a pod's containers."""
    resources = [container.get("resources") or {} for container in spec["containers"]]
    return [item for each in resources for field in ("requests", "limits") for item in (each.get(field) or {}).items()]


def _is_expected_resource(name: str) -> bool:
    """Return whether a resource is one of the boards', or is in so many manifests that a warning would be noise."""
    return name in ("cpu", "ephemeral-storage", "memory") or name.startswith(BOARD_DOMAINS)


def _has_resource(node: JsonObject, name: str) -> bool:
    return name in (get_nested(node, "status.capacity") or {})
