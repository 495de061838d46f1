"""Replay a recording in a private cluster, and track where and why its pods are placed."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from contextlib import AbstractAsyncContextManager
from dataclasses import dataclass, field, replace
from functools import partial
from typing import Any, NamedTuple, Protocol, TypeVar
from urllib.parse import parse_qsl, quote, unquote

from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.apimachinery.paths import RequestInfo
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.util.clock import Clock, RealClock
from kube32_sim.apimachinery.util.ids import IdGenerator
from kube32_sim.apis.sim.annotations import RUNS_AS
from kube32_sim.client.http import HttpClient
from kube32_sim.client.kubeconfig import Access
from kube32_sim.features.replay.audit import METHODS, AuditEntry
from kube32_sim.features.replay.buffer import creation_order
from kube32_sim.features.replay.files import Recording
from kube32_sim.features.replay.history import BOUND, GONE, PlacementStep, PlacementTracker
from kube32_sim.features.snapshot import load
from kube32_sim.features.why import JournalIndex, causal_chain
from kube32_sim.features.why.journal import CREATED, Journal, JournalEntry
from kube32_sim.kubelet.imported_nodes import format_runs_as
from kube32_sim.options import OptionError, ServeOptions
from kube32_sim.storage.interface import Store
from kube32_sim.storage.objects import Event


class ObservedStep(NamedTuple):
    """A step, the uid of the pod that took it, and the revision of the write that it was taken with."""

    step: PlacementStep
    uid: str
    revision: int


def add_reasons(taken: Sequence[ObservedStep], journal: Iterable[JournalEntry]) -> list[PlacementStep]:
    """The steps, with why they were taken where neither the pod nor the journal is silent about it."""
    index = JournalIndex(journal)
    return [one.step if one.step.why else replace(one.step, why=_find_reason(index, one)) for one in taken]


def _find_reason(index: JournalIndex, taken: ObservedStep) -> str:
    mine = index.by_uid(taken.uid)
    placed = next((one for one in mine if one.entry.revision == taken.revision), None)
    if taken.step.what == GONE and (placed is None or not placed.entry.first):  # it was asked for before
        placed = next((one for one in mine if one.entry.first), placed)
    if placed is None:
        return ""
    entry = placed.entry
    placement = entry.placement or (entry.cause.placement if entry.cause is not None else None)
    if taken.step.what == BOUND and placement is not None:
        return causal_chain.format_score(placement)
    told = (
        causal_chain.describe_placement
        if entry.action == CREATED
        else partial(causal_chain.describe_write, predecessor=None)
    )
    return told(entry)[2]


PODS = ("", "pods")
PROGRAM = "kube32-sim-replay"
_EXPECTED_NOTES = ("they are computed from Services and Pods", "run by the simulator from now on")
"""How what a load tells ends that is so with every recording."""
_KUBELET_AGENT_PREFIX = "kubelet/"
_SIM_AGENT_SUFFIX = "(kube32-sim)"
"""What the user agents of our own programs end with."""
_SERVER_SET_FIELDS = ("uid", "resourceVersion", "creationTimestamp", "generation", "managedFields", "selfLink")
"""Metadata that is of the recorded cluster alone."""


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
    """What became of it.  refused: requests that were answered well when they were recorded, and are not now.

    skipped: how many requests are no part of a replay: refused ones, and those of boards, which are run here.
    """

    steps: list[PlacementStep] = field(default_factory=list)
    requests: int = 0
    skipped: int = 0
    refused: list[str] = field(default_factory=list)
    notes: list[str] = field(default_factory=list)


def replay_options(recording: Recording, **more: Any) -> ServeOptions:
    """Those of the private cluster: the recorded server's, but for those that are given.  Raises OptionError."""
    found: dict[str, Any] = {"port": 0, "nodes": 0, "clock": "virtual"}
    for name, text in recording.options.items():
        if name not in ServeOptions.__dataclass_fields__:
            raise OptionError(f"the recording has an option {name!r}, which this version does not know")
        found[name] = _parse_option(str(ServeOptions.__dataclass_fields__[name].type), text)
    return ServeOptions(**{**found, **{key: value for key, value in more.items() if value is not None}})


def _parse_option(kind: str, text: str) -> Any:
    return int(text) if kind == "int" else float(text) if "float" in kind else text


async def replay_recording(
    recording: Recording,
    target: AbstractAsyncContextManager[C],
    *,
    speed: float = 0.0,
    progress: Callable[[int], object] = int,
    look: Callable[[C], object] = id,
) -> ReplayResult:
    """Replay a recording in a new cluster.

    Args:
        recording: The initial state and the requests to send.
        target: A cluster that is configured by `replay_options` and not yet started. It is stopped after the replay.
        speed: Multiple of the recorded speed, or 0 to replay without delays.
        progress: Called after each request.
        look: Called with the cluster in its final state.

    Raises:
        CommandError: The initial state cannot be loaded.
    """
    result, real = ReplayResult(), RealClock()
    async with target as cluster, HttpClient(cluster.access, timeout=None, program=PROGRAM) as client:
        if recording.state.lines:
            loaded = await load.load(client, "replay", recording.state, load.LoadOptions("Replace"), lambda _: None)
            result.notes += [note for note in loaded.notes if not note.endswith(_EXPECTED_NOTES)]
        await cluster.settle()
        follower = _PodWatcher(cluster)
        cluster.ids.called = _RecordedNames(recording.steps, follower.placements).pop_name
        player = _Player(client, follower.placements, recording.steps)
        begin, origin = cluster.clock.now(), recording.start
        for entry in recording.entries:
            behind = entry.time - origin - (cluster.clock.now() - begin)
            if behind > 0:
                if speed:
                    await real.sleep(behind / speed)
                await cluster.advance(behind)
            if _should_replay(entry):
                result.requests += 1
                result.refused += await player.send(entry)
            else:
                result.skipped += 1
            progress(1)
        left = recording.end - origin - (cluster.clock.now() - begin)
        if left > 0:
            await cluster.advance(left)
        await cluster.settle()
        follower.stop()
        result.steps = add_reasons(follower.steps, cluster.journal)
        look(cluster)
    return result


class _PodWatcher:
    """Follows the pods of a cluster from now on."""

    def __init__(self, cluster: ReplayTarget) -> None:
        self._cluster = cluster
        self.placements = PlacementTracker(cluster.clock.now())
        self.steps: list[ObservedStep] = []
        for pod in sorted((stored.object() for stored in cluster.store.list(PODS)), key=creation_order):
            self.placements.add_existing(pod)
        self.stop = cluster.store.subscribe(self._on_event, [PODS])

    def _on_event(self, event: Event) -> None:
        gone, stored = event.type == "DELETED", event.stored
        step = self.placements.changed(stored.object(), self._cluster.clock.now(), gone=gone)
        if step is not None:
            self.steps.append(ObservedStep(step, stored.uid, stored.revision))


class _RecordedNames:
    """New pods are called as they were: of pods that are alike, loops take the first by name."""

    def __init__(self, recorded: Iterable[PlacementStep], placements: PlacementTracker) -> None:
        self._names = {step.pod: step.name for step in recorded if step.pod[-1:].isdigit() and "#" in step.pod}
        self._placements = placements

    def pop_name(self, group_resource: tuple[str, str], obj: JsonObject) -> str:
        """Each name is told once."""
        if group_resource != PODS:
            return ""
        _, _, name = self._names.pop(self._placements.next_key(obj), "").partition("/")
        return name if name.startswith(obj["metadata"]["generateName"]) else ""


def _should_replay(entry: AuditEntry) -> bool:
    """Boards are run by the replay itself: what they wrote is not sent, but for the nodes that they made."""
    return entry.succeeded and "dryRun=" not in entry.uri and (not _is_from_kubelet(entry) or _creates_node(entry))


def _is_from_kubelet(entry: AuditEntry) -> bool:
    """Whether one of our own boards wrote it, in a process of its own."""
    return entry.agent.startswith(_KUBELET_AGENT_PREFIX) and entry.agent.endswith(_SIM_AGENT_SUFFIX)


def _creates_node(entry: AuditEntry) -> bool:
    return entry.verb == "create" and entry.info.plural == "nodes" and entry.info.group == ""


class _Player:
    """Sends what was recorded.  Names that were generated are others now, also those of pods that loops made."""

    def __init__(self, client: HttpClient, placements: PlacementTracker, recorded: Iterable[PlacementStep]) -> None:
        self._client = client
        self._placements = placements
        self._pods = {step.name: step.pod for step in recorded}
        self._generated_names: dict[tuple[str, str, str], str] = {}
        """(plural, namespace, name as recorded) -> name now."""

    async def send(self, entry: AuditEntry) -> Sequence[str]:
        """Answers what is to be told where it is refused now."""
        info = entry.info
        try:
            name = self._resolve_name(info)
            body = self._body(entry, info, name)
            answer = await self._client.ask(
                METHODS[entry.verb],
                _rewrite_path(info, name),
                _query_params(entry),
                body=body,
                media=entry.content_type or None,
            )
        except ApiError as error:
            told = f"it was answered {entry.code}, and now {error.code}: {error.message}"
            return [f"{METHODS[entry.verb]} {entry.path}: {told}"]
        if entry.created_name and not info.name:
            self._generated_names[info.plural, info.namespace, entry.created_name] = str(
                (answer.get("metadata") or {}).get("name") or ""
            )
        return ()

    def _resolve_name(self, info: RequestInfo) -> str:
        if not info.name:
            return ""
        made = self._generated_names.get((info.plural, info.namespace, info.name))
        if made is None and info.plural == "pods":
            key = self._pods.get(f"{info.namespace}/{info.name}", "")
            made = self._placements.name_of(key) if key else None
        return made or info.name

    def _body(self, entry: AuditEntry, info: RequestInfo, name: str) -> Any:
        body = entry.body
        if isinstance(body, list):
            return [one for one in body if not _is_precondition(one)]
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
        return _with_runs_as(body) if _creates_node(entry) and _is_from_kubelet(entry) else body


def _is_precondition(step: object) -> bool:
    """Whether a step of a JSON patch, as kubectl makes them, is about the state that an object was in."""
    path = step.get("path") if isinstance(step, dict) else None
    return path in ("/metadata/resourceVersion", "/metadata/uid")


def _with_runs_as(node: JsonObject) -> JsonObject:
    """A node that a board has made is run by the replay."""
    metadata = node["metadata"]
    annotations = {RUNS_AS: format_runs_as(node), **(metadata.get("annotations") or {})}
    return {**node, "metadata": {**metadata, "annotations": annotations}}


def _rewrite_path(info: RequestInfo, name: str) -> str:
    parts = info.path.split("/")
    if info.name and name != info.name:
        place = max(index for index, part in enumerate(parts) if unquote(part) == info.name)
        parts[place] = quote(name, safe="")
    return "/".join(parts)


def _query_params(entry: AuditEntry) -> dict[str, str] | None:
    """What was asked beside: of several values of one key, which no write has, the last."""
    pairs = dict(parse_qsl(entry.uri.partition("?")[2], keep_blank_values=True))
    pairs.pop("timeout", None)
    return pairs or None
