"""What a step of a scenario can be: one action each, done with a cluster through `cluster.sync.operations`."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Protocol

from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.util.durations import format_duration
from kube32_sim.client.manifests import load_objects
from kube32_sim.client.references import DEFAULT_NAMESPACE
from kube32_sim.cluster.sync.matching import find_differences, format_differences
from kube32_sim.cluster.sync.operations import ClusterOperations


class StepFailedError(Exception):
    """What a step expects is not so; the message has a line for each difference."""


class Action(Protocol):
    """One thing that a step does.  The text tells it in a line."""

    @property
    def text(self) -> str: ...

    async def execute(self, operations: ClusterOperations) -> None:
        """Raises StepFailedError where something is not as expected, ApiError and ValueError where it cannot be
        done."""


@dataclass(frozen=True, slots=True)
class Apply:
    """manifests: paths, or objects as they stand in the scenario.  create: as `kubectl create`."""

    manifests: Sequence[Path | JsonObject]
    namespace: str = DEFAULT_NAMESPACE
    create: bool = False

    @property
    def text(self) -> str:
        return f"{'create' if self.create else 'apply'} {', '.join(map(_manifest_name, self.manifests))}"

    async def execute(self, operations: ClusterOperations) -> None:
        for one in self.manifests:
            if not self.create:
                await operations.apply(one, self.namespace)
                continue
            for obj in load_objects(one):
                await operations.create(obj, self.namespace)


def _manifest_name(one: Path | JsonObject) -> str:
    if isinstance(one, Path):
        return one.name
    metadata = one.get("metadata") or {}
    return f"{str(one.get('kind', '')).lower()}/{metadata.get('name') or metadata.get('generateName')}"


@dataclass(frozen=True, slots=True)
class Delete:
    references: Sequence[str]
    namespace: str = DEFAULT_NAMESPACE

    @property
    def text(self) -> str:
        return f"delete {', '.join(self.references)}"

    async def execute(self, operations: ClusterOperations) -> None:
        for reference in self.references:
            await operations.delete(reference, self.namespace)


@dataclass(frozen=True, slots=True)
class Patch:
    """A merge patch."""

    reference: str
    patch: JsonObject
    subresource: str = ""
    namespace: str = DEFAULT_NAMESPACE

    @property
    def text(self) -> str:
        return f"patch {self.reference}"

    async def execute(self, operations: ClusterOperations) -> None:
        await operations.patch(self.reference, self.patch, self.namespace, subresource=self.subresource)


@dataclass(frozen=True, slots=True)
class SetFault:
    """Break boards, or heal them ("")."""

    nodes: Sequence[str]
    fault: str

    @property
    def text(self) -> str:
        nodes = ", ".join(self.nodes)
        return f"{nodes}: {self.fault}" if self.fault else f"heal {nodes}"

    async def execute(self, operations: ClusterOperations) -> None:
        for node in self.nodes:
            if self.fault:
                await operations.fault(node, self.fault)
            else:
                await operations.heal(node)


@dataclass(frozen=True, slots=True)
class Advance:
    """seconds: of the cluster's clock."""

    seconds: float

    @property
    def text(self) -> str:
        return f"advance {format_duration(self.seconds)}"

    async def execute(self, operations: ClusterOperations) -> None:
        await operations.advance(self.seconds)


@dataclass(frozen=True, slots=True)
class Wait:
    """seconds: at most so long."""

    reference: str
    condition: str
    seconds: float | None = None
    labels: str = ""
    namespace: str = DEFAULT_NAMESPACE

    @property
    def text(self) -> str:
        return f"wait for {self.reference}: {self.condition}"

    async def execute(self, operations: ClusterOperations) -> None:
        try:
            await operations.wait_for(
                self.reference, self.condition, self.namespace, timeout=self.seconds, labels=self.labels
            )
        except TimeoutError as error:
            raise StepFailedError(str(error)) from None


@dataclass(frozen=True, slots=True)
class Assert:
    checks: Sequence[Check]
    namespace: str = DEFAULT_NAMESPACE

    @property
    def text(self) -> str:
        return "assert " + ", ".join(check.text for check in self.checks)

    async def execute(self, operations: ClusterOperations) -> None:
        """All are looked at, and told together."""
        problems = []
        for check in self.checks:
            try:
                await check.look(operations, self.namespace)
            except (StepFailedError, AssertionError) as error:
                problems.append(str(error))
        if problems:
            raise StepFailedError("\n".join(problems))


class Check(Protocol):
    """Something that has to be so."""

    @property
    def text(self) -> str: ...

    async def look(self, operations: ClusterOperations, namespace: str) -> None:
        """Raises StepFailedError or AssertionError."""


@dataclass(frozen=True, slots=True)
class ObjectCheck:
    """An object has these fields (`cluster.sync.matching` has the rules)."""

    reference: str
    expected: Any

    @property
    def text(self) -> str:
        return self.reference

    async def look(self, operations: ClusterOperations, namespace: str) -> None:
        await operations.assert_object(self.reference, self.expected, namespace)


@dataclass(frozen=True, slots=True)
class AbsenceCheck:
    reference: str

    @property
    def text(self) -> str:
        return f"no {self.reference}"

    async def look(self, operations: ClusterOperations, namespace: str) -> None:
        try:
            await operations.get(self.reference, namespace)
        except ApiError as error:
            if error.code == 404:
                return
            raise
        raise StepFailedError(f"{self.reference} is there, and should not be")


@dataclass(frozen=True, slots=True)
class ListCheck:
    """Objects of a type.  count: how many, None for any number.  on, not_on: the nodes where pods are, or are not.

    phase: of each; "" for any.
    """

    kind: str
    labels: str = ""
    count: int | None = None
    on: Sequence[str] = ()
    not_on: Sequence[str] = ()
    phase: str = ""
    expected: Any = None

    @property
    def text(self) -> str:
        return f"{self.kind} {self.labels}".strip()

    async def look(self, operations: ClusterOperations, namespace: str) -> None:
        found = await operations.list(self.kind, namespace, labels=self.labels)
        problems = []
        if self.count is not None and len(found) != self.count:
            problems.append(f"there are {len(found)}, and {self.count} are expected")
        for obj in found:
            name, node = obj["metadata"]["name"], (obj.get("spec") or {}).get("nodeName") or ""
            phase = (obj.get("status") or {}).get("phase", "")
            where = f"on {node}" if node else "on no node"
            if (self.on and node not in self.on) or (node and node in self.not_on):
                problems.append(f"{name} is {where}")
            if self.phase and phase != self.phase:
                problems.append(f"{name} is {phase or 'in no phase'}, {where}; {self.phase} is expected")
            if self.expected is not None:
                differs = [*find_differences(self.expected, obj)]
                problems += [f"{name}:" for _ in differs[:1]]
                problems += [f"  {line}" for line in format_differences(differs)]
        if problems:
            raise StepFailedError(
                "\n".join([f"{self.text}: not as expected", *(f"  {problem}" for problem in problems)])
            )


@dataclass(frozen=True, slots=True)
class EventCheck:
    """An event of this reason, about an object or anything."""

    reason: str
    about: str = ""
    count: int | None = None

    @property
    def text(self) -> str:
        return f"event {self.reason}"

    async def look(self, operations: ClusterOperations, namespace: str) -> None:
        events = await operations.events(self.about, None if not self.about else namespace)
        number = sum(one.get("count") or 1 for one in events if one.get("reason") == self.reason)
        about = f" about {self.about}" if self.about else ""
        if self.count is None and not number:
            seen = ", ".join(dict.fromkeys(str(one.get("reason")) for one in events)) or "none"
            raise StepFailedError(f"there is no event {self.reason}{about}; there are: {seen}")
        if self.count is not None and number != self.count:
            raise StepFailedError(f"event {self.reason}{about}: {number} times, and {self.count} times are expected")


@dataclass(frozen=True, slots=True)
class Step:
    """at: seconds since the beginning; None: when the one before is done.  location: its place in the file."""

    action: Action
    location: str
    at: float | None = None
    name: str = ""

    @property
    def text(self) -> str:
        return self.name or self.action.text


@dataclass(frozen=True, slots=True)
class Scenario:
    """options: of the cluster, fields of `ServeOptions`."""

    name: str
    path: Path
    options: Mapping[str, Any]
    steps: Sequence[Step]
    description: str = ""
