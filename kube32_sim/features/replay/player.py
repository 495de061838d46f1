"""Replay a recording in a private cluster, and track where and why its pods are placed."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from contextlib import AbstractAsyncContextManager
from dataclasses import dataclass, field, replace
from typing import Any, NamedTuple, Protocol, TypeVar
from urllib.parse import parse_qsl, quote, unquote

from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.apimachinery.group_resources import PODS
from kube32_sim.apimachinery.paths import RequestInfo
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.util.clock import EPOCH, Clock, RealClock, format_rfc3339
from kube32_sim.apimachinery.util.ids import IdGenerator
from kube32_sim.apis.sim.annotations import RUNS_AS
from kube32_sim.client.http import HttpClient
from kube32_sim.client.kubeconfig import Access
from kube32_sim.features.replay.audit import METHODS, AuditEntry
from kube32_sim.features.replay.files import Recording
from kube32_sim.features.replay.history import BOUND, GONE, PlacementStep, PlacementTracker, summarize_existing_pod
from kube32_sim.features.snapshot import load
from kube32_sim.features.why import JournalIndex, causal_chain
from kube32_sim.features.why.journal import CREATED, Journal, JournalEntry
from kube32_sim.kubelet.imported_nodes import format_runs_as_annotation
from kube32_sim.options import (
    DEFAULT_PROFILE,
    RENEWALS_PER_LEASE,
    SERVE_OPTIONS,
    OptionError,
    ServeOptions,
    format_invalid_value,
)
from kube32_sim.storage.interface import Store
from kube32_sim.storage.objects import Event


class ObservedStep(NamedTuple):
    """A placement step, with the pod's UID and the revision of the write that caused the step."""

    step: PlacementStep
    uid: str
    revision: int


def add_reasons(observed: Sequence[ObservedStep], journal: Iterable[JournalEntry]) -> list[PlacementStep]:
    """Return the steps with missing reasons filled in from the journal."""
    index = JournalIndex(journal)
    return [item.step if item.step.why else replace(item.step, why=_find_reason(index, item)) for item in observed]


def _find_reason(index: JournalIndex, observed: ObservedStep) -> str:
    history = index.list_by_uid(observed.uid)
    write = next((item for item in history if item.entry.revision == observed.revision), None)
    # Use the write that started the deletion.
    if observed.step.what == GONE and (write is None or not write.entry.starts_deletion):
        write = next((item for item in history if item.entry.starts_deletion), write)
    if write is None:
        return ""
    entry = write.entry
    placement = entry.placement or (entry.cause.placement if entry.cause is not None else None)
    if observed.step.what == BOUND and placement is not None:
        return causal_chain.format_score(placement)
    if entry.action == CREATED:
        return causal_chain.describe_placement(entry)[2]
    return causal_chain.describe_write(entry, predecessor=None)[2]


PROGRAM = "kube32-sim-replay"
_EXPECTED_NOTES = ("computed from Services and Pods", "now run by simulated kubelets")
"""Suffixes of the import notes that every recording produces, which are not worth printing."""
_KUBELET_AGENT_PREFIX = "kubelet/"
_SIM_AGENT_SUFFIX = "(kube32-sim)"  # ends the user agent of this project's clients
_SERVER_SET_FIELDS = ("uid", "resourceVersion", "creationTimestamp", "generation", "managedFields", "selfLink")
"""Metadata fields that are only valid in the recorded cluster."""


class ReplayTarget(Protocol):
    """The parts of a running cluster that a replay uses."""

    access: Access
    clock: Clock
    ids: IdGenerator
    journal: Journal
    store: Store

    async def settle(self) -> None: ...

    async def advance(self, duration: float) -> None: ...


C = TypeVar("C", bound=ReplayTarget)


@dataclass(slots=True)
class ReplayResult:
    """The outcome of a replay.

    Attributes:
        skipped: Number of requests not replayed: failed ones, dry runs and writes by simulated kubelets.
        rejected: A message for each request that succeeded in the recording but failed in the replay.
    """

    steps: list[PlacementStep] = field(default_factory=list)
    requests: int = 0
    skipped: int = 0
    rejected: list[str] = field(default_factory=list)
    notes: list[str] = field(default_factory=list)


def build_replay_options(recording: Recording, **overrides: Any) -> ServeOptions:
    """Return the recorded server's options with `overrides` applied. Raises OptionError if invalid."""
    values: dict[str, Any] = {"port": 0, "nodes": 0, "clock": "virtual"}
    for name, text in recording.options.items():
        if name not in SERVE_OPTIONS:
            raise OptionError(f"the recording uses option {name!r}, which this version does not support")
        try:
            values[name] = SERVE_OPTIONS[name].type.parse(text)
        except ValueError as error:
            raise OptionError(format_invalid_value(f"the recording's option {name}", text, str(error))) from None
    if not recording.is_audit_log and 0 < recording.start < EPOCH:  # Loading the state only moves the clock forward.
        values["start_time"] = format_rfc3339(recording.start)
    if "eviction_timeout" in values and "lease_interval" not in values:
        _migrate_legacy_timeouts(values)
    recorded = recording.state.profile if recording.is_audit_log else values.get("profile", DEFAULT_PROFILE)
    if recorded and overrides.get("profile") not in (None, recorded):
        raise OptionError(f"--profile {overrides['profile']} conflicts with the recorded profile, {recorded}; omit it")
    values["profile"] = recorded or None
    return ServeOptions(**{**values, **{key: value for key, value in overrides.items() if value is not None}})


def _migrate_legacy_timeouts(values: dict[str, Any]) -> None:
    """Convert the node timeout options of an older recording to their current meaning, in place.

    In older recordings, `not_ready_timeout` overrode the Lease duration, and `eviction_timeout` was measured from the
    time at which the node became NotReady.
    """
    if "not_ready_timeout" in values:
        values["lease_interval"] = values.get("node_lease_duration_seconds", 15) / RENEWALS_PER_LEASE
        values["node_lease_duration_seconds"] = max(1, round(values["not_ready_timeout"]))
    values["eviction_timeout"] += values.get("not_ready_timeout", 15.0)


async def replay_recording(
    recording: Recording,
    target: AbstractAsyncContextManager[C],
    *,
    speed: float = 0.0,
    progress: Callable[[int], object] = int,
    inspect: Callable[[C], object] = id,
) -> ReplayResult:
    """Replay a recording in a new cluster.

    Args:
        recording: The initial state and the requests to send.
        target: A cluster configured by `build_replay_options` and not yet started. It is stopped after the replay.
        speed: Multiple of the recorded speed, or 0 to replay without delays.
        progress: Called after each request.
        inspect: Called with the cluster in its final state.

    Raises:
        CommandError: The initial state cannot be loaded.
    """
    result = ReplayResult()
    real_clock = RealClock()
    async with target as cluster, HttpClient(cluster.access, timeout=None, program=PROGRAM) as client:
        if recording.state.lines:
            loaded = await load.load(client, "replay", recording.state, load.LoadOptions("Replace"), lambda _: None)
            result.notes += [note for note in loaded.notes if not note.endswith(_EXPECTED_NOTES)]
        await cluster.settle()
        watcher = _PodWatcher(cluster)
        cluster.ids.name_override = _RecordedNames(recording.steps, watcher.placements).pop_name
        player = _Player(client, watcher.placements, recording.steps)
        replay_start = cluster.clock.now()
        recording_start = recording.start
        for entry in recording.entries:
            delay = entry.time - recording_start - (cluster.clock.now() - replay_start)
            if delay > 0:
                if speed:
                    await real_clock.sleep(delay / speed)
                await cluster.advance(delay)
            if _should_replay(entry):
                result.requests += 1
                result.rejected += await player.send(entry)
            else:
                result.skipped += 1
            progress(1)
        remaining = recording.end - recording_start - (cluster.clock.now() - replay_start)
        if remaining > 0:
            await cluster.advance(remaining)
        await cluster.settle()
        watcher.stop()
        result.steps = add_reasons(watcher.steps, cluster.journal)
        inspect(cluster)
    return result


class _PodWatcher:
    """Collector of the placement steps of a cluster's pods."""

    def __init__(self, cluster: ReplayTarget) -> None:
        self._cluster = cluster
        self.placements = PlacementTracker(cluster.clock.now())
        self.steps: list[ObservedStep] = []
        self.placements.add_existing(summarize_existing_pod(pod.get_object()) for pod in cluster.store.list(PODS))
        self.stop = cluster.store.subscribe(self._on_event, [PODS])

    def _on_event(self, event: Event) -> None:
        deleted = event.type == "DELETED"
        stored = event.stored
        step = self.placements.observe(stored.get_object(), self._cluster.clock.now(), deleted=deleted)
        if step is not None:
            self.steps.append(ObservedStep(step, stored.uid, stored.revision))


class _RecordedNames:
    """Source of the recorded names of generated pods. A replay reuses them because controllers break ties by name."""

    def __init__(self, recorded: Iterable[PlacementStep], placements: PlacementTracker) -> None:
        self._names = {step.pod: step.name for step in recorded if step.pod[-1:].isdigit() and "#" in step.pod}
        self._placements = placements

    def pop_name(self, group_resource: tuple[str, str], obj: JsonObject) -> str:
        """Remove and return the recorded name for a new pod, or "" if there is none."""
        if group_resource != PODS:
            return ""
        _, _, name = self._names.pop(self._placements.peek_next_key(obj), "").partition("/")
        metadata = obj["metadata"]
        # Older recordings have template hashes of another length.
        prefix = metadata["generateName"].removesuffix(f"{(metadata.get('labels') or {}).get('pod-template-hash')}-")
        return name if name.startswith(prefix) else ""


def _should_replay(entry: AuditEntry) -> bool:
    """Return whether a recorded request should be sent again.

    Failed requests and dry runs are skipped. So are requests from simulated kubelets, except for Node creation, because
    the replay runs its own kubelets.
    """
    return entry.succeeded and "dryRun=" not in entry.uri and (not _is_from_kubelet(entry) or _creates_node(entry))


def _is_from_kubelet(entry: AuditEntry) -> bool:
    """Return whether a separate `kube32-sim kubelet` process sent the request."""
    return entry.user_agent.startswith(_KUBELET_AGENT_PREFIX) and entry.user_agent.endswith(_SIM_AGENT_SUFFIX)


def _creates_node(entry: AuditEntry) -> bool:
    return entry.verb == "create" and entry.request_info.plural == "nodes" and entry.request_info.group == ""


class _Player:
    """Sender of recorded requests, which maps recorded generated names to those of the replay."""

    def __init__(self, client: HttpClient, placements: PlacementTracker, recorded: Iterable[PlacementStep]) -> None:
        self._client = client
        self._placements = placements
        self._pods = {step.name: step.pod for step in recorded}
        self._generated_names: dict[tuple[str, str, str], str] = {}
        """Maps (plural, namespace, recorded name) to the name in the replay."""

    async def send(self, entry: AuditEntry) -> Sequence[str]:
        """Send a recorded request and return its error messages, which are empty on success."""
        info = entry.request_info
        try:
            name = self._resolve_name(info)
            body = self._rewrite_body(entry, name)
            response = await self._client.request(
                METHODS[entry.verb],
                _rewrite_path(info, name),
                _get_query_params(entry),
                body=body,
                media=entry.content_type or None,
            )
        except ApiError as error:
            message = f"returned {entry.code} when recorded, but now returns {error.code}: {error.message}"
            return [f"{METHODS[entry.verb]} {entry.path}: {message}"]
        if entry.created_name and not info.name:
            self._generated_names[info.plural, info.namespace, entry.created_name] = str(
                (response.get("metadata") or {}).get("name") or ""
            )
        return ()

    def _resolve_name(self, info: RequestInfo) -> str:
        if not info.name:
            return ""
        name = self._generated_names.get((info.plural, info.namespace, info.name))
        if name is None and info.plural == "pods":
            key = self._pods.get(f"{info.namespace}/{info.name}", "")
            name = self._placements.get_pod_name(key) if key else None
        return name or info.name

    def _rewrite_body(self, entry: AuditEntry, name: str) -> Any:
        body = entry.body
        if isinstance(body, list):
            return [operation for operation in body if not _is_precondition(operation)]
        if not isinstance(body, dict):
            return body
        metadata = body.get("metadata")
        if isinstance(metadata, dict):
            metadata = {key: value for key, value in metadata.items() if key not in _SERVER_SET_FIELDS}
            if name and "name" in metadata:
                metadata["name"] = name
            body = {**body, "metadata": metadata}
        if "preconditions" in body:
            body = {key: value for key, value in body.items() if key != "preconditions"}
        return _with_runs_as_annotation(body) if _creates_node(entry) and _is_from_kubelet(entry) else body


def _is_precondition(operation: object) -> bool:
    """Return whether a JSON patch operation refers to the object's resourceVersion or UID."""
    path = operation.get("path") if isinstance(operation, dict) else None
    return path in ("/metadata/resourceVersion", "/metadata/uid")


def _with_runs_as_annotation(node: JsonObject) -> JsonObject:
    """Add the runs-as annotation so that the replay starts a kubelet for the node."""
    metadata = node["metadata"]
    annotations = {RUNS_AS: format_runs_as_annotation(node), **(metadata.get("annotations") or {})}
    return {**node, "metadata": {**metadata, "annotations": annotations}}


def _rewrite_path(info: RequestInfo, name: str) -> str:
    parts = info.path.split("/")
    if info.name and name != info.name:
        name_index = max(index for index, part in enumerate(parts) if unquote(part) == info.name)
        parts[name_index] = quote(name, safe="")
    return "/".join(parts)


def _get_query_params(entry: AuditEntry) -> dict[str, str] | None:
    """Return the request's query parameters except `timeout`. The last value of a repeated key wins."""
    pairs = dict(parse_qsl(entry.uri.partition("?")[2], keep_blank_values=True))
    pairs.pop("timeout", None)
    return pairs or None
