"""Keep for `why` the reason why a status report was refused or partly dropped. Kubelets rarely print the response."""

import re
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import dataclass

from aiohttp import web

from kube32_sim.apimachinery.errors import ApiError, shorten_message
from kube32_sim.apimachinery.group_resources import NODES, PODS
from kube32_sim.apimachinery.leniency import UNKNOWN_SUFFIX_MSG
from kube32_sim.apimachinery.meta import get_nested
from kube32_sim.apimachinery.output.terminal import format_names
from kube32_sim.apimachinery.paths import Endpoint, RequestInfo, RequestTarget
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.warning_log import WarningLog
from kube32_sim.apis.core.node_state import has_simulated_kubelet
from kube32_sim.apiserver.endpoints.board_requests import MISPLACED_STATUS_WARNING, parse_json_object
from kube32_sim.apiserver.endpoints.request_context import HandlerFunc, RequestContext, read_body
from kube32_sim.apiserver.registry.registry import Registry
from kube32_sim.apiserver.registry.report_problems import Quantity
from kube32_sim.storage.objects import StoredObject

_MAX_REASON_LENGTH = 700
_MISTAKE_CODES = (400, 401, 403, 405, 415, 422)  # A correct kubelet also gets 404 and 409, so those are not logged.
# Like upstream's, this error quotes the whole patched object, which buries the reason and may hold credentials.
_QUOTED_OBJECT = re.compile(r'^ "" is invalid: patch: Invalid value: ".*[}\]]": ')
_STATUS_FIELDS = ("phase", "conditions", "containerStatuses", "podIP", "hostIP", "capacity", "allocatable", "addresses")
_STATUS_KEY = re.compile(f'"(?:status|{"|".join(_STATUS_FIELDS)})"'.encode())
_WRITE_VERBS = ("create", "update", "patch")


@dataclass(frozen=True)
class StatusReports:
    """Observes writes to a status, and those to a Node or Pod itself that contain one."""

    registry: Registry
    log: WarningLog

    async def observe_refusal(self, request: web.BaseRequest, info: RequestInfo, error: ApiError) -> None:
        """Log and record a refused report. This is no middleware, because that sees only authorized requests."""
        if error.code not in _MISTAKE_CODES or info.verb not in _WRITE_VERBS:
            return
        node = self._find(info, info.name) if (info.group, info.plural) == NODES else None
        if await _is_report(request, info, node):
            message = shorten_message(_QUOTED_OBJECT.sub("", error.message), _MAX_REASON_LENGTH)
            message = message.removeprefix(f"{error.code}: ")  # Upstream's message for 415 starts with the code.
            reason = f"the server refused a status report with {error.code}: {message}"
            name = info.name or (error.details or {}).get("name", "")  # The path of a registration has no name.
            self.log.warn(reason, subject=f"{request.method} {request.rel_url.raw_path}", name=name)
            if stored := self._find(info, info.name):
                self.registry.report_problems.record(stored.get_object(), [reason], {})

    def wrap(self, handler: HandlerFunc, endpoint: Endpoint, target: RequestTarget) -> HandlerFunc:
        """Wrap the handler of writes to a Node or Pod, to record what an accepted report has lost."""

        async def handle(context: RequestContext, accept: str) -> web.StreamResponse:
            response = await handler(context, accept)
            stored = self._find(context.info, context.info.name)
            # Every report that loses something gets a warning, so the others need not be parsed again.
            if context.warnings or (stored is not None and stored.uid in self.registry.report_problems):
                await self._record_accepted(context)
            return response

        is_relevant = target.resource_type.group_resource in (NODES, PODS) and endpoint.subresource in ("", "status")
        return handle if is_relevant and endpoint.verb in _WRITE_VERBS else handler

    async def _record_accepted(self, context: RequestContext) -> None:
        body = parse_json_object(await read_body(context.request))
        stored = self._find(context.info, context.info.name or str(get_nested(body, "metadata.name")))
        if stored is not None and "dryRun" not in context.query and await _is_report(context.request, context.info):
            problems = [shorten_message(text, _MAX_REASON_LENGTH) for text in _describe_dropped(body, context.warnings)]
            obj = stored.get_object()
            self.registry.report_problems.record(obj, problems, _find_zeroed(obj.get("status", {}), context.warnings))

    def _find(self, info: RequestInfo, name: str) -> StoredObject | None:
        resource = (info.group, info.plural)
        if not self.registry.table.serves(resource):  # A refused request may name any resource.
            return None
        return self.registry.store.get(resource, f"{info.namespace}/{name}".removeprefix("/"))


async def _is_report(request: web.BaseRequest, info: RequestInfo, node: StoredObject | None = None) -> bool:
    """Return whether a write is meant to change a status. `node` is the Node that it has failed to change."""
    resource = (info.group, info.plural)
    if info.subresource or not (resource == NODES or (resource, info.verb) == (PODS, "patch")):
        return info.subresource == "status"
    if not request.content.is_eof():
        # After an early refusal the body may never arrive. Most writes to a script's Node are its heartbeats.
        return node is not None and not node.summarize(has_simulated_kubelet)
    with suppress(ApiError, web.HTTPRequestEntityTooLarge):
        data = await read_body(request)
        body = parse_json_object(data)
        # A malformed body can only be searched. In any other, a label named `status` must not count.
        has_status = body.keys() & {"status", *_STATUS_FIELDS} if body else _STATUS_KEY.search(data)
        # A client that edits an object often sends back the status that it has read.
        is_edit = b'"spec"' in data if resource == PODS else node is not None and _edits_node(body, node.get_object())
        return bool(has_status) and not is_edit
    return False


def _edits_node(body: JsonObject, node: JsonObject) -> bool:
    """Return whether a body that has a status comes from a client that edits the Node, and not from its kubelet."""
    if has_simulated_kubelet(node):
        return "metadata" in body or "spec" in body
    paths = ("metadata.labels", "metadata.annotations", "metadata.finalizers", "spec")
    was_read = bool(get_nested(body, "metadata.uid"))
    return was_read and any((get_nested(body, path) or None) != (get_nested(node, path) or None) for path in paths)


def _describe_dropped(body: JsonObject, warnings: list[str]) -> Iterator[str]:
    if fields := [name for name in _STATUS_FIELDS if name in body]:
        yield (
            f'the server dropped {format_names(fields)} from a status report, because the body has no "status" wrapper '
            'around them; send {"status": {...}}'
        )
    if MISPLACED_STATUS_WARNING in warnings:
        yield f"the server dropped a status report: {MISPLACED_STATUS_WARNING}"
    if unknown := [text for text in warnings if text.startswith('unknown field "status.')]:
        yield f"the server dropped a part of a status report: {format_names(unknown)}; check the spelling and the case"


def _find_zeroed(status: JsonObject, warnings: list[str]) -> dict[Quantity, str]:
    """Return the warnings about the quantities of a status that were stored as 0. Each starts with its field's path."""
    by_path = {text.partition(": ")[0]: text for text in warnings if text.endswith(UNKNOWN_SUFFIX_MSG)}
    quantities = ((field, name) for field in ("capacity", "allocatable") for name in status.get(field, ()))
    return {(field, name): text for field, name in quantities if (text := by_path.get(f"status.{field}.{name}"))}
