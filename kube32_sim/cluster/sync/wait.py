"""Wait for `kubectl wait --for` conditions, and explain why a condition is not met."""

from __future__ import annotations

import json
import re
from collections.abc import Callable, Iterable, Mapping, Sequence
from datetime import timedelta
from typing import Any, Protocol

from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.apimachinery.types import GroupResource, JsonObject
from kube32_sim.apimachinery.util.clock import IDLE_POLL_SECONDS, Clock, RealClock, VirtualClock, rfc3339
from kube32_sim.apimachinery.util.durations import format_duration, to_seconds
from kube32_sim.apis.apiextensions.jsonpath import JSONPath, PathError
from kube32_sim.apiserver.loopback import LocalClient
from kube32_sim.apiserver.registry.registry import Registry
from kube32_sim.client import EVENTS, PODS
from kube32_sim.client.kubeconfig import Access
from kube32_sim.client.references import Reference
from kube32_sim.options import ServeOptions


class WaitCondition(Protocol):
    """text: as it was given."""

    text: str

    def is_met(self, obj: JsonObject | None) -> bool:
        """obj: None where there is none."""

    def seen(self, obj: JsonObject) -> str:
        """What an object says of it."""


class _DeleteCondition:
    text = "delete"

    def is_met(self, obj: JsonObject | None) -> bool:
        return obj is None

    def seen(self, obj: JsonObject) -> str:
        metadata = obj["metadata"]
        if "deletionTimestamp" not in metadata:
            return "it is there, and nobody has deleted it"
        finalizers = ", ".join(metadata.get("finalizers") or ())
        return f"it is being deleted since {metadata['deletionTimestamp']}" + (
            f"; finalizers: {finalizers}" if finalizers else ""
        )


class _CreateCondition:
    text = "create"

    def is_met(self, obj: JsonObject | None) -> bool:
        return obj is not None

    def seen(self, obj: JsonObject) -> str:
        return "it is there"


class _StatusCondition:
    """One of `status.conditions`; what tells of an earlier generation does not count."""

    def __init__(self, text: str, kind: str, value: str) -> None:
        self.text, self._kind, self._value = text, kind.lower(), value.lower()

    def _find(self, obj: JsonObject) -> Mapping[str, Any] | None:
        found = (obj.get("status") or {}).get("conditions") or ()
        return next((one for one in found if str(one.get("type", "")).lower() == self._kind), None)

    def is_met(self, obj: JsonObject | None) -> bool:
        found = self._find(obj) if obj is not None else None
        if obj is None or found is None or str(found.get("status", "")).lower() != self._value:
            return False
        seen, generation = found.get("observedGeneration"), obj["metadata"].get("generation", 0)
        return seen is None or seen >= generation

    def seen(self, obj: JsonObject) -> str:
        found = self._find(obj)
        if found is None:
            kinds = [str(one.get("type")) for one in (obj.get("status") or {}).get("conditions") or ()]
            return f"there is no such condition; there are: {', '.join(kinds) or 'none'}"
        reason = ": ".join(part for part in (found.get("reason"), found.get("message")) if part)
        return f"{found.get('type')}={found.get('status')}" + (f" ({reason})" if reason else "")


class _JsonPathCondition:
    """value: None for any."""

    def __init__(self, text: str, path: str, value: str | None) -> None:
        self.text, self._path, self._value = text, JSONPath(path), value

    def is_met(self, obj: JsonObject | None) -> bool:
        found = self._path.find(obj) if obj is not None else []
        if self._value is None:
            return any(value not in (None, "") for value in found)
        return len(found) == 1 and _format_value(found[0]) == self._value

    def seen(self, obj: JsonObject) -> str:
        return f"{self._path.text} is {', '.join(map(_format_value, self._path.find(obj))) or 'not there'}"


class _PredicateCondition:
    """A function of the caller's.  What it looks for need not be there yet."""

    def __init__(self, holds: Callable[[JsonObject], object]) -> None:
        self._predicate, self.text = holds, getattr(holds, "__name__", repr(holds))

    def is_met(self, obj: JsonObject | None) -> bool:
        try:
            return obj is not None and bool(self._predicate(obj))
        except (LookupError, TypeError):
            return False

    def seen(self, obj: JsonObject) -> str:
        told = f"status is {json.dumps(obj.get('status'), default=repr)}"
        try:
            self._predicate(obj)
        except (LookupError, TypeError) as error:
            return f"{type(error).__name__}: {error}; {told}"
        return told


def _format_value(value: Any) -> str:
    return value if isinstance(value, str) else json.dumps(value)


_JSONPATH_PATTERN = re.compile(r"""['"]?(\{.*?\})['"]?(?:=(.*))?""", re.S)
SYNTAX_HINT = "condition=NAME[=VALUE], jsonpath={PATH}[=VALUE], delete or create"


def parse_condition(given: str | Callable[[JsonObject], object]) -> WaitCondition:
    """ValueError: it is none."""
    if callable(given):
        return _PredicateCondition(given)
    kind, _, rest = given.partition("=")
    if kind in ("delete", "create") and not rest:
        return _DeleteCondition() if kind == "delete" else _CreateCondition()
    if kind == "condition" and rest:
        name, equals, value = rest.partition("=")
        return _StatusCondition(given, name, value if equals else "True")
    found = _JSONPATH_PATTERN.fullmatch(rest) if kind == "jsonpath" else None
    if found is not None:
        try:
            return _JsonPathCondition(given, found[1], None if found[2] is None else _unquote(found[2]))
        except PathError as error:
            raise ValueError(f"{given!r}: {error}") from None
    raise ValueError(f"{given!r} is nothing to wait for; there are: {SYNTAX_HINT}")


def _unquote(text: str) -> str:
    return text[1:-1] if len(text) > 1 and text[0] == text[-1] and text[0] in "'\"" else text


MAX_LINES = 10
"""Lines of one sort: the newest events, the first pods."""


def format_status(obj: JsonObject) -> str:
    """The plain values of a status, on one line."""
    status = obj.get("status")
    if not isinstance(status, dict):
        return ""
    plain = ((name, value) for name, value in status.items() if not isinstance(value, list | dict))
    return ", ".join(f"{name} {value if isinstance(value, str) else json.dumps(value)}" for name, value in plain)


def format_conditions(obj: JsonObject) -> list[str]:
    found = (obj.get("status") or {}).get("conditions") or ()
    lines = []
    for one in found:
        reason = ": ".join(part for part in (one.get("reason"), one.get("message")) if part)
        lines.append(f"{one.get('type')}={one.get('status')}" + (f" ({reason})" if reason else ""))
    return lines


def format_pod(pod: JsonObject) -> str:
    """`web-7d4c Pending: 0/2 nodes are available: …`."""
    status = pod.get("status") or {}
    text = f"{pod['metadata']['name']} {status.get('phase', 'Pending')}"
    node = (pod.get("spec") or {}).get("nodeName")
    text += f" on {node}" if node else ""
    why = [status.get("message") or status.get("reason")]
    why += [one.get("message") for one in status.get("conditions") or () if one.get("status") == "False"]
    why += [_container_reason(one) for one in status.get("containerStatuses") or ()]
    found = list(dict.fromkeys(one for one in why if one))
    return f"{text}: {'; '.join(found)}" if found else text


def _container_reason(container: JsonObject) -> str:
    state = container.get("state") or {}
    told = state.get("waiting") or state.get("terminated") or {}
    return ": ".join(part for part in (told.get("reason"), told.get("message")) if part)


def event_time(event: JsonObject) -> str:
    return str(event.get("lastTimestamp") or event.get("eventTime") or event["metadata"].get("creationTimestamp") or "")


def format_event(event: JsonObject) -> str:
    about = event.get("involvedObject") or {}
    count = event.get("count") or (event.get("series") or {}).get("count") or 1
    times = f" (x{count})" if count > 1 else ""
    who = f"{str(about.get('kind', '')).lower()}/{about.get('name', '')}"
    message = event.get("message", "")
    return f"{event_time(event)} {event.get('type', '')} {event.get('reason', '')} {who}: {message}{times}"


def format_section(title: str, lines: Sequence[str], last: bool = False) -> Iterable[str]:
    """A title with its lines below; nothing where there are none.  last: the last of too many are shown."""
    if not lines:
        return
    yield f"  {title}:"
    shown = lines[-MAX_LINES:] if last else lines[:MAX_LINES]
    yield from (f"    {line}" for line in shown)
    if len(lines) > len(shown):
        yield f"    and {len(lines) - len(shown)} {'earlier' if last else 'more'}"


VIRTUAL_TIMEOUT, REAL_TIMEOUT = 600.0, 30.0
"""How long is waited unless told."""
MAX_SPEEDUP = 20.0
"""Seconds of a virtual clock in each real one, while a program outside watches: it answers in some 50 ms."""


class RunningCluster(Protocol):
    """A `Cluster`, as far as it is used here."""

    options: ServeOptions
    clock: Clock
    registry: Registry
    client: LocalClient
    access: Access
    url: str
    port: int

    async def start(self) -> None: ...

    async def stop(self) -> None: ...

    async def settle(self) -> None: ...

    async def advance(self, duration: str | float | timedelta) -> None: ...

    def watchers(self, group_resource: GroupResource | None = None) -> int: ...


async def poll_real_time(condition: Callable[[], object], seconds: float) -> bool:
    """Whether it comes true within so many seconds of a person's clock."""
    real = RealClock()
    until = real.monotonic() + seconds
    while not condition():
        if real.monotonic() >= until:
            return False
        await real.step(real.now() + IDLE_POLL_SECONDS)
    return True


class ClockDriver:
    """Lets time pass, and at a pace that programs outside can keep up with while there are any."""

    def __init__(self, cluster: RunningCluster) -> None:
        self._cluster = cluster
        self._clock = cluster.clock
        self._real = RealClock()
        self._since: tuple[float, float] | None = None
        """(the clock's time, the real one) at which the pace began."""

    async def step(self, until: float) -> bool:
        """Let something happen that is due by then; False where it is later than that."""
        if self._clock.mode != VirtualClock.mode or not self._cluster.watchers():
            self._since = None
            return await self._clock.step(until)
        began, real = self._since = self._since or (self._clock.now(), self._real.monotonic())
        may = began + MAX_SPEEDUP * (self._real.monotonic() - real)
        if await self._clock.step(min(until, may)):
            return True
        await self._real.step(self._real.now() + IDLE_POLL_SECONDS)
        return self._clock.now() < until


class ConditionWaiter:
    def __init__(
        self,
        cluster: RunningCluster,
        what: Reference,
        condition: str | Callable[[JsonObject], object],
        labels: str = "",
    ) -> None:
        self._cluster, self._target, self._labels = cluster, what, labels
        self._condition = parse_condition(condition)
        self._client = cluster.client

    async def wait(self, timeout: str | float | timedelta | None) -> list[JsonObject]:
        clock = self._cluster.clock
        usual = VIRTUAL_TIMEOUT if clock.mode == VirtualClock.mode else REAL_TIMEOUT
        seconds = usual if timeout is None else to_seconds(timeout)
        until = clock.now() + seconds
        await self._cluster.settle()
        driver = ClockDriver(self._cluster)
        while True:
            found = await self._fetch()
            if self._is_met(found):
                return found
            if not await driver.step(until):
                found = await self._fetch()
                if self._is_met(found):
                    return found
                raise TimeoutError(await self._timeout_message(found, seconds))

    async def _fetch(self) -> list[JsonObject]:
        what = self._target
        if not what.name:
            return (await self._client.list(what.resource, what.namespace, label_selector=self._labels)).items
        try:
            return [await self._client.get(what.resource, what.namespace, what.name)]
        except ApiError as error:
            if error.code != 404:
                raise
            return []

    def _is_met(self, found: list[JsonObject]) -> bool:
        if not found:
            return self._condition.is_met(None)
        return all(map(self._condition.is_met, found))

    # what is told

    async def _timeout_message(self, found: list[JsonObject], seconds: float) -> str:
        clock = self._cluster.clock
        virtual = clock.mode == VirtualClock.mode
        time = f"virtual time, now {rfc3339(clock.now())}" if virtual else "real time"
        lines = [
            f"{self._target.text}: {self._condition.text} is not met within {format_duration(seconds)} ({time})",
        ]
        waiting = [obj for obj in found if not self._condition.is_met(obj)]
        if not found:
            lines += await self._describe_missing()
        for obj in waiting[:3]:
            lines += await self._diagnose(obj, named=len(found) > 1)
        if len(waiting) > 3:
            lines.append(f"  and {len(waiting) - 3} more")
        return "\n".join(lines)

    async def _describe_missing(self) -> list[str]:
        what = self._target
        listed = await self._client.list(what.resource, what.namespace)
        names = ", ".join(obj["metadata"]["name"] for obj in listed.items[:10]) or "none"
        with_labels = f" with labels {self._labels}" if self._labels else ""
        lines = [f"  last seen: nothing{with_labels}; there are: {names}"]
        if not self._cluster.watchers():
            lines.append("  nobody outside watches this cluster: an operator that has to make it does not run (yet)")
        return lines

    async def _diagnose(self, obj: JsonObject, *, named: bool) -> list[str]:
        whose = f"{obj['metadata']['name']}: " if named else ""
        lines = [f"  last seen: {whose}{self._condition.seen(obj)}"]
        if status := format_status(obj):
            lines.append(f"  status: {status}")
        lines += format_section("conditions", format_conditions(obj))
        pods = await self._owned_pods(obj)
        lines += format_section("pods", [format_pod(pod) for pod in pods])
        uids = {obj["metadata"]["uid"], *(pod["metadata"]["uid"] for pod in pods)}
        events = await self._client.list(EVENTS, obj["metadata"].get("namespace", ""))
        about = [
            one for one in events.items if one.get("involvedObject", {}).get("uid") in uids or self._involves(one, obj)
        ]
        lines += format_section("events", sorted(format_event(one) for one in about), last=True)
        return lines

    def _involves(self, event: JsonObject, obj: JsonObject) -> bool:
        """Events of nodes know no uid."""
        about = event.get("involvedObject") or {}
        return (about.get("kind"), about.get("name")) == (self._target.resource_type.kind, obj["metadata"]["name"])

    async def _owned_pods(self, obj: JsonObject) -> list[JsonObject]:
        """Those that an object owns."""
        namespace, uid = obj["metadata"].get("namespace", ""), obj["metadata"]["uid"]
        if not namespace or self._target.resource == PODS:
            return []
        pods = (await self._client.list(PODS, namespace)).items
        return [pod for pod in pods if any(one["uid"] == uid for one in pod["metadata"].get("ownerReferences") or ())]
