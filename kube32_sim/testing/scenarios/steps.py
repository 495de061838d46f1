"""Define the actions and checks of scenario steps."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Protocol

from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.apimachinery.serializer.decode import DecodeError, decode_value
from kube32_sim.apimachinery.serializer.field_validation import format_unknown_field
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.util.durations import format_duration
from kube32_sim.client.manifests import load_objects
from kube32_sim.client.references import DEFAULT_NAMESPACE, find_type
from kube32_sim.cluster.sync.behaviors import BehaviorFields
from kube32_sim.cluster.sync.matching import find_differences, format_differences
from kube32_sim.testing.scenarios.operations import ScenarioOperations

MAX_SHOWN_LOG_LENGTH = 1000


class StepFailedError(Exception):
    """An expectation of a step was not met. The message has one line per difference."""


class Action(Protocol):
    """The operation that a step performs. `text` is a one-line description for reports."""

    @property
    def text(self) -> str: ...

    async def execute(self, operations: ScenarioOperations) -> None:
        """Run the action. Raise `StepFailedError`, `ApiError` or `ValueError` to fail the step."""


@dataclass(frozen=True, slots=True)
class Apply:
    """Action that applies manifest files or inline objects, or creates them if `create` is set."""

    manifests: Sequence[Path | JsonObject]
    namespace: str = DEFAULT_NAMESPACE
    create: bool = False

    @property
    def text(self) -> str:
        return f"{'create' if self.create else 'apply'} {', '.join(map(_format_manifest_name, self.manifests))}"

    async def execute(self, operations: ScenarioOperations) -> None:
        for manifest in self.manifests:
            if not self.create:
                await operations.apply(manifest, self.namespace)
                continue
            for obj in load_objects(manifest):
                await operations.create(obj, self.namespace)


def _format_manifest_name(manifest: Path | JsonObject) -> str:
    if isinstance(manifest, Path):
        return manifest.name
    metadata = manifest.get("metadata") or {}
    return f"{str(manifest.get('kind', '')).lower()}/{metadata.get('name') or metadata.get('generateName')}"


@dataclass(frozen=True, slots=True)
class Delete:
    """Action that deletes objects."""

    references: Sequence[str]
    namespace: str = DEFAULT_NAMESPACE

    @property
    def text(self) -> str:
        return f"delete {', '.join(self.references)}"

    async def execute(self, operations: ScenarioOperations) -> None:
        for reference in self.references:
            await operations.delete(reference, self.namespace)


@dataclass(frozen=True, slots=True)
class Patch:
    """Action that applies a JSON merge patch."""

    reference: str
    patch: JsonObject
    subresource: str = ""
    namespace: str = DEFAULT_NAMESPACE

    @property
    def text(self) -> str:
        return f"patch {self.reference}"

    async def execute(self, operations: ScenarioOperations) -> None:
        await operations.patch(self.reference, self.patch, self.namespace, subresource=self.subresource)


@dataclass(frozen=True, slots=True)
class SetFault:
    """Action that injects a fault into nodes, or heals them if `fault` is empty."""

    nodes: Sequence[str]
    fault: str

    @property
    def text(self) -> str:
        nodes = ", ".join(self.nodes)
        return f"{nodes}: {self.fault}" if self.fault else f"heal {nodes}"

    async def execute(self, operations: ScenarioOperations) -> None:
        for node in self.nodes:
            if self.fault:
                await operations.fault(node, self.fault)
            else:
                await operations.heal(node)


@dataclass(frozen=True, slots=True)
class SetBehavior:
    """Action that applies a ContainerBehavior. An empty name is replaced by a generated one."""

    name: str
    fields: BehaviorFields

    @property
    def text(self) -> str:
        return f"set behavior {self.name or self.fields.get('image', '')}".strip()

    async def execute(self, operations: ScenarioOperations) -> None:
        await operations.set_behavior(self.name, **self.fields)


@dataclass(frozen=True, slots=True)
class Advance:
    """Action that advances the virtual clock."""

    seconds: float

    @property
    def text(self) -> str:
        return f"advance {format_duration(self.seconds)}"

    async def execute(self, operations: ScenarioOperations) -> None:
        await operations.advance(self.seconds)


@dataclass(frozen=True, slots=True)
class Wait:
    """Action that waits up to `seconds` for a condition, like `kubectl wait`."""

    reference: str
    condition: str
    seconds: float | None = None
    labels: str = ""
    namespace: str = DEFAULT_NAMESPACE

    @property
    def text(self) -> str:
        return f"wait for {self.reference}: {self.condition}"

    async def execute(self, operations: ScenarioOperations) -> None:
        try:
            await operations.wait_for(
                self.reference, self.condition, self.namespace, timeout=self.seconds, labels=self.labels
            )
        except TimeoutError as error:
            raise StepFailedError(str(error)) from None
        if self.condition == "delete":
            operations.check_existed(self.reference, self.namespace, self.labels)


@dataclass(frozen=True, slots=True)
class Assert:
    """Action that runs all of its checks and reports the failures together."""

    checks: Sequence[Check]
    namespace: str = DEFAULT_NAMESPACE

    @property
    def text(self) -> str:
        return "assert " + ", ".join(check.text for check in self.checks)

    async def execute(self, operations: ScenarioOperations) -> None:
        operations.check_existed(f"namespace/{self.namespace}")
        problems = []
        for check in self.checks:
            try:
                await check.verify(operations, self.namespace)
            except (StepFailedError, AssertionError, ValueError) as error:
                problems.append(str(error))
        if problems:
            raise StepFailedError("\n".join(problems))


class Check(Protocol):
    """One expectation of an `assert` step."""

    @property
    def text(self) -> str: ...

    async def verify(self, operations: ScenarioOperations, namespace: str) -> None:
        """Raise `StepFailedError`, `AssertionError` or `ValueError` to fail the check."""


@dataclass(frozen=True, slots=True)
class ObjectCheck:
    """Check that an object has the expected fields, by the rules of `cluster.sync.matching`."""

    reference: str
    expected: Any

    @property
    def text(self) -> str:
        return self.reference

    async def verify(self, operations: ScenarioOperations, namespace: str) -> None:
        await operations.assert_object(self.reference, self.expected, namespace)
        _check_field_names(operations, self.reference.partition("/")[0], self.expected)


@dataclass(frozen=True, slots=True)
class AbsenceCheck:
    """Check that an object does not exist."""

    reference: str

    @property
    def text(self) -> str:
        return f"no {self.reference}"

    async def verify(self, operations: ScenarioOperations, namespace: str) -> None:
        try:
            await operations.get(self.reference, namespace)
        except ApiError as error:
            if error.code == 404:
                return
            raise
        raise StepFailedError(f"{self.reference} exists but should be absent")


@dataclass(frozen=True, slots=True)
class ListCheck:
    """Check of the count, nodes, phase and fields of the selected objects. Unset criteria are skipped.

    Exactly `count` objects are expected, or at least one if `count` is None.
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

    async def verify(self, operations: ScenarioOperations, namespace: str) -> None:
        objects = await operations.list(self.kind, namespace, labels=self.labels)
        problems = []
        if self.count is None and not objects:
            problems.append("found 0, expected at least 1")
        if self.count is not None and len(objects) != self.count:
            problems.append(f"found {len(objects)}, expected {self.count}")
        for obj in objects:
            name = obj["metadata"]["name"]
            node = (obj.get("spec") or {}).get("nodeName") or ""
            phase = (obj.get("status") or {}).get("phase", "")
            placement = f"on {node}" if node else "unscheduled"
            if "deletionTimestamp" in obj["metadata"]:
                placement += " (terminating)"
            if (self.on and node not in self.on) or (node and node in self.not_on):
                problems.append(f"{name} is {placement}")
            if self.phase and phase != self.phase:
                problems.append(f"{name} is {phase or 'in no phase'}, {placement}; expected {self.phase}")
            if self.expected is not None:
                differences = [*find_differences(self.expected, obj)]
                problems += [f"{name}:" for _ in differences[:1]]
                problems += [f"  {line}" for line in format_differences(differences)]
        if problems:
            raise StepFailedError(
                "\n".join([f"{self.text}: assertion failed", *(f"  {problem}" for problem in problems)])
            )
        for node in self.not_on:
            operations.check_existed(f"node/{node}")
        _check_field_names(operations, self.kind, self.expected)


def _check_field_names(operations: ScenarioOperations, kind: str, expected: Any) -> None:
    """Raise ValueError if `expected` has a field that a built-in type lacks. Such a field always matches `null`."""
    resource_type = find_type(operations.cluster.registry.table, kind)
    if resource_type.schema and expected:
        with suppress(DecodeError):  # An expectation does not have to be a valid object.
            if unknown := decode_value(expected, resource_type.schema, lenient=resource_type.lenient)[1]:
                raise ValueError(f"has: {format_unknown_field(unknown[0])} in {resource_type.kind}")


@dataclass(frozen=True, slots=True)
class EventCheck:
    """Check for events with the given reason, optionally only for the object named by `about`.

    Exactly `count` occurrences are expected, or at least one if `count` is None.
    """

    reason: str
    about: str = ""
    count: int | None = None

    @property
    def text(self) -> str:
        return f"event {self.reason}"

    async def verify(self, operations: ScenarioOperations, namespace: str) -> None:
        events = await operations.events(self.about, None if not self.about else namespace)
        total = sum(event.get("count") or 1 for event in events if event.get("reason") == self.reason)
        about = f" about {self.about}" if self.about else ""
        if self.count is None and not total:
            seen = ", ".join(dict.fromkeys(str(event.get("reason")) for event in events)) or "none"
            raise StepFailedError(f"no {self.reason} event{about}; found: {seen}")
        if self.count is not None and total != self.count:
            raise StepFailedError(f"event {self.reason}{about}: found {total}, expected {self.count}")
        if self.about and not events:
            operations.check_existed(self.about, namespace)


@dataclass(frozen=True, slots=True)
class LogCheck:
    """Check that a container's log contains some texts, and that it is `equals` unless that is None."""

    reference: str
    container: str = ""
    previous: bool = False
    contains: Sequence[str] = ()
    equals: str | None = None

    @property
    def text(self) -> str:
        return f"logs of {self.reference}"

    async def verify(self, operations: ScenarioOperations, namespace: str) -> None:
        try:
            log = await operations.logs(self.reference, namespace, container=self.container, previous=self.previous)
        except ApiError as error:
            raise StepFailedError(f"{self.text}: {error.message}") from None
        problems = [f"does not contain {text!r}" for text in self.contains if text not in log]
        if self.equals is not None and log != self.equals:
            problems.append(f"is not {self.equals!r}")
        if problems:
            shown = log if len(log) <= MAX_SHOWN_LOG_LENGTH else f"...{log[-MAX_SHOWN_LOG_LENGTH:]}"
            raise StepFailedError(f"{self.text}: the log {' and '.join(problems)}; found {shown!r}")


@dataclass(frozen=True, slots=True)
class Step:
    """A scenario step. It runs `at` seconds after the start, or right after the previous step if that is None."""

    action: Action
    location: str
    at: float | None = None
    name: str = ""

    @property
    def text(self) -> str:
        return self.name or self.action.text


@dataclass(frozen=True, slots=True)
class Scenario:
    """A parsed scenario. `options` holds `ServeOptions` fields for its cluster."""

    name: str
    path: Path
    options: Mapping[str, Any]
    steps: Sequence[Step]
    description: str = ""
