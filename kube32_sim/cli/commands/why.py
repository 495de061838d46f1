"""`kube32-sim why`: a pod's chain of causes, the oldest first."""

from __future__ import annotations

import argparse
from collections import Counter

from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.util.clock import parse_time, rfc3339
from kube32_sim.apimachinery.util.durations import format_duration
from kube32_sim.apimachinery.util.terminal import escape_unprintable, format_table
from kube32_sim.apis.sim import API_VERSION
from kube32_sim.cli.commands.output import format_document, write_stdout
from kube32_sim.cli.commands.requests import call_server
from kube32_sim.client import EXPLANATIONS
from kube32_sim.client.kubeconfig import find_access
from kube32_sim.options import OptionError

POD_ALIASES = ("pod", "pods", "po")
MAX_NODES = 10
"""Nodes that are told of one by one; of more, how many have which reason."""


def run(parsed: argparse.Namespace) -> int:
    """The exit code; OptionError for what is no pod, CommandError where there is no answer."""
    name = _parse_pod_name(parsed.pod)
    access = find_access(parsed.server, parsed.kubeconfig, context=parsed.context)
    namespace = parsed.namespace or access.namespace or "default"
    pod = {"namespace": namespace, "name": name} | ({"uid": parsed.uid} if parsed.uid else {})
    body = {"apiVersion": API_VERSION, "kind": "Explanation", "spec": {"pod": pod}}
    answer = call_server(
        access, lambda client: client.create(EXPLANATIONS, "", body), lambda error: _explain_error(access.server, error)
    )
    write_stdout(_render(answer, parsed.output))
    return 0


def _parse_pod_name(given: str) -> str:
    kind, slash, name = given.rpartition("/")
    if slash and kind.lower() not in POD_ALIASES:
        raise OptionError(f"{given}: only pods are explained: pod/NAME")
    if not name:
        raise OptionError(f"{given!r} names no pod: pod/NAME")
    return name


def _explain_error(server: str, error: ApiError) -> str:
    if error.code == 404 and not error.message.startswith("pods "):
        return f"{server} explains nothing: it is no simulator, or one of an older version"
    return error.message if error.code == 404 else ""


# printing


def _render(answer: JsonObject, output: str) -> str:
    if output:
        return format_document(answer, output)
    status = answer["status"]
    pod, causes = status["pod"], status.get("causes", [])
    lines = [f"pod/{pod['name']} in {pod['namespace']}: {status.get('summary', '')}", ""]
    now = parse_time(status["now"])
    lines += [line for number, cause in enumerate(causes) for line in _format_cause(number, cause, pod["uid"], now)]
    lines += _format_node_reasons(status)
    lines += [f"Note: {note}." for note in status.get("notes", [])]
    return "\n".join(map(escape_unprintable, lines)) + "\n"


def _format_cause(number: int, cause: JsonObject, uid: str, now: float) -> list[str]:
    """A cause in two lines: when, what it is called, of what; then the sentence."""
    at, about = parse_time(cause["time"]), cause.get("about", {})
    age = format_duration(max(0.0, round(now - at, 1)))
    what = f"{about.get('kind', '').lower()}/{about.get('name', '')}"
    facts = [what if about.get("uid") != uid else "this pod", f"by {cause['actor']}"]
    if cause.get("revision"):
        facts.append(f"revision {cause['revision']}")
    because = [str(place + 1) for place in cause.get("because", [])]
    if because:
        facts.append(f"because of {' and '.join(because)}")
    if cause.get("source", "Recorded") != "Recorded":
        facts.append(f"told by {'an event' if cause['source'] == 'Event' else 'the pod itself'}")
    head = f"{number + 1:>3}  {rfc3339(at)} ({age} ago)  {cause['reason']}: {', '.join(facts)}"
    return [head, f"     {cause.get('message', '')}"]


def _format_node_reasons(status: JsonObject) -> list[str]:
    nodes = status.get("nodes", [])
    if not nodes:
        return []
    lines = ["", "What the nodes say now (`kube32-sim preview -o wide` tells amounts):"]
    if len(nodes) <= MAX_NODES and not status.get("nodesLeftOut"):
        return lines + [f"     {line}" for line in format_table([(node["name"], node["reason"]) for node in nodes])]
    counted = Counter(node["reason"] for node in nodes).most_common()
    lines += [f"     {count} nodes: {reason}" for reason, count in counted]
    return lines + ([f"     and {status['nodesLeftOut']} more"] if status.get("nodesLeftOut") else [])
