"""Warn about a pod whose Wasm module a board could not load, start, probe or see to its end."""

from collections.abc import Callable, Iterator, Mapping
from contextlib import suppress
from itertools import islice

from kube32_sim.apimachinery.group_resources import BLOBS, CRON_JOBS, JOBS, NODES
from kube32_sim.apimachinery.meta import get_annotations, get_name, get_nested
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.core.node_state import has_simulated_kubelet, reports_free_resources
from kube32_sim.apis.kube32 import WASM_SHA256, modules, node_files
from kube32_sim.apis.kube32.peripherals import PSRAM
from kube32_sim.apis.kube32.wasm import ModuleInterface, WasmError, read_interface
from kube32_sim.apiserver.registry.kinds.inline_images import BlobStore
from kube32_sim.apiserver.registry.write import Write
from kube32_sim.features.boards.hints import uses_hardware
from kube32_sim.features.boards.pod_targets import is_meant_for_board, requires_linux
from kube32_sim.kubelet.runtime.behaviors import BehaviorSet
from kube32_sim.kubelet.state.pod import PROBE_FIELDS
from kube32_sim.options import Firmware, KubeletRules
from kube32_sim.options.releases import USE_RELEASE_0_2
from kube32_sim.scheduler.kube32.model import KUBE32
from kube32_sim.storage.interface import Store

MAX_CHECKED_BOARDS = 16  # bounds the work of one write in a large cluster
MAX_REPORTED_IMAGES = 1000  # bounds the memory; after that many, each image can get its warning again


class ModuleCheck:
    """Finds the warnings about the module of a pod, or of a pod template.

    Args:
        scheduler: Names the scheduler, or is None if none runs.
        rules: Those of the simulated boards.
        runs_locally: Tells whether a pod's container would run as a local program.
    """

    def __init__(
        self,
        store: Store,
        blobs: BlobStore,
        firmware: Firmware,
        rules: KubeletRules,
        *,
        scheduler: str | None,
        behaviors: BehaviorSet,
        runs_locally: Callable[[JsonObject, JsonObject], bool],
    ) -> None:
        self._store = store
        self._blobs = blobs
        self._firmware = firmware
        self._scheduler = scheduler
        self._rules = rules
        self._behaviors = behaviors
        self._runs_locally = runs_locally
        self._reported_images: set[str] = set()

    def warn(self, pod: JsonObject, write: Write) -> None:
        """Add the warnings about a pod, which must have its namespace, to the write that contains it."""
        source = modules.find_module_source(
            pod, self._firmware.modules, prefers_inline=self._firmware.board.has_module_stores
        )
        if problem := self._check_module(pod, source, write):
            write.warnings.append(problem)
        if write.request.strict:
            write.warnings += self._check_interface(pod, source, write)
        if self._firmware.board.runs_probes and not self._rules.loads_modules:
            write.warnings += self._check_probes(pod, source, write)
        # Most users of the baseline have no boards, and their images are placeholders. Who selects a release has some.
        if self._firmware.release is not None and _identify_image(pod, source) not in self._reported_images:
            self._check_placeholder(pod, source, write)

    def _check_placeholder(self, pod: JsonObject, source: modules.ModuleSource, write: Write) -> None:
        """Warn, once for each image, if it only stands in for a module that would do the pod's work on a board."""
        image, spec = modules.get_image(pod), pod["spec"]
        if source.kind == "missing" and not _names_module(pod):
            text = self._describe_missing_module(pod, source)
            needs_board = image.startswith("embedded/") or uses_hardware(spec)
        elif source.kind != "card" and not write.request.strict and self._is_endless_job(pod, source, write):
            text = _describe_endless_job(image)
            needs_board = True
        else:
            return
        is_described = self._behaviors.find(pod, spec["containers"][0], self._get_node_labels(spec)) is not None
        if text is None or is_described or self._is_run_elsewhere(pod, needs_board=needs_board):
            return
        if len(self._reported_images) >= MAX_REPORTED_IMAGES:
            self._reported_images.clear()
        if not write.request.dry_run:
            self._reported_images.add(_identify_image(pod, source))
        write.request.warn([text])  # A write that is repeated after a conflict would lose it from `write.warnings`.

    def _check_probes(self, pod: JsonObject, source: modules.ModuleSource, write: Write) -> Iterator[str]:
        container = pod["spec"]["containers"][0]
        kinds = [kind for kind, field in PROBE_FIELDS.items() if field in container]
        if not kinds or not self._lacks_handler(pod, source, write):
            return
        behavior = self._behaviors.find(pod, container, self._get_node_labels(pod["spec"]))
        are_described = behavior is not None and all(kind in behavior.probes for kind in kinds)
        if not are_described and not self._is_run_elsewhere(pod, needs_board=True):
            yield (
                f"image {modules.get_image(pod)}: the module does not export {modules.HANDLER}, so on a board every "
                "probe fails, which only strict mode (--strict) simulates; export it, or remove the probes"
            )

    def _is_run_elsewhere(self, pod: JsonObject, *, needs_board: bool) -> bool:
        """Return whether a pod is for Linux nodes, or runs as a local program."""
        spec = pod["spec"]
        if requires_linux(spec) or self._runs_locally(pod, spec["containers"][0]):
            return True
        return not is_meant_for_board(self._store, spec, needs_board=needs_board)

    def _get_node_labels(self, spec: JsonObject) -> Mapping[str, str]:
        node = self._store.get(NODES, spec.get("nodeName", ""))
        return {} if node is None else node.labels

    def _check_module(self, pod: JsonObject, source: modules.ModuleSource, write: Write) -> str | None:
        image = modules.get_image(pod)
        if source.kind == "card":
            problems = (self._check_card(image, source, node) for node in self._list_eligible_boards(pod["spec"]))
            return next(filter(None, problems), None)
        if source.kind != "missing":
            error = self._find_start_error(pod, source, write)
            return f"a board fails this pod with {self._describe_failure('StartError', error)}" if error else None
        if not image.startswith("wasm://") or WASM_SHA256 in get_annotations(pod):
            return None  # `_check_placeholder` covers the first, and the warning about that annotation the second.
        return self._describe_missing_module(pod, source)

    def _describe_missing_module(self, pod: JsonObject, source: modules.ModuleSource) -> str | None:
        """Return what becomes of a pod whose module the firmware lacks, or None if a board of a custom build has it."""
        image = modules.get_image(pod)
        if (running := self._rules.running_images) is not None and (
            image in running or modules.is_stored_on_board(image, has_blobs=self._firmware.board.has_module_stores)
        ):
            return None
        nodes = self._store.list_unordered(NODES) if self._firmware.board.lists_modules else ()
        if any(source.name in (node.summarize(modules.list_node_modules) or ()) for node in nodes):
            return None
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
        if self._rules.loads_modules or self._rules.running_images is not None:
            return f"{reason}: {error}"
        return f"{reason}, which only strict mode (--strict) simulates: {error}"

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

    def _check_interface(self, pod: JsonObject, source: modules.ModuleSource, write: Write) -> Iterator[str]:
        """Yield warnings about a module that imports unreleased functions, or that cannot complete its Job."""
        image = modules.get_image(pod)
        if not self._firmware.api.has_display_functions:
            imports = {name for interface in self._read_interfaces(pod, source, write) for name in interface.imports}
            if unreleased := [name for name in modules.UNRELEASED_FUNCTIONS if f"env.{name}" in imports]:
                yield (
                    f"image {image}: the module imports {', '.join(unreleased)}, which kube32 0.1.0 does not provide; "
                    f"avoid these host functions, or {USE_RELEASE_0_2}"
                )
        if self._is_endless_job(pod, source, write):
            yield _describe_endless_job(image)

    def _is_endless_job(self, pod: JsonObject, source: modules.ModuleSource, write: Write) -> bool:
        if write.request.resource_type.group_resource not in (JOBS, CRON_JOBS):
            return False
        if source.kind == "embedded":
            return not self._firmware.modules[source.name].has_entry_point
        interfaces = self._read_interfaces(pod, source, write)
        return any(set(interface.exports).isdisjoint(modules.ENTRY_POINTS) for interface in interfaces)

    def _lacks_handler(self, pod: JsonObject, source: modules.ModuleSource, write: Write) -> bool:
        if source.kind == "embedded":
            return not self._firmware.modules[source.name].has_handler
        return any(modules.HANDLER not in interface.exports for interface in self._read_interfaces(pod, source, write))

    def _read_interfaces(
        self, pod: JsonObject, source: modules.ModuleSource, write: Write
    ) -> Iterator[ModuleInterface]:
        """Yield the interface of a pod's inline module, or of the copy on the card of each board that could run it."""
        copies: list[bytes] = []
        if source.kind == "inline":
            copies = [write.modules.get(source.name) or self._blobs.read(source.name)]
        elif source.kind == "card":
            copies = [
                self._read_card_module(get_name(node), source) for node in self._list_eligible_boards(pod["spec"])
            ]
        for module in copies:
            with suppress(WasmError):  # A missing or malformed module has its own warning.
                yield read_interface(module)

    def _list_eligible_boards(self, spec: JsonObject) -> list[JsonObject]:
        """Return the first few boards that a pod's nodeName or nodeSelector allows."""
        if name := spec.get("nodeName"):
            named = self._store.get(NODES, name)
            nodes = [] if named is None else [named.get_object()]
            return list(filter(reports_free_resources, nodes))
        selector = (spec.get("nodeSelector") or {}).items()
        selected = (stored.get_object() for stored in self._store.list(NODES) if selector <= stored.labels.items())
        return list(islice(filter(reports_free_resources, selected), MAX_CHECKED_BOARDS))


def _identify_image(pod: JsonObject, source: modules.ModuleSource) -> str:
    """Return a pod's image, or the digest of its inline module, because many of those are named `wasm://inline`."""
    return source.name if source.kind == "inline" else modules.get_image(pod)


def _names_module(pod: JsonObject) -> bool:
    """Return whether a pod clearly asks for a module, and not for a container image."""
    return modules.get_image(pod).startswith("wasm://") or WASM_SHA256 in get_annotations(pod)


def _describe_endless_job(image: str) -> str:
    return (
        f"image {image}: the module has no entry point, so on a board this Job never completes; use a module "
        f"that exports one of {', '.join(modules.ENTRY_POINTS)}, on a board with PSRAM"
    )


def _has_resource(node: JsonObject, name: str) -> bool:
    return name in (get_nested(node, "status.capacity") or {})
