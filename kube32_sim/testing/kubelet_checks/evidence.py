"""Explain a failure by the requests that the server rejected, its warnings and the script's output."""

from __future__ import annotations

import re

from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.apimachinery.group_resources import PODS
from kube32_sim.apimachinery.types import GroupResource, JsonObject
from kube32_sim.testing.kubelet_checks.bench import WRITE_METHODS, Bench, CheckError

MAX_OUTPUT_LINES = 10
MAX_WARNINGS = 5
MAX_REASON_LENGTH = 300
_TYPE_ERROR = re.compile(
    r"cannot unmarshal (?P<actual>\w+) into Go struct field \w*\.(?P<field>\S+) of type (?P<type>\S+)"
)
_LONG_QUOTATION = re.compile(r'"\{(?:[^"\\]|\\.){80,}"')


def explain_rejected_write(bench: Bench, resource: GroupResource) -> CheckError | None:
    """Explain a malformed write to a resource, if there was one. Only the latest try of a request counts."""
    latest = {f"{WRITE_METHODS[each.verb]} {each.uri}": each for each in bench.list_writes(resource)}
    for line, request in latest.items():
        rejection = f"the server rejected {line} with {request.code}"
        if request.code == 415:
            media_type = "application/merge-patch+json" if request.verb == "patch" else "application/json"
            return CheckError(rejection, f"send the header Content-Type: {media_type}")
        if request.code in (400, 403, 405, 422):
            return CheckError(_shorten(request.message), f"correct that, because {rejection}")
    return None


def explain_misplaced_status(bench: Bench, pod: JsonObject) -> CheckError | None:
    """Explain that the latest report of a pod's status went to the pod itself, if it did."""
    for request in reversed(bench.list_writes(PODS)):
        if (request.namespace, request.name) != (pod["metadata"]["namespace"], pod["metadata"]["name"]):
            continue
        if request.subresource:
            break
        # The body of a JSON patch is a list, and one of an unknown media type has not been decoded.
        if not isinstance(request.body, dict) or "status" in request.body:
            line = f"{WRITE_METHODS[request.verb]} {request.uri.partition('?')[0]}"
            return CheckError(f"{line} cannot change the pod's status", f"use {line}/status")
    return None


def explain_unparsed_request(bench: Bench) -> CheckError | None:
    """Explain the latest request that the HTTP parser rejected, if there was one."""
    error = bench.cluster.get_last_parse_error()
    if error is None:
        return None
    remedy = "send plain HTTP with a Host header, CRLF line ends, and a Content-Length that counts the body's bytes"
    return CheckError(f"the server answered {error.code}: {error.message.removesuffix('.')}", remedy)


def describe_failure(bench: Bench, error: CheckError | ApiError) -> str:
    """Return one line with the reason and the remedy, followed by lines of evidence."""
    summary = str(error) if bench.exit_code is None else f"the script exited with status {bench.exit_code}, and {error}"
    lines = [summary, f"Expected: {bench.expected}"]
    requests = bench.requests.list_requests()
    if rejected := next((request for request in reversed(requests) if request.message), None):
        reason = _shorten(rejected.message)
        lines.append(f"Last rejected request: {rejected.verb} {rejected.uri}: {rejected.code} {reason}")
    if unparsed := bench.cluster.get_last_parse_error():
        lines.append(f"Last request that the HTTP parser rejected: {unparsed.code} {unparsed.message}")
    warnings = dict.fromkeys(text for request in requests for text in request.warnings)
    lines += [f"Warning: {text}" for text in warnings][-MAX_WARNINGS:]
    if bench.script and (output := bench.script.output.decode(errors="replace").expandtabs().splitlines()):
        lines += ["Last output:", *(f"  {line}" for line in output[-MAX_OUTPUT_LINES:])]
    return "\n".join(lines)


def _shorten(message: str) -> str:
    """Reduce the server's message to its reason. For a patch, it quotes the whole object before it gives one."""
    if match := _TYPE_ERROR.search(message):
        return f"{match['field']} must be of type {match['type']}, not {match['actual']}"
    reason = " ".join(_LONG_QUOTATION.sub('"{...}"', message).split())
    return reason if len(reason) <= MAX_REASON_LENGTH else f"{reason[:MAX_REASON_LENGTH]}..."
