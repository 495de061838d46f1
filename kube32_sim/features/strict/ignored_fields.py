"""Find the scheduling and rollout settings in a request body that have no effect on kube32."""

from collections.abc import Iterator, Mapping
from functools import cache
from typing import Any, NamedTuple

from kube32_sim.apimachinery.group_resources import NODES
from kube32_sim.apimachinery.meta import get_nested, list_or_empty
from kube32_sim.apimachinery.types import GroupResource
from kube32_sim.features.strict.fields import (
    AVAILABILITY,
    Table,
    When,
    find_fields,
    get_fields,
    select_fields,
)
from kube32_sim.options import BASELINE, Firmware
from kube32_sim.options.firmware import RELEASE_0_2
from kube32_sim.scheduler.algorithms import load_algorithm
from kube32_sim.scheduler.cache import SchedulerCache
from kube32_sim.scheduler.interface import SchedulingAlgorithm

_COUNTED_RESOURCES = ("memory", "esp32.io/", "esp.io/")
_MAX_LISTED = 5


class WarningRules(NamedTuple):
    """The settings of a server that decide which fields get a warning.

    `cache` is that of the server's scheduler. Without it, Kestrel is not recommended for a pod.
    `checks_quantities` says whether unquoted quantities get a warning too.
    `checks_defaults` says whether a field with its default value gets one, in a body that has no `metadata.uid`.
    """

    scheduler: type[SchedulingAlgorithm]
    firmware: Firmware = BASELINE
    strict: bool = False
    cache: SchedulerCache | None = None
    checks_quantities: bool = True
    checks_defaults: bool = True


class Differences(NamedTuple):
    """The warnings about one write.

    Attributes:
        is_ignored_here: This server also ignores one of their fields, or the whole object.
        needs_kestrel: This server ignores one of their fields, and Kestrel would handle all of them.
        needs_release_0_2: One of them does not apply to kube32 0.2.
    """

    messages: list[str]
    is_ignored_here: bool = False
    needs_kestrel: bool = False
    needs_release_0_2: bool = False


@cache
def get_ignored_fields(firmware: Firmware) -> Mapping[GroupResource, Table]:
    """Return the scheduling and rollout fields that a firmware ignores, for each resource that has any."""
    tables = {resource: select_fields(table, When.IN_REQUEST) for resource, table in get_fields(firmware).items()}
    # A Node's taints and quantities are checked by their values.
    return {NODES: {}, **{resource: table for resource, table in tables.items() if table}}


def describe_ignored_fields(group_resource: GroupResource, body: Any, rules: WarningRules) -> Differences:
    """Return warnings about fields that kube32 ignores and unquoted quantities that it counts as 0.

    `body` is an object, a merge patch or a JSON Patch. A field that the server's scheduler handles is named only in
    strict mode.
    """
    differences = _find_differences(group_resource, body, rules)
    if not differences.is_ignored_here:
        return differences
    kestrel_rules = rules._replace(scheduler=load_algorithm("kestrel"))
    with_kestrel = _find_differences(group_resource, body, kestrel_rules)
    return differences._replace(needs_kestrel=not with_kestrel.is_ignored_here)


def _find_differences(group_resource: GroupResource, body: Any, rules: WarningRules) -> Differences:
    fields: list[tuple[str, bool]] = []  # each path, and whether the scheduler handles it
    availability: list[str] = []  # the paths that only a rollout ignores
    read_by_0_2 = {"spec.taints"}
    numbers: list[str] = []
    expects_eviction = False
    firmware = rules.firmware
    table = get_ignored_fields(firmware)[group_resource]
    for obj in map(_expand_operation, body) if isinstance(body, list) else (body,):
        # A body with a UID was read from the server, which has filled in the defaults.
        skip_defaults = bool(get_nested(obj, "metadata.uid")) or not rules.checks_defaults
        for path, field in find_fields(obj, table, skip_defaults=skip_defaults):
            fields.append((path, path.rpartition(".")[2] in rules.scheduler.handled_fields))
            if field.is_read_by(RELEASE_0_2):
                read_by_0_2.add(path)
            if field.effect == AVAILABILITY.effect:
                availability.append(path)
        spec = get_nested(obj, "spec")
        if group_resource == NODES:
            for taint in filter(_is_user_taint, list_or_empty(get_nested(spec, "taints"))):
                if not firmware.scheduling.honors_constraints:
                    fields.append(("spec.taints", taint["effect"] in rules.scheduler.honored_taint_effects))
                expects_eviction |= taint["effect"] == "NoExecute" and not firmware.traits.evicts_for_any_taint
            numbers += _find_unquoted_quantities(get_nested(obj, "status"), "capacity", "allocatable")
        else:
            for container in list_or_empty(get_nested(get_nested(spec, "template.spec") or spec, "containers")):
                numbers += _find_unquoted_quantities(get_nested(container, "resources"), "requests", "limits")
    named = [path for path, is_honored in fields if rules.strict or not is_honored]
    ignored = [path for path in named if path not in availability]
    always_ignored = [path for path in ignored if path not in read_by_0_2]
    messages = [f"real kube32 ignores {_format_names(always_ignored)}"] if always_ignored else []
    before_0_2 = []
    if paths := [path for path in ignored if path in read_by_0_2]:
        before_0_2.append(f"real kube32 before 0.2 ignores {_format_names(paths)}")
    before_0_2 += [f"in kube32 before 0.2, {path} {AVAILABILITY.effect}" for path in dict.fromkeys(availability)]
    if expects_eviction:
        before_0_2.append(
            "in kube32 before 0.2, your own NoExecute taint evicts no pods, so drain the node to empty it"
        )
    if numbers and rules.checks_quantities and not firmware.api.reads_unquoted_quantities:
        before_0_2.append(
            "the simulator counts an unquoted number, but real kube32 before 0.2 reads it as 0; for real boards, you "
            f"must quote {_format_names(numbers)}"
        )
    return Differences(
        messages + before_0_2,
        is_ignored_here=expects_eviction or not all(is_honored for _, is_honored in fields),
        needs_release_0_2=bool(before_0_2),
    )


def _format_names(names: list[str]) -> str:
    unique = list(dict.fromkeys(names))
    return ", ".join(unique[:_MAX_LISTED]) + (" and more" if len(unique) > _MAX_LISTED else "")


def _find_unquoted_quantities(obj: Any, *sections: str) -> Iterator[str]:
    for section in sections:
        amounts = get_nested(obj, section)
        for name, amount in amounts.items() if isinstance(amounts, dict) else ():
            if isinstance(amount, (int, float)) and amount and name.startswith(_COUNTED_RESOURCES):
                yield name


def _is_user_taint(taint: Any) -> bool:
    key = str(get_nested(taint, "key"))
    # Despite its prefix, the out-of-service taint is one that an administrator adds.
    from_controller = key.startswith("node.kubernetes.io/") and key != "node.kubernetes.io/out-of-service"
    return get_nested(taint, "effect") in ("NoExecute", "NoSchedule", "PreferNoSchedule") and not from_controller


def _expand_operation(operation: Any) -> Any:
    """Return the partial object that a JSON Patch `add` or `replace` sets, or None for other operations."""
    if get_nested(operation, "op") not in ("add", "replace"):
        return None
    value = operation.get("value")
    for name in reversed(str(operation.get("path")).split("/")[1:]):
        value = [value] if name == "-" or name.isdecimal() else {name.replace("~1", "/"): value}
    return value
