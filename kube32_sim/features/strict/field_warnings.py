"""Warn the author of a field that has an effect here or on Kubernetes, but not on a board.

`fields.py` says which fields these are. The scheduling and rollout fields are left to `ignored_fields.py`.
"""

from collections import defaultdict
from collections.abc import Mapping, Sequence
from functools import cache
from typing import NamedTuple

from kube32_sim.apimachinery.group_resources import DAEMONSETS, JOBS, PODS, REPLICA_SETS
from kube32_sim.apimachinery.meta import get_nested
from kube32_sim.apimachinery.output.terminal import format_names
from kube32_sim.apimachinery.types import GroupResource, JsonObject
from kube32_sim.apis.kube32 import modules
from kube32_sim.apiserver.admission.plugins.pod_security import POD_TEMPLATE_PATHS
from kube32_sim.apiserver.registry.write import KindHook, Write
from kube32_sim.features.boards.hints import get_linux_option, uses_hardware
from kube32_sim.features.boards.pod_targets import is_meant_for_board
from kube32_sim.features.boards.pod_warnings import has_workload_owner
from kube32_sim.features.strict.fields import (
    POD_SPEC,
    Field,
    Table,
    When,
    find_fields,
    get_fields,
    resolve_fields,
    select_fields,
)
from kube32_sim.options import Firmware
from kube32_sim.options.embedded_modules import MODULE_NAMES
from kube32_sim.options.firmware import RELEASE_0_2
from kube32_sim.options.releases import USE_RELEASE_0_2
from kube32_sim.storage.interface import Store

MAX_NAMED_FIELDS = 10  # in one warning


class _WarnedFields(NamedTuple):
    """The parts of a firmware's table that this module warns about."""

    of_pod_spec: Table
    of_objects: Mapping[GroupResource, Table]


@cache
def _select_warned_fields(firmware: Firmware) -> _WarnedFields:
    tables = get_fields(firmware)
    return _WarnedFields(
        select_fields(resolve_fields(POD_SPEC, firmware), When.ALWAYS, When.WITH_MODULE),
        {resource: select_fields(table, When.ALWAYS, When.WITH_STRICT) for resource, table in tables.items()},
    )


class FieldWarningHook(KindHook):
    """Hook that warns about the fields that a write adds, or makes matter, and that a board does not honor.

    It must follow the hooks that can reject a write, and precede the one that binds a new pod. `scheduler` names the
    scheduler, or is None if none runs.
    """

    def __init__(self, store: Store, firmware: Firmware, *, scheduler: str | None) -> None:
        self.resources = get_fields(firmware).keys()
        self._check = FieldCheck(store, firmware, strict=False, scheduler=scheduler)
        self._strict_check = self._check._replace(strict=True)

    def prepare(self, write: Write) -> None:
        pod = _get_pod(write.request.resource_type.group_resource, write.obj)
        if pod and (spec := pod.get("spec")):
            write.scheduling_group = spec.get("schedulingGroup")

    async def commit(self, write: Write) -> None:
        resource = write.request.resource_type.group_resource
        is_made_by_controller = resource in (PODS, REPLICA_SETS, JOBS) and has_workload_owner(write.obj)
        if write.request.subresource or is_made_by_controller:
            return
        check = self._strict_check if write.request.strict else self._check
        messages = check.describe_fields(resource, write.obj, scheduling_group=write.scheduling_group)
        if not messages:
            return
        if write.old is not None:
            # The old object is judged by its own image and nodes, because a change to those can make a field matter.
            for path in check.describe_fields(resource, write.old):
                messages.pop(path, None)
        write.warnings += format_warnings(messages)


class FieldCheck(NamedTuple):
    """The facts about a cluster that decide which fields get a warning.

    `nodes` are the cluster's nodes, or the store that holds them.
    """

    nodes: Store | Sequence[JsonObject]
    firmware: Firmware
    strict: bool
    scheduler: str | None

    def describe_fields(
        self, resource: GroupResource, obj: JsonObject, *, scheduling_group: object = None
    ) -> dict[str, str]:
        """Return a message for each field of a valid, defaulted object that deserves a warning, by its path.

        `scheduling_group` is that field of the pod spec as its author wrote it, because defaulting drops it.
        """
        if (pod := _get_pod(resource, obj)) is not None:
            return self._describe_pod_fields(resource, pod, scheduling_group)
        return {
            path: _describe_field(field)
            for path, field in find_fields(obj, _select_warned_fields(self.firmware).of_objects[resource])
            if field.when is When.ALWAYS or self.strict
        }

    def _describe_pod_fields(
        self, resource: GroupResource, pod: JsonObject, scheduling_group: object
    ) -> dict[str, str]:
        spec = {**pod["spec"], "schedulingGroup": scheduling_group}
        if len(spec["containers"]) > 1:  # A board runs only the first container, but grants the hardware of all.
            first, *others = spec["containers"]
            spec["containers"] = [first, *({key: other.get(key) for key in ("name", "resources")} for other in others)]
        found = find_fields(spec, _select_warned_fields(self.firmware).of_pod_spec)
        if not found:
            return {}
        runs_module = self._runs_module(pod)
        found = [(path, field) for path, field in found if field.when is When.ALWAYS or runs_module]
        needs_board = runs_module or uses_hardware(spec)
        if resource in (DAEMONSETS, JOBS):
            spec["nodeName"] = None  # kube32's controllers drop it.
        if not found or not is_meant_for_board(self.nodes, spec, needs_board=needs_board):
            return {}
        alternative = "" if needs_board else f", or use {get_linux_option(self.scheduler)} for Linux nodes"
        prefix = ".".join((*POD_TEMPLATE_PATHS.get(resource, ()), "spec."))
        return {prefix + path: _describe_field(field) + alternative for path, field in found}

    def _runs_module(self, pod: JsonObject) -> bool:
        """Return whether a pod's image is a module. Without strict mode, only `wasm://` tells it from a placeholder."""
        if modules.get_image(pod).startswith("wasm://"):
            return True
        return self.strict and modules.find_module_source(pod, MODULE_NAMES).kind != "missing"


def _describe_field(field: Field) -> str:
    if field.is_read_by(RELEASE_0_2):
        return f"before 0.2, {field.effect}; {field.remedy}, or {USE_RELEASE_0_2}"
    return f"{field.effect}; {field.remedy}"


def format_warnings(messages: Mapping[str, str]) -> list[str]:
    """Return one warning for each distinct message, which names all the paths that have it."""
    return [f"{format_names(paths, MAX_NAMED_FIELDS)}: {message}" for message, paths in group_paths(messages).items()]


def group_paths(messages: Mapping[str, str]) -> Mapping[str, list[str]]:
    """Return the paths that have each message, given the message of each path."""
    paths = defaultdict(list)
    for path, message in messages.items():
        paths[message].append(path)
    return paths


def _get_pod(resource: GroupResource, obj: JsonObject) -> JsonObject | None:
    """Return a Pod itself, or a workload's pod template. Other kinds have none."""
    if resource == PODS:
        return obj
    return get_nested(obj, ".".join(POD_TEMPLATE_PATHS[resource])) if resource in POD_TEMPLATE_PATHS else None
