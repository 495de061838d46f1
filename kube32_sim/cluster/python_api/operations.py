"""Implement the kubectl-like operations that `Kube32` and `AsyncKube32` expose.

References use kubectl syntax: `pod/web`, `deploy/web`, `blinkies.example.com/hall`, or `pods` for all pods. Rejected
requests raise `ApiError`, and invalid arguments raise `ValueError`.
"""

import logging
from collections.abc import Callable, Iterable, Mapping, Sequence
from functools import partial
from typing import Any, Literal, Unpack

import orjson

from kube32_sim.apimachinery.equality import is_json_equal
from kube32_sim.apimachinery.meta import get_name, get_nested
from kube32_sim.apimachinery.mock_defenses.unmocked import timedelta
from kube32_sim.apimachinery.options import LogOptions
from kube32_sim.apimachinery.resources import ResourceType
from kube32_sim.apimachinery.selectors import compile_label_selector
from kube32_sim.apimachinery.serializer import field_validation
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.util.durations import to_seconds
from kube32_sim.apimachinery.util.usage_errors import (
    UsageAssertionError,
    UsageTimeoutError,
    UsageTypeError,
    UsageValueError,
)
from kube32_sim.apis.core.pod.state import get_default_container, is_terminating
from kube32_sim.apiserver.endpoints import bodies
from kube32_sim.apiserver.endpoints.apply_configuration import ApplyConfiguration
from kube32_sim.apiserver.endpoints.log_stream import TRUNCATED_WARNING
from kube32_sim.apiserver.endpoints.patch import Patcher
from kube32_sim.apiserver.loopback import LocalClient
from kube32_sim.apiserver.registry import logs
from kube32_sim.apiserver.registry.interfaces import WriteRequest
from kube32_sim.client import PATCHES, PODS, find_object
from kube32_sim.client.manifests import Manifests, load_objects
from kube32_sim.client.models import Model, check_finite_numbers, convert_models, is_model
from kube32_sim.client.references import (
    DEFAULT_NAMESPACE,
    Reference,
    find_type,
    parse_object_reference,
    parse_reference,
)
from kube32_sim.cluster.engine import Engine
from kube32_sim.cluster.handler_factory import build_warning_rules
from kube32_sim.cluster.python_api.behaviors import BehaviorFields, build_behavior, choose_name
from kube32_sim.cluster.python_api.ineffective_calls import IneffectiveCalls
from kube32_sim.cluster.python_api.matching import find_differences, format_differences, matching
from kube32_sim.cluster.python_api.wait import (
    ConditionWaiter,
    format_event,
    format_section,
    list_events,
    poll_real_time,
)
from kube32_sim.fault_kinds import ApiFaultName, NodeFaultName, PodFaultName
from kube32_sim.features.faults.inject import inject_node_fault, inject_pod_fault, select_nodes
from kube32_sim.features.faults.named import build_rule
from kube32_sim.features.faults.scenario import VERBS, Verb
from kube32_sim.features.history.request_log import ClientRequest
from kube32_sim.features.pacing.concurrent_code import has_concurrent_code
from kube32_sim.features.strict.served import get_served_api
from kube32_sim.features.strict.surface import BodyForm
from kube32_sim.features.strict.warnings import list_ignored_field_warnings
from kube32_sim.kubelet.runtime.exec_functions import ExecFunction
from kube32_sim.kubelet.runtime.explain import list_local_program_hints
from kube32_sim.options.serve import PathLike
from kube32_sim.storage.gc_pause import pause_gc

Objects = list[JsonObject]
ClientRequests = list[ClientRequest]
WaitTarget = str | Mapping[str, Any] | Model | Objects
FIELD_MANAGER = "kube32-test"
LATE_BODY_WAIT = 1.0  # real seconds for which `requests` waits for bodies that are still arriving
DROPPED_STATUS_WARNING = 'the status in the patch was dropped; send it in a patch of its own, with subresource="status"'
TERMINATING_POD_WARNING = (
    "assert_object found the phase Running, but the pod is being deleted, and keeps that phase while it is "
    'terminating; to show that a pod was left alone, call advance("1m") first; if the deletion is '
    'intended, also expect {"metadata": {"deletionTimestamp": ...}}'
)
LOG_UPLOAD_SECONDS = 5.0  # real time; kube32's kubelet uploads logs once a second

log = logging.getLogger("kube32_sim")


def _keep_hints(text: str) -> str:
    return text


class ClusterOperations:
    """High-level cluster operations. They must run in the cluster's event loop.

    Attributes:
        reword_hints: Adapts the remedies in errors and warnings to the way in which the cluster is configured.
        check_programs: Raises if a program that a wait may depend on has failed.
    """

    def __init__(self, engine: Engine) -> None:
        self.engine = engine
        self.ineffective_calls = IneffectiveCalls(engine)
        self.reword_hints: Callable[[str], str] = _keep_hints
        self.check_programs: Callable[[], None] = lambda: None

    @property
    def _client(self) -> LocalClient:
        return self.engine.client.with_identity(FIELD_MANAGER, strict=self.engine.options.strict, warn=self._warn)

    def _warn(self, resource_type: ResourceType, name: str, texts: Iterable[str]) -> None:
        self._report_warnings(f"{resource_type.singular}/{name}" if name else resource_type.singular, texts)

    def _report_warnings(self, subject: str, texts: Iterable[str]) -> None:
        for text in texts:
            log.warning("%s: %s", subject, self.reword_hints(text))
            self.engine.history.log_requests().add_warning(subject, text)

    def _warn_about_ignored_fields(self, resource_type: ResourceType, body: JsonObject, stored: JsonObject) -> None:
        """Warn as HTTP clients are warned, but not of what a board would reject: a test may prepare any cluster."""
        if self.engine.profile.api.warn_about_boards and resource_type.is_stored:
            rules = build_warning_rules(self.engine.profile, self.engine.scheduler)
            texts = list_ignored_field_warnings(resource_type.group_resource, body, stored, rules)
            self._warn(resource_type, get_name(stored), texts)

    def _check_strict(
        self, form: BodyForm, resource_type: ResourceType, body: JsonObject, subresource: str = ""
    ) -> None:
        """In strict mode, raise `ApiError` if real kube32 would reject this write.

        Size limits are checked separately, by the registry.
        """
        served = get_served_api(self.engine.profile.firmware)
        verb = "create" if form == "create" else "patch"
        if self.engine.options.strict and (
            error := served.check_write(verb, resource_type, body, subresource, form=form)
        ):
            raise error

    def _note_write(self, resource_type: ResourceType, namespace: str, name: object) -> None:
        """Count a write like a client's request, so that a test may ask about the object even if it is rejected."""
        namespace = str(namespace) if resource_type.namespaced else ""  # A manifest has not been validated yet.
        self.engine.history.log_names().add(resource_type.group_resource, namespace, str(name or ""))

    async def _wait_until_idle(self) -> None:
        await self.engine.clock.wait_until_idle()

    def _parse_reference(self, reference: str, namespace: str) -> Reference:
        return parse_object_reference(self.engine.registry.table, reference, namespace)

    async def settle(
        self, *, quiet: str | float | timedelta | None = None, timeout: str | float | timedelta | None = None
    ) -> None:
        """Let the simulated controllers and nodes finish their pending work, without advancing the clock.

        To also wait for your own clients, such as an operator, pass `quiet`. The call then returns once they have
        received all watch events and stopped sending requests. On the shared clock, both durations are cluster time.

        Args:
            quiet: How long clients must be silent, in real time, such as `"500ms"`. Lease renewals are ignored.
            timeout: The real time to wait for clients to be quiet. Defaults to 30 seconds more than `quiet`.

        Raises:
            TimeoutError: Clients were not quiet in time. The message names the last request.
        """
        await self.engine.settle(quiet=quiet, timeout=timeout)

    async def advance(self, duration: str | float | timedelta) -> None:
        """Advance the clock by `"330s"`, a number of seconds or a timedelta, and run all due work.

        The fixtures' default clock pauses after each change, until the programs that watch or poll it have been idle
        for the `reaction_time`. These pauses take real time, up to a minute in all. If a program runs as a task in
        your event loop, call `await kube32.aio.advance(...)`.

        A kubelet script cannot send heartbeats during the time that is skipped. Before a long jump, the fixtures'
        default clock therefore waits for one more heartbeat. If that arrives in time, the node stays Ready.

        On the shared clock, an advance is a sleep, during which your programs keep running. It raises TimeoutError if
        no time can be skipped for a real minute.

        Raises:
            ValueError: The duration is invalid, or the cluster is on the real clock.
        """
        await self.engine.advance(duration)

    async def get(self, reference: str, *, namespace: str = DEFAULT_NAMESPACE) -> JsonObject:
        """Return the object for a reference such as `pod/web`. Raise `ApiError` (404) if it does not exist."""
        target = self._parse_reference(reference, namespace)
        await self._wait_until_idle()
        return await self._client.get(target.resource, target.namespace, target.name)

    async def list(
        self, kind: str, *, namespace: str | None = DEFAULT_NAMESPACE, labels: str = "", fields: str = ""
    ) -> Objects:
        """List the objects of a resource type.

        Args:
            kind: A type such as `pods` or `blinkies.example.com`.
            namespace: The namespace, or None for all namespaces.
            labels: A label selector such as `app=web`.
            fields: A field selector such as `spec.nodeName=esp32-node-01`.
        """
        resource_type = find_type(self.engine.registry.table, kind)
        _check_selectors(labels=labels, fields=fields)
        target_namespace = (namespace or "") if resource_type.namespaced else ""
        resource = Reference(resource_type, target_namespace, "").resource
        await self._wait_until_idle()
        result = await self._client.list(resource, target_namespace, label_selector=labels, field_selector=fields)
        if not result.items:
            self.ineffective_calls.note_empty_answer("list", kind, namespace=target_namespace)
        return result.items

    async def create(self, obj: Mapping[str, Any] | Model, *, namespace: str = DEFAULT_NAMESPACE) -> JsonObject:
        """Create a dict or a model such as `V1Pod`, and return the stored object. Unknown fields are rejected.

        As in Kubernetes, a pod's `status` is dropped. To decide what the pod does, use `set_behavior`.
        """
        manifests = tuple(load_objects(obj, self.engine.registry.table))
        if len(manifests) != 1:
            raise UsageValueError(f"create() takes one object, not {len(manifests)}; call it for each, or use apply()")
        check_finite_numbers(manifests[0], manifests[0]["kind"])
        body = orjson.dumps(manifests[0])
        manifest = orjson.loads(body)  # The in-process client takes only JSON values, and no dates or enums.
        resource_type = self._resolve_resource_type(manifest)
        target_namespace = self._resolve_namespace(manifest, namespace)
        name = (manifest.get("metadata") or {}).get("name")
        self._note_write(resource_type, target_namespace, name)
        self._check_strict("create", resource_type, manifest)
        # The in-process client would drop unknown fields without an error.
        bodies.decode_body(body, "application/json", resource_type, field_validation.STRICT)
        await self._wait_until_idle()
        resource = Reference(resource_type, target_namespace, "").resource
        # Hold the warnings back, because a generated name is known only once the object exists.
        warnings: list[str] = []
        client = self.engine.client.with_identity(
            FIELD_MANAGER, strict=self.engine.options.strict, warn=lambda _type, _name, texts: warnings.extend(texts)
        )
        try:
            stored = await client.create(resource, target_namespace if resource_type.namespaced else "", manifest)
            name = get_nested(stored, "metadata.name")
        finally:
            self._warn(resource_type, name or "", warnings)
        self._warn_about_ignored_fields(resource_type, manifest, stored)
        return stored

    async def apply(self, manifests: Manifests, *, namespace: str = DEFAULT_NAMESPACE) -> Objects:
        """Apply manifests in order, like `kubectl apply --server-side --force-conflicts`.

        As in Kubernetes, a pod's `status` is dropped. To decide what the pod does, use `set_behavior`.

        Args:
            manifests: A dict, a model such as `V1Pod`, YAML or JSON text, a file or directory, or a list of these.
            namespace: The namespace for objects that do not specify one.

        Returns:
            The stored objects.
        """
        with pause_gc():  # With large CRDs, collections would take a fifth of the time and free nothing.
            # Read everything first, so that a syntax error applies nothing.
            objects = tuple(load_objects(manifests, self.engine.registry.table))
            for obj in objects:
                check_finite_numbers(obj, f"{obj['kind']} {get_nested(obj, 'metadata.name')}")
            return [await self._apply(obj, namespace) for obj in objects]

    async def _apply(self, obj: JsonObject, namespace: str) -> JsonObject:
        resource_type = self._resolve_resource_type(obj)
        name = (obj.get("metadata") or {}).get("name")
        if not isinstance(name, str):
            raise UsageValueError(
                f"{resource_type.kind}: metadata.name must be a string; to use generateName, call create()"
            )
        target_namespace = self._resolve_namespace(obj, namespace) if resource_type.namespaced else ""
        self._note_write(resource_type, target_namespace, name)
        self._check_strict("apply", resource_type, obj)
        if not resource_type.is_stored:
            return await self._apply_virtual(Reference(resource_type, target_namespace, name), obj)
        warnings: list[str] = []
        request = WriteRequest(
            resource_type,
            target_namespace,
            name,
            manager=FIELD_MANAGER,
            strict=self.engine.options.strict,
            warn=warnings.extend,
        )
        await self._wait_until_idle()
        configuration = ApplyConfiguration(orjson.dumps(obj), resource_type, field_validation.STRICT)
        await self.engine.registry.apply(request, configuration, force=True)
        self._warn(resource_type, name, dict.fromkeys(warnings))
        resource = Reference(resource_type, target_namespace, name).resource
        stored = await self._client.get(resource, target_namespace, name)
        self._warn_about_ignored_fields(resource_type, obj, stored)
        if is_terminating(stored):  # kubectl warns too. A test could take the old object's status for a new one's.
            text = 'the object is being deleted; to create it again, first call wait_for(..., "delete")'
            self._warn(resource_type, name, [text])
        return stored

    async def _apply_virtual(self, target: Reference, obj: JsonObject) -> JsonObject:
        """Replace an object that is not stored, and therefore has no managed fields to merge."""
        resource_type = target.resource_type
        if "update" in resource_type.verbs:
            await self._wait_until_idle()
            return await self._client.update(target.resource, target.namespace, obj)
        remedy = "call create() instead" if "create" in resource_type.verbs else "it is read-only"
        raise UsageValueError(f"a {resource_type.kind} cannot be applied; {remedy}")

    def _resolve_resource_type(self, obj: Mapping[str, Any]) -> ResourceType:
        group, _, version = obj["apiVersion"].rpartition("/")
        resource_type = self.engine.registry.table.get_by_kind(group, version, obj["kind"])
        if resource_type is None:
            raise UsageValueError(
                f"unknown kind {obj['kind']} in version {obj['apiVersion']}; "
                "if it is a custom resource, apply its CustomResourceDefinition first"
            )
        return resource_type

    @staticmethod
    def _resolve_namespace(obj: Mapping[str, Any], namespace: str) -> str:
        return (obj.get("metadata") or {}).get("namespace") or namespace

    async def patch(
        self,
        reference: str,
        patch: Mapping[str, Any] | Model,
        *,
        namespace: str = DEFAULT_NAMESPACE,
        subresource: str = "",
    ) -> JsonObject:
        """Apply a JSON merge patch to an object or to a subresource such as `status`, and return the result.

        As with `kubectl patch --type=merge`, a list in the patch replaces the whole list. Unknown fields are rejected.
        If the type has a `status` subresource, only a patch with `subresource="status"` changes the status.
        """
        body = convert_models(patch)
        if not isinstance(body, dict):
            raise UsageTypeError(f"patch must be a mapping (a JSON merge patch), not {type(patch).__name__}")
        check_finite_numbers(body, reference)
        target = self._parse_reference(reference, namespace)
        patchable = [item.name for item in target.resource_type.subresources if "patch" in item.verbs]
        if subresource and subresource not in patchable:
            choices = f"must be one of {', '.join(patchable)}" if patchable else "none can be patched"
            raise UsageValueError(f"invalid subresource {subresource!r} of {target.resource_type.plural}: {choices}")
        await self._wait_until_idle()
        self._check_strict("merge", target.resource_type, body, subresource)
        stored = await self._client.patch(
            target.resource,
            target.namespace,
            target.name,
            body,
            subresource=subresource,
            validation=field_validation.STRICT,
        )
        if not subresource:
            self._warn_about_ignored_fields(target.resource_type, body, stored)
            if "status" in patchable and _was_status_dropped(target.resource_type, body, stored):
                self._warn(target.resource_type, target.name, [DROPPED_STATUS_WARNING])
        return stored

    async def delete(
        self, reference: str, *, namespace: str = DEFAULT_NAMESPACE, grace_period: int | None = None
    ) -> None:
        """Request deletion of an object. Use `wait_for(reference, "delete")` to wait for its removal.

        `grace_period` is in seconds. With 0, graceful termination is skipped, but finalizers still apply.
        """
        target = self._parse_reference(reference, namespace)
        await self._wait_until_idle()
        options: JsonObject = {"propagationPolicy": "Background"}  # as in kubectl
        if grace_period is not None:
            options["gracePeriodSeconds"] = grace_period
        self._note_write(*target)
        await self._client.delete(target.resource, target.namespace, target.name, options=options)

    async def events(self, reference: str = "", *, namespace: str | None = DEFAULT_NAMESPACE) -> Objects:
        """Return the events in a namespace, sorted by their last occurrence, oldest first.

        Unlike `list("events")`, this includes those that the server has expired after an hour, or dropped in strict
        mode or with their namespace. So a test can show that something never happened. A namespace that is created
        again begins without the events of the earlier one.

        Args:
            reference: Return only the events about an object such as `pod/web`, or about a type such as `pods`.
            namespace: The namespace, or None for all namespaces. It is ignored for cluster-scoped types, such as nodes.

        Raises:
            RuntimeError: The log of expired events overflowed, and lost some about this type.
        """
        target = parse_reference(self.engine.registry.table, reference, namespace or "") if reference else None
        await self._wait_until_idle()
        if target is not None and not target.resource_type.namespaced:
            namespace = None
        kind, name = (target.resource_type.kind, target.name) if target else ("", "")
        if self.engine.history.log_events().has_lost(namespace or "", kind):
            raise RuntimeError(
                "the log of expired events overflowed and may have lost matching ones; ask for another type or "
                'namespace, or call list("events") for those that the server still has'
            )
        events = await list_events(self.engine, namespace or "", kind, name)
        if not events:
            self.ineffective_calls.note_empty_answer("events", reference, namespace=namespace, target=target)
        return events

    async def requests(
        self, verb: Verb | Literal[""] = "", reference: str = "", *, namespace: str | None = None
    ) -> ClientRequests:
        """Return the requests that clients have sent over HTTP, oldest first, as in `requests("create", "pods")`.

        Use this to check what your code asked the API server to do, even if it was rejected. Requests from the
        simulator's own controllers and nodes, and from helpers such as `kube32.apply`, are left out.

        Args:
            verb: `get`, `list`, `watch`, `create`, `update`, `patch`, `delete` or `deletecollection`.
            reference: A type such as `pods`, or an object such as `pod/web`. Its subresources are included.
            namespace: Defaults to all namespaces. It is ignored for cluster-scoped types, such as nodes.

        Raises:
            RuntimeError: The log overflowed and lost matching requests. Or you ask for a name, and the body of a
                create, which holds its name, has not arrived.
        """
        if verb and verb not in VERBS:
            raise UsageValueError(f"invalid verb {verb!r}: must be one of {', '.join(VERBS)}")
        target = parse_reference(self.engine.registry.table, reference) if reference else None
        if target is not None and not target.resource_type.namespaced:
            namespace = None

        def is_selected(request_verb: str, group: str, plural: str) -> bool:
            # A type may be served under another name than it is stored, or not be stored at all, like a TokenReview.
            has_type = target is None or (group, plural) in (
                target.resource_type.group_resource,
                (target.resource_type.group, target.resource_type.plural),
            )
            return has_type and verb in ("", request_verb)

        def is_in_scope(request: ClientRequest) -> bool:
            return is_selected(request.verb, request.group, request.resource) and namespace in (None, request.namespace)

        request_log = self.engine.history.log_requests()
        await poll_real_time(lambda: not any(map(is_in_scope, request_log.list_arriving())), LATE_BODY_WAIT)
        if any(is_selected(*dropped) for dropped in request_log.dropped):
            raise RuntimeError("the request log overflowed and lost matching requests; call clear_requests() earlier")
        name = target.name if target else ""
        if name and any(is_in_scope(request) for request in request_log.list_unnamed()):
            raise RuntimeError(
                f"cannot tell whether a client tried to create {reference}, because the body of a create has not "
                "arrived; ask for the type instead of a name, or call clear_requests() after that request"
            )
        requests = list(filter(is_in_scope, request_log.list_by_name(name) if name else request_log.list_requests()))
        if not requests:
            # A test may check that its code did not create an object, but "pods/eviction" is not meant as one.
            may_be_unknown = verb == "create" and target is not None and not _is_subresource(reference, target)
            named = None if may_be_unknown else target
            self.ineffective_calls.note_empty_answer("requests", verb, reference, namespace=namespace, target=named)
        return requests

    async def clear_requests(self) -> None:
        """Forget the requests that clients have sent so far."""
        self.engine.history.log_requests().clear()

    async def fault(
        self,
        target: str,
        fault: NodeFaultName | PodFaultName = "stopped",
        value: str | int | None = None,
        *,
        container: str = "",
        namespace: str = DEFAULT_NAMESPACE,
        labels: str = "",
    ) -> None:
        """Make a node or a pod fail, as in `fault("pod/web", "oom")`.

        A pod fault happens once, and is `crash`, `oom` or `evict`. A node fault lasts until you call `heal`:

        - `stopped` powers the node off. A kubelet that is not simulated is only cut off, so kill its program instead.
        - `partitioned` leaves the node running, but cuts it off from the API server.
        - `flapping` partitions the node for 20 seconds, connects it for as long, and repeats that.
        - `brownout` resets the node repeatedly.
        - `slow` makes the node respond late.
        - `bad-firmware` makes a board roll back each firmware update, ten seconds after it boots the new image.
        - `memory-pressure` and `disk-pressure` make a Linux node run low on memory or disk space.
        - `shutdown` shuts a Linux node down gracefully.

        With a duration, as in `fault("esp32-node-02", "stopped", "2m")`, `stopped` and `partitioned` end by themselves.

        Args:
            target: The name of a node, or a pod such as `pod/web`.
            fault: One of the faults above.
            value: The exit code for `crash`, the duration of `stopped` or `partitioned`, the period of `flapping`, the
                delay for `slow`, or the time between resets for `brownout`. Write a time as a string such as `"30s"`.
            container: The container for `crash` and `oom`. Defaults to the pod's default container, as in kubectl.
            namespace: The pod's namespace.
            labels: Selects nodes by label, as in `fault("nodes", "flapping", labels="room=barn")`.

        Raises:
            ValueError: The fault is invalid or does not apply, such as `oom` for a pod that is not running.
        """
        if not isinstance(fault, str):
            raise UsageValueError(
                f"invalid fault {fault!r}: must be one of the fault names, such as 'stopped' or 'oom'"
            )
        if "/" in fault:
            raise UsageValueError(f"invalid fault {fault!r}: the target comes first, and the fault second")
        await self._set_fault(target, _join_fault(fault, value), labels, container, namespace)

    async def heal(self, node: str, *, labels: str = "") -> None:
        """Remove the injected fault from a node, or from several, as in `heal("nodes", labels="room=barn")`."""
        await self._set_fault(node, None, labels)

    async def _set_fault(
        self, target: str, fault: str | None, labels: str, container: str = "", namespace: str = DEFAULT_NAMESPACE
    ) -> None:
        if not isinstance(target, str):
            raise UsageTypeError(f"node must be the name of a node, not {type(target).__name__}")
        await self._wait_until_idle()
        # The client is not strict, so that a full store accepts faults.
        client = self.engine.client.with_identity(FIELD_MANAGER, warn=self._warn)
        if labels:
            if target not in ("node", "nodes") or container:
                raise UsageValueError('labels selects nodes, so the target must be "nodes", without a container')
            await inject_node_fault(client, await select_nodes(client, labels), fault)
            return
        reference = self._parse_reference(target if "/" in target else f"node/{target}", namespace)
        kind = reference.resource_type.kind
        if kind == "Pod" and fault is not None:
            await inject_pod_fault(client, reference.namespace, reference.name, fault, container)
        elif kind == "Node" and not container:
            await inject_node_fault(client, [reference.name], fault)
        elif fault is None:
            raise UsageValueError(f"cannot heal {target}: only the faults of nodes last")
        else:
            raise UsageValueError(
                f"cannot inject {fault} into {target}: name a node, or a pod and optionally its container"
            )

    async def api_fault(
        self,
        verb: Verb | Literal["*"],
        resource: str,
        fault: ApiFaultName | int,
        value: str | int | None = None,
        *,
        name: str = "",
        nth: int | None = None,
        times: int | None = 1,
    ) -> None:
        """Disrupt the next matching request of an HTTP client, as in `api_fault("create", "pods", "lost-response")`.

        Use this to test how your code handles API failures. The fault is an HTTP status such as 500, or one of these:

        - `conflict` returns HTTP 409. On a create, it imitates a concurrent update of a ResourceQuota.
        - `reset` resets the connection.
        - `lost-response` applies the write, and then resets the connection.
        - `slow:1s` delays the response.
        - `outage:5s` ends all streams, and fails all requests for that long.

        These faults apply to a watch, a followed log or an exec session:

        - `close:0s` and `reset:2s` end the stream after that time.
        - `silent:1h` sends nothing for that long, and then ends the stream.

        These faults apply only to a watch:

        - `late:1s` delays each event.
        - `expire:1s` withholds events for that long, and then ends the watch with an `ERROR` event with code 410.
        - `close-before:3` closes the watch instead of sending its third event.
        - `expire-before:DELETED` expires the watch instead of sending the first deletion. Both `-before` faults take
          either an event's number or its type.

        A matching stream that is already open counts as the next request, so a fault for streams hits it at once. If a
        fault has to spare such a stream, as a status for `watch` does, you get a warning.

        Durations are in real time, unless the clock is shared. If you leave one out, as in `"slow"`, it defaults to the
        value shown above. The exception is a plain `"reset"`, which resets the connection at once.

        Args:
            verb: A verb such as `create` or `watch`, or `*`.
            resource: A plural name such as `pods`, a subresource such as `pods/log`, or `*`.
            fault: An HTTP status such as 500, or one of the faults above.
            value: The fault's parameter, as a separate argument. If you use a type checker, write `"late", "2s"`
                instead of `"late:2s"`.
            name: A glob pattern for the name in the request's URL.
            nth: Disrupt only the nth matching request from now on.
            times: How many requests to disrupt, or None for all.

        Raises:
            ApiError: The rule is invalid or can never match.
        """
        for argument, text in (("verb", verb), ("resource", resource), ("name", name)):
            if not isinstance(text, str):
                raise UsageTypeError(f"{argument} must be a string, not {type(text).__name__}")
        rule = build_rule(verb, resource, _join_fault(fault, value), name=name, nth=nth, times=times)
        self.engine.faults.add_rule(rule, warn=partial(self._report_warnings, "api_fault"))

    async def clear_api_faults(self) -> None:
        """Stop injecting API faults. This does not repair a watch or other stream that a fault has already hit."""
        self.engine.faults.clear()

    async def set_behavior(self, name: str = "", **fields: Unpack[BehaviorFields]) -> JsonObject:
        """Decide what matching containers do, as in `set_behavior(image="etl:*", reason="OOMKilled")`.

        The simulator does not run images, so use this to describe what their programs would do.

        Call it before the containers start. Once a container is running, you can change only its `probes`, `exec`,
        `http` and `usage`.

        Give each duration as a string such as `"90s"` or `"forever"`, a number of seconds, or a timedelta.

        Args:
            name: The name of the ContainerBehavior object that stores these settings. If you leave names out, the
                latest call that matches a container wins.
            image, command, container: Glob patterns that select containers. By default, all containers match.
            namespace, labels: The pod's namespace, and a label selector such as `app=etl`.
            node, node_labels: A glob pattern for the name of the pod's node, and a selector for that node's labels.
            script: A shell script that stands in for the container's program, and gets its arguments.
            duration: How long the container runs before it exits.
            exit_code, reason, message: The exit code, reason and message with which the container terminates.
            log: The text that the container logs.
            runs: A different result for each run of the container. For example, `[{"exit_code": 1}, {"exit_code": 0}]`
                fails once and then always succeeds. Each dict accepts the five arguments above.
            pull_duration, pull_error: How long the image pull takes, and the message with which it fails.
            user: The ID or name of the image's user, which a Linux node checks for `runAsNonRoot`.
            ready_after: How long the container takes to become ready.
            stop_after: How long the container takes to exit after SIGTERM. This has no effect on a board.
            probes: The results of the container's probes, such as `{"readiness": False}`. Before firmware 0.2, a
                board runs no probes, so use `ready_after="forever"` to keep its container unready.
            usage: What the Metrics API reports for the container, such as `{"cpu": "250m", "memory": "64Mi"}`.
            exec: Answers to exec, such as `[{"command": "pg_isready*", "stdout": "ok", "exit_code": 0}]`.
            http: Replies to HTTP requests, such as `[{"port": 8080, "path": "/health", "status": 200, "body": "ok"}]`.

        Returns:
            The stored ContainerBehavior object.

        Raises:
            TypeError: An argument or one of its keys is unknown, or a value has the wrong type.
            ApiError: A value is invalid. The message names the field of the ContainerBehavior.
        """
        await self.engine.registry.store.catch_up()  # Another server of this store may have just taken a name.
        name = name or choose_name(behavior.name for behavior in self.engine.runtime.behaviors)
        with self.ineffective_calls.track_behavior(name):
            return await self._apply(build_behavior(name, fields), "")

    async def run_locally(
        self,
        *,
        image: str = "",
        container: str = "",
        namespace: str = "",
        labels: str = "",
        command: Sequence[PathLike] | None = None,
        working_dir: PathLike | None = None,
        env: Mapping[str, PathLike] | None = None,
        network: Literal["host", "isolated"] = "host",
        probes: Literal["send", "assume"] = "send",
        volumes: Literal["check", "ignore"] = "check",
    ) -> None:
        """Run matching containers as processes on the host, as in `run_locally(image="op:*", command=["./op"])`.

        Call this before you create the pods, because it does not affect running containers. If several calls match a
        container, the latest one wins. A test gets a warning if its own call applies to no container.

        The processes are not sandboxed: anyone who can create a matching pod can run programs as you. The cluster must
        therefore require authentication, which you can enable with `tls_self_signed=True`.

        Select the containers with at least one of `image`, `container`, `namespace` and `labels`.

        Args:
            image, container: Glob patterns that select containers.
            namespace, labels: The pod's namespace, and a label selector such as `app=etl`.
            command: The command to run instead of the container's own. The container's `args` are appended to it.
            working_dir: A directory on the host. Defaults to the container's `workingDir` if that is in a volume, and
                otherwise to the current directory.
            env: Variables that are added to those of the container, and override them.
            network: With `isolated`, each pod has its own ports, and reaches only the API server. This needs
                unprivileged namespaces on Linux.
            probes: By default, the program receives its pod's HTTP probes, TCP probes and HTTP hooks. If it has no
                server for them, pass `assume` to count them as successful.
            volumes: Protects your files on systems where volumes cannot be mounted. There, a program that writes to a
                volume at `/data` would change your real `/data`, so the container fails if that path exists. On any
                system, it also fails if a block volume's `devicePath` exists. Pass `ignore` to start it anyway.

        Raises:
            ValueError: An argument is invalid, the cluster requires no authentication, or the system cannot
                isolate a network.
        """
        from kube32_sim.kubelet.runtime.local.rules import parse_rule

        match = {"image": image, "container": container, "namespace": namespace, "labelSelector": labels}
        fields = {"command": command, "workingDir": working_dir, "env": env, "network": network, "probes": probes}
        try:
            rule = parse_rule({"match": match, "volumes": volumes, **fields})
        except ValueError as error:
            raise UsageValueError(str(error)) from None
        await self._wait_until_idle()
        await self.engine.add_local_rules([rule])
        self.ineffective_calls.track_rule(rule)

    async def on_exec(self, function: ExecFunction) -> ExecFunction:
        """Register a function that answers `exec` requests. It is returned unchanged, so this works as a decorator.

        The function receives an `ExecRequest`, and returns one of these:

        - Text or bytes, which become the command's output.
        - An `ExecResult`, to also set the exit code or standard error.
        - None, to have the request handled as if this function were not registered.

        The function runs in its own thread, so it may block or call this cluster's methods.

        If the function raises an exception, the command exits with 1. The exception is raised again at the fixture's
        teardown, or at the end of the cluster's `with` block.
        """
        if not callable(function):
            raise UsageTypeError(f"on_exec takes a function, not {type(function).__name__}")
        self.engine.executor.functions.append(function)
        return function

    async def logs(
        self, reference: str, *, namespace: str = DEFAULT_NAMESPACE, container: str = "", previous: bool = False
    ) -> str:
        """Return a container's log, like `kubectl logs`.

        kube32's own kubelet uploads a log shortly after it reports that the container has started or ended. This waits
        up to five real seconds for that upload.

        Args:
            reference: A pod such as `pod/web` or `web`, or a workload such as `job/etl` for its newest pod.
            container: Defaults to the pod's default container, as in kubectl.
            previous: Return the log from before the container's last restart.

        Raises:
            ApiError: The pod or container does not exist, or the container has not started.
        """
        is_pod_name = isinstance(reference, str) and "/" not in reference
        pod = await self._find_pod(f"pod/{reference}" if is_pod_name else reference, namespace)
        options = LogOptions(container or get_default_container(pod), previous)
        registry = self.engine.registry
        request = WriteRequest(find_type(registry.table, "pods"), namespace, pod["metadata"]["name"])
        # Only a script that copies that kubelet's Node can share the clock, which this wait would move.
        if self.engine.options.clock != "shared":
            await poll_real_time(lambda: not logs.is_upload_due(registry, pod, options.container), LOG_UPLOAD_SECONDS)
        try:
            contents = logs.read(registry, request, options)
        except logs.ContainerWaitingError as error:
            wait = f'kube32.wait_for("pod/{request.name}", "jsonpath={{.status.phase}}=Succeeded")'
            error.add_note(f"  hint: logs() does not wait; first call {wait}, or wait for Running")
            raise
        self.engine.history.log_requests().logs_read.add((namespace, request.name))
        warnings = self.engine.missing_logs.list_warnings(namespace, request.name, options)
        if contents and contents.truncated:
            warnings.append(TRUNCATED_WARNING)
        self._warn(request.resource_type, request.name, warnings)
        return b"".join(chunk.text for chunk in contents.chunks).decode(errors="replace") if contents else ""

    async def _find_pod(self, reference: str, namespace: str) -> JsonObject:
        obj = await self.get(reference, namespace=namespace)
        if obj["kind"] == "Pod":
            return obj
        selector = (obj.get("spec") or {}).get("selector")
        if not selector or "template" not in obj["spec"]:
            raise UsageValueError(f"{reference} has no logs; name a pod or a workload such as a Job or a Deployment")
        labels = compile_label_selector(selector).text
        pods = await self.list("pods", namespace=namespace, labels=labels)
        if not pods:
            raise UsageValueError(f"{reference} has no pods")
        return max(pods, key=lambda pod: pod["metadata"]["creationTimestamp"])

    async def wait_for(
        self,
        reference: WaitTarget,
        condition: str | Callable[[JsonObject], object],
        *,
        namespace: str = DEFAULT_NAMESPACE,
        timeout: str | float | timedelta | None = None,
        labels: str = "",
    ) -> Objects:
        """Wait for a condition, like `kubectl wait --for`, and return the matching objects.

        Unlike kubectl, this also waits for an object that does not exist yet, or that matches `labels` only later.

        The wait skips ahead on the cluster's clock, so a five-minute Job finishes in moments. With `clock="real"`, it
        waits in real time instead.

        Your own operator or kubelet script needs real time to react. While one is active, `timeout="20s"` therefore
        also allows it 20 real seconds. This allowance is at most one minute, and only the ticking clock gives it.

        To wait for several objects, pass a type, as in `wait_for("pods", "condition=Ready", labels="app=web")`. The
        wait ends when at least one such pod exists and all of them are Ready.

        The condition is one of these:

        - `condition=Available` or `condition=Ready=False` waits for a status condition.
        - `jsonpath={.status.phase}=Running` waits for a field to have a value.
        - `create` waits until the object exists, and `delete` waits until it is gone. As in kubectl, an object that
          never existed counts as gone, but the fixtures warn about it.
        - `rollout` waits until a rollout is complete, like `kubectl rollout status`.
        - A function receives the object, and returns true to end the wait. It may read fields that are not set yet,
          because a LookupError, TypeError or StopIteration counts as false. Any other exception is raised here.

        A function gets one object at a time, so `lambda pods: len(pods) >= 3` raises a TypeError.
        To wait for three pods, use `wait_for("deployment/web", lambda web: web["status"]["readyReplicas"] >= 3)`.

        A function runs in the cluster's own thread, so it may only read its argument. It cannot call this handle, a
        client or kubectl. Give each object its own `wait_for`, or send your request after the wait.

        Args:
            reference: An object such as `deployment/web`, or a type such as `pods`. You can also pass a dict, a model
                such as `V1Pod`, or the result of `apply`.
            condition: One of the conditions above.
            timeout: How long to wait on the cluster's clock. The default is 10 minutes, which usually pass in a moment.
                It is shorter if time cannot be skipped: 30 seconds with `clock="real"`, and one minute while waiting
                for a `run_locally` process.
            labels: A label selector. If `reference` names an object, the wait goes on until that object matches it,
                unless the condition is `delete`.

        Raises:
            TimeoutError: The condition was not met. The message shows the last observed state and related events. The
                wait fails early if it can no longer succeed, for example because the Job has failed or the rollout has
                exceeded its progress deadline.
        """
        await self._wait_until_idle()
        _check_selectors(labels=labels)
        target, uid = self._resolve_wait_target(reference, namespace)
        if target.name and target.resource_type.namespaced and not target.namespace:  # It would count as deleted.
            raise UsageValueError(f"cannot wait for {target.display_name}; pass the namespace that it is in")
        waiter = ConditionWaiter(self.engine, target, condition, labels, uid)
        objects = await waiter.wait(
            timeout,
            may_others_act=self._may_others_act,
            check_programs=self.check_programs,
        )
        if not objects:  # Only a wait for a deletion ends without any.
            text = reference if isinstance(reference, str) else f"{target.resource_type.singular}/{target.name}"
            self.ineffective_calls.note_empty_answer(
                "wait_for", text, "delete", namespace=target.namespace, target=target
            )
        await self.engine.registry.store.persist_time(self.engine.clock.now())
        return objects

    def _resolve_wait_target(self, reference: Any, namespace: str) -> tuple[Reference, str]:
        """Return what to wait for, and its UID if the caller has passed a stored object."""
        table = self.engine.registry.table
        if not isinstance(reference, Mapping | list) and not is_model(reference):
            return parse_reference(table, reference, namespace), ""
        objects = tuple(load_objects(reference, table))
        name = (objects[0].get("metadata") or {}).get("name") if len(objects) == 1 else None
        if not name:
            raise UsageValueError(
                "wait_for() takes one object that has a name, or a type and labels to wait for several"
            )
        resource_type = self._resolve_resource_type(objects[0])
        target_namespace = self._resolve_namespace(objects[0], namespace) if resource_type.namespaced else ""
        return Reference(resource_type, target_namespace, name), objects[0]["metadata"].get("uid", "")

    def _may_others_act(self) -> bool:
        """Return whether other code may use the API during a wait, for example to recreate a failed Job."""
        # A thread that is older than the cluster, such as a worker of a global pool, counts once any client has acted.
        old_threads = set() if self.engine.history.log_requests().count else self.engine.programs.threads_at_start
        return bool(self.engine.watchers() or self.engine.runtime.local_programs) or has_concurrent_code(old_threads)

    async def wait_for_watch(self, kind: str, *, timeout: str | float | timedelta = 10.0) -> None:
        """Wait until an external client, such as a newly started operator, watches a resource type.

        Raises:
            TimeoutError: No watch was opened within `timeout`, which is real time unless the clock is shared.
        """
        group_resource = find_type(self.engine.registry.table, kind).group_resource
        seconds = to_seconds(timeout)
        with self.engine.clock.track_caller_wait():
            is_watched = await poll_real_time(lambda: self.engine.watchers(group_resource), seconds)
        if not is_watched:
            message = f"timed out after {seconds:g}s waiting for an external client to watch {kind}"
            hints = [f"  hint: {hint}" for hint in list_local_program_hints(self.engine.runtime)]
            raise UsageTimeoutError("\n".join([message, *hints]))

    async def assert_object(self, reference: str, expected: Any, *, namespace: str = DEFAULT_NAMESPACE) -> JsonObject:
        """Assert that an object has the fields in `expected`, and return the object. Other fields are ignored.

        A deleted pod is Running until it has stopped. If you expect that phase of such a pod, you get a warning, unless
        you also expect its `deletionTimestamp`.

        Raises:
            AssertionError: The object is missing or differs. The message lists the differences and recent events.
        """
        target = self._parse_reference(reference, namespace)
        await self._wait_until_idle()
        obj = await find_object(self._client, target.resource, target.namespace, target.name)
        if obj is None:
            raise UsageAssertionError(f"{target.display_name} does not exist; expected {expected!r}")
        differences = [*find_differences(expected, obj)]
        if differences:
            lines = [
                f"{target.display_name} does not match the expected fields",
                *(f"  {line}" for line in format_differences(differences)),
            ]
            events = await list_events(self.engine, target.namespace, target.resource_type.kind, target.name)
            lines += format_section("events", [format_event(event) for event in events], last=True)
            raise UsageAssertionError("\n".join(lines))
        if target.resource == PODS and _overlooks_deletion(expected, obj):
            self._warn(target.resource_type, target.name, [TERMINATING_POD_WARNING])
        return obj


def _was_status_dropped(resource_type: ResourceType, patch: JsonObject, stored: JsonObject) -> bool:
    """Return whether the status in a merge patch would still change the object that the patch has produced."""
    if "status" not in patch:
        return False
    # Decode both sides with a Patcher, so that a count of 0 or another spelling of a time or quantity is no change.
    patcher = Patcher(orjson.dumps({"status": patch["status"]}), PATCHES["merge"], resource_type)
    patched, _ = patcher.apply(stored, field_validation.IGNORE, "status")
    unchanged, _ = Patcher(b"{}", PATCHES["merge"], resource_type).apply(stored, field_validation.IGNORE, "status")
    return not is_json_equal(patched.get("status") or {}, unchanged.get("status") or {})


def _overlooks_deletion(expected: Any, pod: JsonObject) -> bool:
    """Return whether an expectation that a terminating pod meets requires the phase Running, but not the deletion."""
    if not is_terminating(pod) or pod["status"].get("phase") != "Running":
        return False
    # An expectation can hold models and `matching` at any depth, so try it on changed pods instead of searching it.
    requires_running = matching(expected) != pod | {"status": pod["status"] | {"phase": "Unknown"}}
    metadata = {name: value for name, value in pod["metadata"].items() if name != "deletionTimestamp"}
    requires_deletion = matching(expected) != pod | {"metadata": metadata}
    return requires_running and not requires_deletion


def _check_selectors(**selectors: object) -> None:
    for name, value in selectors.items():
        if not isinstance(value, str):
            raise UsageTypeError(f'{name} must be a selector such as "key=value", not {type(value).__name__}')


def _is_subresource(reference: str, target: Reference) -> bool:
    """Return whether a reference is spelled as `api_fault` spells a subresource, such as `pods/log`."""
    resource_type = target.resource_type
    return any(reference == f"{resource_type.plural}/{each.name}" for each in resource_type.subresources)


def _join_fault(fault: str | int, value: str | int | None) -> str:
    """Write a fault and its value as annotations and the command line do, such as `slow:5s`."""
    return str(fault) if value is None else f"{fault}:{value}"
