"""`kube32-sim faults`: boards that break, and requests that fail (docs/faults.md)."""

from __future__ import annotations

import argparse
import sys
from collections.abc import Callable, Coroutine
from pathlib import Path

from kube32_sim.apimachinery.errors import ApiError, invalid
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.util.special_files import read_with_timeout
from kube32_sim.apimachinery.util.terminal import format_table
from kube32_sim.apis.sim import API_VERSION, GROUP, VERSION
from kube32_sim.apis.sim import annotations as steering
from kube32_sim.cli.commands.output import format_document, write_stdout
from kube32_sim.cli.commands.requests import call_server
from kube32_sim.client import NODES, Client, Resource
from kube32_sim.client.kubeconfig import find_access
from kube32_sim.options import CommandError, OptionError

SCENARIOS = Resource(GROUP, VERSION, "faultscenarios")
NAME = "cluster"
NONE = "none"
NO_FAULTS_MESSAGE = "no faults are set\n"

ClientCall = Callable[[Client], Coroutine[None, None, str]]


def run(parsed: argparse.Namespace) -> int:
    """The exit code; CommandError where there is no answer, OptionError for what cannot be asked for."""
    work = _ACTIONS[parsed.action](parsed)
    access = find_access(parsed.server, parsed.kubeconfig, context=parsed.context)
    write_stdout(call_server(access, work, lambda error: _explain_error(access.server, error)))
    return 0


def _explain_error(server: str, error: ApiError) -> str:
    if error.code == 404 and not error.details:
        return f"{server} has no faults: it is no simulator, or an older one"
    return ""


def _set_node_fault(parsed: argparse.Namespace) -> ClientCall:
    fault, names = parsed.fault, list(dict.fromkeys(parsed.nodes))
    if fault != NONE and steering.parse_fault(fault) is None:
        raise OptionError(f"argument FAULT: {fault!r} is none of {NONE}, {steering.FAULT_SYNTAX}")
    annotations = {steering.FAULT: None if fault == NONE else fault}

    async def work(client: Client) -> str:
        await client.list(SCENARIOS)  # else it is no simulator, whose nodes would break by that
        there = {node["metadata"]["name"] for node in (await client.list(NODES)).items}
        missing = [name for name in names if name not in there]
        if missing:
            raise CommandError(f"there is no node {', '.join(missing)}; nothing was changed")
        for name in names:
            await client.patch(NODES, "", name, {"metadata": {"annotations": annotations}})
        return "".join(f"node/{name} {'healed' if fault == NONE else fault}\n" for name in names)

    return work


def _set_scenario(parsed: argparse.Namespace) -> ClientCall:
    body = _load_scenario(parsed.file)

    async def work(client: Client) -> str:
        return _render(await client.update(SCENARIOS, "", body), parsed.output)

    return work


def _load_scenario(file: str) -> JsonObject:
    """Of a file, looked at before it is sent.  Raises OptionError, which names what is wrong."""
    from kube32_sim.features.faults.scenario import decode_scenario, format_error, read

    try:
        data = _read_stdin() if file == "-" else read_with_timeout(Path(file).expanduser())
        obj = decode_scenario(data)
        wrong = read(obj.get("spec") or {})[1]
        if wrong:
            raise invalid(GROUP, "FaultScenario", NAME, wrong)
    except OSError as error:
        raise OptionError(f"argument FILE: {file}: {error.strerror}") from error
    except ApiError as error:
        raise OptionError(f"argument FILE: {file}: {format_error(error)}") from error
    metadata = {"name": NAME} | (obj.get("metadata") or {})
    return {"apiVersion": API_VERSION, "kind": "FaultScenario", "metadata": metadata, "spec": obj["spec"]}


def _read_stdin() -> bytes:
    if sys.stdin is None:
        raise CommandError("standard input is closed: there is nothing to read")
    return sys.stdin.buffer.read()


def _show(parsed: argparse.Namespace) -> ClientCall:
    async def work(client: Client) -> str:
        found = (await client.list(SCENARIOS)).items
        if found:
            return _render({"apiVersion": API_VERSION, "kind": "FaultScenario", **found[0]}, parsed.output)
        return NO_FAULTS_MESSAGE if not parsed.output else _render(_EMPTY_LIST, parsed.output)

    return work


_EMPTY_LIST: JsonObject = {"apiVersion": API_VERSION, "kind": "FaultScenarioList", "metadata": {}, "items": []}


def _clear(parsed: argparse.Namespace) -> ClientCall:
    async def work(client: Client) -> str:
        try:
            await client.delete(SCENARIOS, "", NAME)
        except ApiError as error:
            if error.reason != "NotFound" or not error.details:
                raise
        return NO_FAULTS_MESSAGE

    return work


_ACTIONS = {"board": _set_node_fault, "set": _set_scenario, "show": _show, "clear": _clear}


def _render(obj: JsonObject, output: str) -> str:
    if output:
        return format_document(obj, output)
    status = obj["status"]
    rows = [("RULE", "EFFECT", "MATCHED", "HIT")]
    for rule, counts in zip(obj["spec"]["rules"], status["rules"], strict=True):
        rows.append((rule["name"], _format_effect(rule), str(counts["matched"]), str(counts["hit"])))
    head = f"seed {obj['spec'].get('seed') or 0}, {status['requests']} requests since {status['since']}"
    return "\n".join([head, *format_table(rows)]) + "\n"


def _format_effect(rule: JsonObject) -> str:
    """`500 after`, `latency 200ms to 2s`, `watch Expired after 3 events`."""
    from kube32_sim.features.faults.scenario import read

    effect = read({"rules": [rule]})[0].rules[0].effect
    return effect.text
