"""Wait for `kubectl wait --for` conditions, and explain why a condition is not met."""

from __future__ import annotations

import json
import re
from collections.abc import Callable, Iterable, Mapping, Sequence
from datetime import timedelta
from typing import Any, Protocol

from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.apimachinery.types import JsonObject, Storage
from kube32_sim.apimachinery.util.clock import GLANCE, Clock, RealClock, VirtualClock, rfc3339
from kube32_sim.apimachinery.util.durations import format_duration, seconds_of
from kube32_sim.apis.apiextensions.jsonpath import JSONPath, PathError
from kube32_sim.apiserver.loopback import LocalClient
from kube32_sim.apiserver.registry.registry import Registry
from kube32_sim.client import EVENTS, PODS
from kube32_sim.client.kubeconfig import Access
from kube32_sim.client.references import Reference
from kube32_sim.options import ServeOptions


class Condition(Protocol):
    """text: as it was given."""

    text: str

    def holds(self, obj: JsonObject | None) -> bool:
        """obj: None where there is none."""

    def seen(self, obj: JsonObject) -> str:
        """What an object says of it."""


class _Deleted:
    text = "delete"

    def holds(self, obj: JsonObject | None) -> bool:
        return obj is None

    def seen(self, obj: JsonObject) -> str:
        metadata = obj["metadata"]
        if "deletionTimestamp" not in metadata:
            return "it is there, and nobody has deleted it"
        finalizers = ", ".join(metadata.get("finalizers") or ())
        return f"it is being deleted since {metadata['deletionTimestamp']}" + (
            f"; finalizers: {finalizers}" if finalizers else ""
        )


class _Created:
    text = "create"

    def holds(self, obj: JsonObject | None) -> bool:
        return obj is not None

    def seen(self, obj: JsonObject) -> str:
        return "it is there"


class _Status:
    """One of `status.conditions`; what tells of an earlier generation does not count."""

    def __init__(self, text: str, kind: str, value: str) -> None:
        self.text, self._kind, self._value = text, kind.lower(), value.lower()

    def _of(self, obj: JsonObject) -> Mapping[str, Any] | None:
        found = (obj.get("status") or {}).get("conditions") or ()
        return next((one for one in found if str(one.get("type", "")).lower() == self._kind), None)

    def holds(self, obj: JsonObject | None) -> bool:
        found = self._of(obj) if obj is not None else None
        if obj is None or found is None or str(found.get("status", "")).lower() != self._value:
            return False
        seen, generation = found.get("observedGeneration"), obj["metadata"].get("generation", 0)
        return seen is None or seen >= generation

    def seen(self, obj: JsonObject) -> str:
        found = self._of(obj)
        if found is None:
            kinds = [str(one.get("type")) for one in (obj.get("status") or {}).get("conditions") or ()]
            return f"there is no such condition; there are: {', '.join(kinds) or 'none'}"
        why = ": ".join(part for part in (found.get("reason"), found.get("message")) if part)
        return f"{found.get('type')}={found.get('status')}" + (f" ({why})" if why else "")


class _Path:
    """value: None for any."""

    def __init__(self, text: str, path: str, value: str | None) -> None:
        self.text, self._path, self._value = text, JSONPath(path), value

    def holds(self, obj: JsonObject | None) -> bool:
        found = self._path.find(obj) if obj is not None else []
        if self._value is None:
            return any(value not in (None, "") for value in found)
        return len(found) == 1 and _printed(found[0]) == self._value

    def seen(self, obj: JsonObject) -> str:
        return f"{self._path.text} is {', '.join(map(_printed, self._path.find(obj))) or 'not there'}"


class _Asked:
    """A function of the caller's.  What it looks for need not be there yet."""

    def __init__(self, holds: Callable[[JsonObject], object]) -> None:
        self._asked, self.text = holds, getattr(holds, "__name__", repr(holds))

    def holds(self, obj: JsonObject | None) -> bool:
        try:
            return obj is not None and bool(self._asked(obj))
        except (LookupError, TypeError):
            return False

    def seen(self, obj: JsonObject) -> str:
        told = f"status is {json.dumps(obj.get('status'), default=repr)}"
        try:
            self._asked(obj)
        except (LookupError, TypeError) as error:
            return f"{type(error).__name__}: {error}; {told}"
        return told


def _printed(value: Any) -> str:
    return value if isinstance(value, str) else json.dumps(value)


_PATH = re.compile(r"""['"]?(\{.*?\})['"]?(?:=(.*))?""", re.S)
FORMS = "condition=NAME[=VALUE], jsonpath={PATH}[=VALUE], delete or create"


def read_condition(given: str | Callable[[JsonObject], object]) -> Condition:
    """ValueError: it is none."""
    if callable(given):
        return _Asked(given)
    kind, _, rest = given.partition("=")
    if kind in ("delete", "create") and not rest:
        return _Deleted() if kind == "delete" else _Created()
    if kind == "condition" and rest:
        name, equals, value = rest.partition("=")
        return _Status(given, name, value if equals else "True")
    found = _PATH.fullmatch(rest) if kind == "jsonpath" else None
    if found is not None:
        try:
            return _Path(given, found[1], None if found[2] is None else _unquoted(found[2]))
        except PathError as error:
            raise ValueError(f"{given!r}: {error}") from None
    raise ValueError(f"{given!r} is nothing to wait for; there are: {FORMS}")


def _unquoted(text: str) -> str:
    return text[1:-1] if len(text) > 1 and text[0] == text[-1] and text[0] in "'\"" else text


MOST = 10
"""Lines of one sort: the newest events, the first pods."""


def of_status(obj: JsonObject) -> str:
    """The plain values of a status, on one line."""
    status = obj.get("status")
    if not isinstance(status, dict):
        return ""
    plain = ((name, value) for name, value in status.items() if not isinstance(value, list | dict))
    return ", ".join(f"{name} {value if isinstance(value, str) else json.dumps(value)}" for name, value in plain)


def of_conditions(obj: JsonObject) -> list[str]:
    found = (obj.get("status") or {}).get("conditions") or ()
    lines = []
    for one in found:
        why = ": ".join(part for part in (one.get("reason"), one.get("message")) if part)
        lines.append(f"{one.get('type')}={one.get('status')}" + (f" ({why})" if why else ""))
    return lines


def of_pod(pod: JsonObject) -> str:
    """`web-7d4c Pending: 0/2 nodes are available: …`."""
    status = pod.get("status") or {}
    text = f"{pod['metadata']['name']} {status.get('phase', 'Pending')}"
    node = (pod.get("spec") or {}).get("nodeName")
    text += f" on {node}" if node else ""
    why = [status.get("message") or status.get("reason")]
    why += [one.get("message") for one in status.get("conditions") or () if one.get("status") == "False"]
    why += [_waiting(one) for one in status.get("containerStatuses") or ()]
    found = list(dict.fromkeys(one for one in why if one))
    return f"{text}: {'; '.join(found)}" if found else text


def _waiting(container: JsonObject) -> str:
    state = container.get("state") or {}
    told = state.get("waiting") or state.get("terminated") or {}
    return ": ".join(part for part in (told.get("reason"), told.get("message")) if part)


def moment(event: JsonObject) -> str:
    return str(event.get("lastTimestamp") or event.get("eventTime") or event["metadata"].get("creationTimestamp") or "")


def of_event(event: JsonObject) -> str:
    about = event.get("involvedObject") or {}
    count = event.get("count") or (event.get("series") or {}).get("count") or 1
    times = f" (x{count})" if count > 1 else ""
    who = f"{str(about.get('kind', '')).lower()}/{about.get('name', '')}"
    return f"{moment(event)} {event.get('type', '')} {event.get('reason', '')} {who}: {event.get('message', '')}{times}"


def section(title: str, lines: Sequence[str], last: bool = False) -> Iterable[str]:
    """A title with its lines below; nothing where there are none.  last: the last of too many are shown."""
    if not lines:
        return
    yield f"  {title}:"
    shown = lines[-MOST:] if last else lines[:MOST]
    yield from (f"    {line}" for line in shown)
    if len(lines) > len(shown):
        yield f"    and {len(lines) - len(shown)} {'earlier' if last else 'more'}"


VIRTUAL_SECONDS, REAL_SECONDS = 600.0, 30.0
"""How long is waited unless told."""
PACE = 20.0
"""Seconds of a virtual clock in each real one, while a program outside watches: it answers in some 50 ms."""


class Running(Protocol):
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

    def watchers(self, storage: Storage | None = None) -> int: ...


async def in_real_time(condition: Callable[[], object], seconds: float) -> bool:
    """Whether it comes true within so many seconds of a person's clock."""
    real = RealClock()
    until = real.monotonic() + seconds
    while not condition():
        if real.monotonic() >= until:
            return False
        await real.step(real.now() + GLANCE)
    return True


class Driver:
    """Lets time pass, and at a pace that programs outside can keep up with while there are any."""

    def __init__(self, cluster: Running) -> None:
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
        may = began + PACE * (self._real.monotonic() - real)
        if await self._clock.step(min(until, may)):
            return True
        await self._real.step(self._real.now() + GLANCE)
        return self._clock.now() < until


class Wait:
    def __init__(
        self, cluster: Running, what: Reference, condition: str | Callable[[JsonObject], object], labels: str = ""
    ) -> None:
        self._cluster, self._what, self._labels = cluster, what, labels
        self._condition = read_condition(condition)
        self._client = cluster.client

    async def done(self, timeout: str | float | timedelta | None) -> list[JsonObject]:
        clock = self._cluster.clock
        usual = VIRTUAL_SECONDS if clock.mode == VirtualClock.mode else REAL_SECONDS
        seconds = usual if timeout is None else seconds_of(timeout)
        until = clock.now() + seconds
        await self._cluster.settle()
        driver = Driver(self._cluster)
        while True:
            found = await self._found()
            if self._met(found):
                return found
            if not await driver.step(until):
                found = await self._found()
                if self._met(found):
                    return found
                raise TimeoutError(await self._told(found, seconds))

    async def _found(self) -> list[JsonObject]:
        what = self._what
        if not what.name:
            return (await self._client.list(what.resource, what.namespace, label_selector=self._labels)).items
        try:
            return [await self._client.get(what.resource, what.namespace, what.name)]
        except ApiError as error:
            if error.code != 404:
                raise
            return []

    def _met(self, found: list[JsonObject]) -> bool:
        if not found:
            return self._condition.holds(None)
        return all(map(self._condition.holds, found))

    # what is told

    async def _told(self, found: list[JsonObject], seconds: float) -> str:
        clock = self._cluster.clock
        virtual = clock.mode == VirtualClock.mode
        time = f"virtual time, now {rfc3339(clock.now())}" if virtual else "real time"
        lines = [
            f"{self._what.text}: {self._condition.text} is not met within {format_duration(seconds)} ({time})",
        ]
        waiting = [obj for obj in found if not self._condition.holds(obj)]
        if not found:
            lines += await self._absent()
        for obj in waiting[:3]:
            lines += await self._why(obj, named=len(found) > 1)
        if len(waiting) > 3:
            lines.append(f"  and {len(waiting) - 3} more")
        return "\n".join(lines)

    async def _absent(self) -> list[str]:
        what = self._what
        listed = await self._client.list(what.resource, what.namespace)
        names = ", ".join(obj["metadata"]["name"] for obj in listed.items[:10]) or "none"
        with_labels = f" with labels {self._labels}" if self._labels else ""
        lines = [f"  last seen: nothing{with_labels}; there are: {names}"]
        if not self._cluster.watchers():
            lines.append("  nobody outside watches this cluster: an operator that has to make it does not run (yet)")
        return lines

    async def _why(self, obj: JsonObject, *, named: bool) -> list[str]:
        whose = f"{obj['metadata']['name']}: " if named else ""
        lines = [f"  last seen: {whose}{self._condition.seen(obj)}"]
        if status := of_status(obj):
            lines.append(f"  status: {status}")
        lines += section("conditions", of_conditions(obj))
        pods = await self._pods(obj)
        lines += section("pods", [of_pod(pod) for pod in pods])
        uids = {obj["metadata"]["uid"], *(pod["metadata"]["uid"] for pod in pods)}
        events = await self._client.list(EVENTS, obj["metadata"].get("namespace", ""))
        about = [one for one in events.items if one.get("involvedObject", {}).get("uid") in uids or self._is(one, obj)]
        lines += section("events", sorted(of_event(one) for one in about), last=True)
        return lines

    def _is(self, event: JsonObject, obj: JsonObject) -> bool:
        """Events of nodes know no uid."""
        about = event.get("involvedObject") or {}
        return (about.get("kind"), about.get("name")) == (self._what.row.kind, obj["metadata"]["name"])

    async def _pods(self, obj: JsonObject) -> list[JsonObject]:
        """Those that an object owns."""
        namespace, uid = obj["metadata"].get("namespace", ""), obj["metadata"]["uid"]
        if not namespace or self._what.resource == PODS:
            return []
        pods = (await self._client.list(PODS, namespace)).items
        return [pod for pod in pods if any(one["uid"] == uid for one in pod["metadata"].get("ownerReferences") or ())]
