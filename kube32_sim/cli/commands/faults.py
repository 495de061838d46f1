"""Implement `kube32-sim faults`, which injects pod, node and API faults (docs/how-to/faults.md)."""

import argparse
from collections.abc import Callable, Coroutine

from kube32_sim.apimachinery.clock.timestamps import format_rfc3339
from kube32_sim.apimachinery.errors import ApiError, invalid
from kube32_sim.apimachinery.inputs.text import InputError, read_text
from kube32_sim.apimachinery.meta import get_annotations, get_name
from kube32_sim.apimachinery.output.terminal import format_table, pluralize, print_stderr, suggest
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.core.node_state import CONTROL_PLANE_LABEL
from kube32_sim.apis.sim import API_VERSION, FAULT_SCENARIO_NAME, GROUP
from kube32_sim.apis.sim.annotations import FAULT, get_fault_period, parse_fault, parse_pod_fault
from kube32_sim.cli.commands.output import format_document, write_stdout
from kube32_sim.cli.commands.requests import call_server
from kube32_sim.client import FAULT_SCENARIOS, NODES, Client
from kube32_sim.client.kubeconfig import Access, find_access
from kube32_sim.fault_kinds import (
    NODE_FAULT_SYNTAX,
    POD_FAULT_SYNTAX,
    SILENCING_FAULT_KINDS,
    explain_invalid_node_fault,
)
from kube32_sim.features.faults.inject import FaultError, inject_node_fault, inject_pod_fault, select_nodes
from kube32_sim.options import CommandError, OptionError

NONE = "none"
NO_FAULTS_MESSAGE = "no API faults are set\n"
_OUTAGES = (*SILENCING_FAULT_KINDS, "brownout", "shutdown")

ClientCall = Callable[[Client], Coroutine[None, None, str]]


def run(parsed: argparse.Namespace) -> int:
    """Run the selected action and return the exit code."""
    call = _ACTIONS[parsed.action](parsed)
    access = _find_access(parsed)
    try:
        write_stdout(call_server(access, call, lambda error: _explain_error(access.server, error)))
    except FaultError as error:
        raise CommandError(str(error)) from error
    return 0


def _find_access(parsed: argparse.Namespace) -> Access:
    return find_access(parsed.server, parsed.kubeconfig, context=parsed.context)


def _explain_error(server: str, error: ApiError) -> str:
    if error.code == 404 and not error.details:
        return f"{server} does not support fault injection: it is not kube32-sim, or its version is too old"
    return ""


def _build_node_fault_call(parsed: argparse.Namespace) -> ClientCall:
    *names, fault = parsed.nodes if parsed.fault is None else [*parsed.nodes, parsed.fault]
    names = [name.removeprefix("node/") for name in names]
    if not names and not parsed.selector:
        raise OptionError("the following arguments are required: NODE or --selector, and FAULT")
    if fault != NONE and parse_fault(fault) is None:
        problem = explain_invalid_node_fault(fault, f"{NONE}, {NODE_FAULT_SYNTAX}")
        raise OptionError(f'invalid value "{fault}" for FAULT: {problem}')
    if names and parsed.selector is not None:
        raise OptionError("NODE and --selector cannot be combined; use one of them")

    async def call(client: Client) -> str:
        await client.list(FAULT_SCENARIOS)  # fails on kube32, whose nodes would ignore the annotation
        if parsed.selector:
            return await _set_node_faults(client, await select_nodes(client, parsed.selector), fault)
        existing = {node["metadata"]["name"] for node in (await client.list(NODES)).items}
        missing = [name for name in dict.fromkeys(names) if name not in existing]
        if missing:
            suggestion = suggest(missing[0], existing)
            raise CommandError(f"node not found: {', '.join(missing)}; nothing was changed{suggestion}")
        return await _set_node_faults(client, list(dict.fromkeys(names)), fault)

    return call


async def _set_node_faults(client: Client, names: list[str], fault: str) -> str:
    await inject_node_fault(client, names, None if fault == NONE else fault)
    if fault.partition(":")[0] in _OUTAGES:
        for node in (await client.list(NODES, label_selector=CONTROL_PLANE_LABEL)).items:
            if get_name(node) in names:
                print_stderr(
                    f"Note: {get_name(node)} hosts the control plane, but the simulated control plane keeps running. "
                    "A real one would fail with its node."
                )
    return "".join(f"node/{name} {'healed' if fault == NONE else fault}\n" for name in names)


async def _list_node_faults(client: Client) -> list[dict[str, str]]:
    faults = []
    for node in (await client.list(NODES)).items:
        if fault := get_annotations(node).get(FAULT):
            state = "active" if parse_fault(fault) else "invalid"
            if period := get_fault_period(node):
                state = f"{period.state} until {format_rfc3339(period.end)}"
            faults.append({"node": get_name(node), "fault": fault, "state": state})
    return faults


def _build_pod_fault_call(parsed: argparse.Namespace) -> ClientCall:
    fault = parsed.fault
    name = parsed.pod.removeprefix("pod/")
    if parse_pod_fault(fault) is None:
        raise OptionError(f'invalid value "{fault}" for FAULT: must be one of {POD_FAULT_SYNTAX}')
    namespace = parsed.namespace or _find_access(parsed).namespace or "default"

    async def call(client: Client) -> str:
        await client.list(FAULT_SCENARIOS)  # fails on kube32, whose kubelets would ignore the annotation
        container = await inject_pod_fault(client, namespace, name, fault, parsed.container)
        return f"pod/{name} {fault}" + (f" in container {container}\n" if container else "\n")

    return call


def _build_set_scenario_call(parsed: argparse.Namespace) -> ClientCall:
    body = _load_scenario(parsed.file)

    async def call(client: Client) -> str:
        return _render(await client.update(FAULT_SCENARIOS, "", body), parsed.output)

    return call


def _load_scenario(file: str) -> JsonObject:
    """Read and validate a FaultScenario file, raising OptionError if it is invalid."""
    from kube32_sim.features.faults.scenario import decode_scenario, format_error, parse_spec

    try:
        obj = decode_scenario(read_text(file, may_time_out=True))
        metadata = {"name": FAULT_SCENARIO_NAME} | (obj.get("metadata") or {})
        field_errors = parse_spec(obj.get("spec") or {}, name=metadata["name"])[1]
        if field_errors:
            raise invalid(GROUP, "FaultScenario", metadata["name"], field_errors)
    except InputError as error:
        raise OptionError(f"argument FILE: {file}: {error}") from error
    except ApiError as error:
        raise OptionError(f"argument FILE: {file}: {format_error(error)}") from error
    return {"apiVersion": API_VERSION, "kind": "FaultScenario", "metadata": metadata, "spec": obj["spec"]}


def _build_show_call(parsed: argparse.Namespace) -> ClientCall:
    async def call(client: Client) -> str:
        scenarios = (await client.list(FAULT_SCENARIOS)).items
        node_faults = await _list_node_faults(client)
        obj = {"apiVersion": API_VERSION, "kind": "FaultScenario", **scenarios[0]} if scenarios else _EMPTY_LIST
        if parsed.output:
            return format_document({**obj, "nodeFaults": node_faults} if node_faults else obj, parsed.output)
        text = _render(obj, "") if scenarios else NO_FAULTS_MESSAGE
        rows = [("NODE", "FAULT", "STATE"), *(tuple(fault.values()) for fault in node_faults)]
        return "\n".join([*format_table(rows), "", text]) if node_faults else text

    return call


_EMPTY_LIST: JsonObject = {"apiVersion": API_VERSION, "kind": "FaultScenarioList", "metadata": {}, "items": []}


def _build_clear_call(parsed: argparse.Namespace) -> ClientCall:
    async def call(client: Client) -> str:
        try:
            await client.delete(FAULT_SCENARIOS, "", FAULT_SCENARIO_NAME)
        except ApiError as error:
            if error.reason != "NotFound" or not error.details:
                raise
        names = [fault["node"] for fault in await _list_node_faults(client)]
        return await _set_node_faults(client, names, NONE) + NO_FAULTS_MESSAGE

    return call


_ACTIONS = {
    "pod": _build_pod_fault_call,
    "node": _build_node_fault_call,
    "set": _build_set_scenario_call,
    "show": _build_show_call,
    "clear": _build_clear_call,
}


def _render(obj: JsonObject, output: str) -> str:
    if output:
        return format_document(obj, output)
    status = obj["status"]
    rows = [("RULE", "EFFECT", "MATCHED", "HIT")]
    for rule, counts in zip(obj["spec"]["rules"], status["rules"], strict=True):
        rows.append((rule["name"], _format_effect(rule), str(counts["matched"]), str(counts["hit"])))
    heading = f"seed {obj['spec'].get('seed') or 0}, {pluralize(status['requests'], 'request')} since {status['since']}"
    return "\n".join([heading, *format_table(rows)]) + "\n"


def _format_effect(rule: JsonObject) -> str:
    """Describe a rule's effect, such as `latency 200ms to 2s`."""
    from kube32_sim.features.faults.scenario import parse_spec

    effect = parse_spec({"rules": [rule]})[0].rules[0].effect
    return effect.summary
