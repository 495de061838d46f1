"""Warn the author of a field that has an effect here or on Kubernetes, but not on a board.

`fields.py` says which fields these are. The scheduling and rollout fields are left to `ignored_fields.py`.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator

from kube32_sim.apimachinery.group_resources import DAEMONSETS, JOBS, NODES, PODS
from kube32_sim.apimachinery.meta import get_nested
from kube32_sim.apimachinery.resources import ResourceType
from kube32_sim.apimachinery.types import GroupResource, JsonObject
from kube32_sim.apimachinery.util.terminal import format_names
from kube32_sim.apis.core.node_state import reports_free_resources
from kube32_sim.apis.kube32 import modules
from kube32_sim.apiserver.admission.plugins.pod_security import POD_TEMPLATE_PATHS
from kube32_sim.apiserver.registry.write import KindHook, Write
from kube32_sim.features.boards.hints import get_linux_option, uses_hardware
from kube32_sim.features.boards.pod_warnings import has_workload_owner, list_allowed_nodes
from kube32_sim.features.strict.fields import FIELDS, POD_SPEC, Field, When, find_fields, select_fields
from kube32_sim.storage.interface import Store

MAX_NAMED_FIELDS = 10  # in one warning

_POD_FIELDS = select_fields(POD_SPEC, When.ALWAYS, When.WITH_MODULE)
_OBJECT_FIELDS = {resource: select_fields(table, When.ALWAYS, When.WITH_STRICT) for resource, table in FIELDS.items()}


class FieldWarningHook(KindHook):
    """Hook that warns about the fields that a write adds, or makes matter, and that a board does not honor.

    It must follow the hooks that can reject a write, and precede the one that binds a new pod. `scheduler` names the
    scheduler, or is None if none runs.
    """

    def __init__(self, store: Store, *, scheduler: str | None) -> None:
        self._store = store
        self._scheduler = scheduler

    def applies_to(self, resource_type: ResourceType) -> bool:
        return resource_type.group_resource in FIELDS

    def prepare(self, write: Write) -> None:
        pod = _get_pod(write.request.resource_type.group_resource, write.obj)
        write.scheduling_group = get_nested(pod, "spec.schedulingGroup")

    async def commit(self, write: Write) -> None:
        is_pod = write.request.resource_type.group_resource == PODS
        if write.request.subresource or (is_pod and has_workload_owner(write.obj)):
            return
        found = self._describe_fields(write, write.obj)
        if not found:
            return
        # The old object is judged by its own image and nodes, because a change to those can make a field matter.
        known = {} if write.old is None else self._describe_fields(write, write.old)
        paths_by_message = defaultdict(list)
        for path, message in found.items():
            if path not in known:
                paths_by_message[message].append(path)
        for message, paths in paths_by_message.items():
            warning = f"{format_names(paths, MAX_NAMED_FIELDS)}: {message}"
            if warning not in write.warnings:  # A commit is repeated after a conflict with another replica.
                write.warnings.append(warning)

    def _describe_fields(self, write: Write, obj: JsonObject) -> dict[str, str]:
        """Return the message about each field of the write's old or new object that deserves one, by its path."""
        resource = write.request.resource_type.group_resource
        if (pod := _get_pod(resource, obj)) is not None:
            return self._describe_pod_fields(write, pod)
        return {
            path: f"{field.effect}; {field.remedy}"
            for path, field in find_fields(obj, _OBJECT_FIELDS[resource])
            if field.when is When.ALWAYS or write.request.strict
        }

    def _describe_pod_fields(self, write: Write, pod: JsonObject) -> dict[str, str]:
        resource = write.request.resource_type.group_resource
        spec = {**pod["spec"], "schedulingGroup": write.scheduling_group}
        found = list(find_pod_fields(spec, "spec." if resource == PODS else "spec.template.spec."))
        if not found:
            return {}
        runs_module = _runs_module(pod, strict=write.request.strict)
        found = [(path, field) for path, field in found if field.when is When.ALWAYS or runs_module]
        needs_board = runs_module or uses_hardware(spec)
        if resource in (DAEMONSETS, JOBS):
            spec["nodeName"] = None  # kube32's controllers drop it.
        if not found or not self._is_meant_for_board(spec, needs_board=needs_board):
            return {}
        alternative = "" if needs_board else f", or use {get_linux_option(self._scheduler)} for Linux nodes"
        return {path: f"{field.effect}; {field.remedy}{alternative}" for path, field in found}

    def _is_meant_for_board(self, spec: JsonObject, *, needs_board: bool) -> bool:
        """Return whether a pod allows only boards or, if it `needs_board`, at least one.

        If its `nodeName` or `nodeSelector` allows no node yet, all nodes count. An empty fleet counts as boards.
        """
        nodes = list_allowed_nodes(self._store, spec) or self._store.list(NODES)
        are_boards = [node.summarize(reports_free_resources) for node in nodes]
        return all(are_boards) or (needs_board and any(are_boards))


def find_pod_fields(spec: JsonObject, prefix: str = "") -> Iterator[tuple[str, Field]]:
    """Yield the path and the entry of each field of a valid pod spec that could get a warning, on some fleet."""
    # A board runs only the first container, but grants the hardware of all.
    first, *others = spec["containers"]
    containers = [first, *({"name": other.get("name"), "resources": other.get("resources")} for other in others)]
    return find_fields({**spec, "containers": containers}, _POD_FIELDS, prefix)


def _get_pod(resource: GroupResource, obj: JsonObject) -> JsonObject | None:
    """Return a Pod itself, or a workload's pod template. Other kinds have none."""
    if resource == PODS:
        return obj
    return get_nested(obj, "spec.template") if resource in POD_TEMPLATE_PATHS else None


def _runs_module(pod: JsonObject, *, strict: bool) -> bool:
    """Return whether a pod's image is a module. Without strict mode, only `wasm://` tells it from a placeholder."""
    if modules.get_image(pod).startswith("wasm://"):
        return True
    return strict and modules.find_module_source(pod).kind != "missing"
