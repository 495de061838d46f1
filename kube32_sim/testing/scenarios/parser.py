"""Parse scenario files and validate every field before any step runs."""

from __future__ import annotations

import difflib
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from pathlib import Path
from typing import Any, cast

from kube32_sim.apimachinery.util.durations import parse_duration
from kube32_sim.apis.sim import API_VERSION
from kube32_sim.apis.sim.annotations import FAULT_SYNTAX, parse_fault
from kube32_sim.client.documents import parse_documents
from kube32_sim.client.references import DEFAULT_NAMESPACE
from kube32_sim.cluster.profile import resolve_profile
from kube32_sim.cluster.sync.behaviors import BehaviorFields, build_behavior, to_camel_case
from kube32_sim.cluster.sync.wait import parse_condition
from kube32_sim.kubelet.node_types import load_node_types
from kube32_sim.options import SERVE_OPTIONS, CommandError, OptionError, ServeOptions
from kube32_sim.options.values import Group
from kube32_sim.testing import SCENARIO_SUFFIXES
from kube32_sim.testing.scenarios import steps
from kube32_sim.testing.scenarios.steps import Action, Check, Scenario, Step

KIND = "Scenario"
RESERVED_OPTIONS = frozenset(("host", "port", "kubeconfig", "store", "allowed_hosts", "webhook_routes"))
"""The `ServeOptions` fields that a scenario cannot set, in addition to groups such as `limits`."""


class ScenarioValidationError(ValueError):
    """A scenario is invalid. The message starts with the field path, such as `spec.steps[2].apply`."""


def find_scenario_files(paths: Sequence[str]) -> list[Path]:
    """Expand directories recursively into scenario files. Raise `CommandError` if a directory has none."""
    files: list[Path] = []
    for text in paths:
        path = Path(text).expanduser()
        if path.is_dir():
            matches = sorted(entry for entry in path.rglob("*") if entry.name.endswith(SCENARIO_SUFFIXES))
            if not matches:
                raise CommandError(f"{text}: no scenarios found (*{SCENARIO_SUFFIXES[0]})")
            files += matches
        else:
            files.append(path)
    return list(dict.fromkeys(files))


def read_scenarios(path: Path) -> list[Scenario]:
    """Parse one scenario per YAML document. Raise `CommandError` with one line per invalid document."""
    scenarios = []
    problems = []
    for number, document in enumerate(parse_documents(_read_file(path)), 1):
        try:
            if document.error_message:
                raise ScenarioValidationError(document.error_message)
            scenarios.append(parse_scenario(document.value, path))
        except (ScenarioValidationError, OptionError) as error:
            problems.append(f"{path}, document {number}: {error}")
    if problems:
        raise CommandError("\n".join(problems))
    if not scenarios:
        raise CommandError(f"{path}: no scenarios found")
    return scenarios


def _read_file(path: Path) -> bytes:
    try:
        return path.read_bytes()
    except (OSError, ValueError) as error:  # ValueError: the path contains NUL
        raise CommandError(f"{path}: {getattr(error, 'strerror', None) or error}") from None


def parse_scenario(value: Any, path: Path) -> Scenario:
    """Parse one document, or raise `ScenarioValidationError`. Manifest paths are relative to the file `path`."""
    if not isinstance(value, dict):
        raise ScenarioValidationError("a scenario must be an object")
    root = _FieldReader(value, "", ("apiVersion", "kind", "metadata", "spec"))
    if value.get("apiVersion") != API_VERSION or value.get("kind") != KIND:
        raise ScenarioValidationError(f"apiVersion must be {API_VERSION} and kind must be {KIND}")
    metadata = _FieldReader(root.get_object("metadata"), "metadata", ("name", "labels", "annotations"))
    spec = _FieldReader(root.get_object("spec"), "spec", ("description", "cluster", "steps"))
    name = metadata.get_string("name") or path.name.partition(".")[0]
    raw_steps = spec.value.get("steps")
    if not isinstance(raw_steps, list) or not raw_steps:
        raise ScenarioValidationError("spec.steps: must be a non-empty list of steps")
    parser = _StepParser(path.parent)
    parsed = [parser.parse_step(item, f"spec.steps[{index}]") for index, item in enumerate(raw_steps)]
    return Scenario(
        name,
        path,
        _parse_options(spec.get_object("cluster"), path.parent),
        tuple(parsed),
        spec.get_string("description"),
    )


def _parse_options(cluster: Mapping[str, Any], directory: Path) -> dict[str, Any]:
    option_names = {
        to_camel_case(name): name
        for name, option in SERVE_OPTIONS.items()
        if name not in RESERVED_OPTIONS and not isinstance(option.type, Group)
    }
    options: dict[str, Any] = {}
    for field, value in cluster.items():
        if field not in option_names:
            raise ScenarioValidationError(
                f"spec.cluster.{field}: {_format_unknown_field_message(str(field), list(option_names))}"
            )
        name = option_names[field]
        try:
            converted = SERVE_OPTIONS[name].type.convert(value)
        except ValueError as error:
            raise ScenarioValidationError(f"spec.cluster.{field}: {error}, not {value!r}") from None
        options[name] = directory / converted.expanduser() if isinstance(converted, Path) else converted
    try:
        load_node_types(options.get("board_file"))
        serve_options = ServeOptions(port=0, **{"clock": "virtual", **options})
        resolve_profile(serve_options)
        if serve_options.clock == "real":
            raise OptionError("a scenario cannot advance the real clock; use virtual or ticking")
    except OptionError as error:
        raise ScenarioValidationError(f"spec.cluster: {error}") from None
    return options


def _quote_fields(names: Iterable[str]) -> str:
    return ", ".join(f'"{name}"' for name in names)


def _format_unknown_field_message(name: str, allowed: Sequence[str]) -> str:
    suggestions = difflib.get_close_matches(name, allowed, 1)
    return "unknown field" + (
        f"; did you mean {suggestions[0]}?" if suggestions else f"; valid fields: {', '.join(allowed)}"
    )


def _parse_duration_field(value: Any, location: str) -> float:
    try:
        return parse_duration(str(value))
    except ValueError as error:
        raise ScenarioValidationError(f"{location}: {error}") from None


class _FieldReader:
    """Typed access to a YAML mapping at the field path `location`. Rejects unknown fields."""

    def __init__(self, value: Any, location: str, allowed: Sequence[str]) -> None:
        self.location = location
        if not isinstance(value, dict):
            raise ScenarioValidationError(f"{location}: must be an object; valid fields: {', '.join(allowed)}")
        if "on" in allowed and "true" in value:  # YAML parses an unquoted `on` as true
            value = {("on" if name == "true" else name): item for name, item in value.items()}
        self.value: Mapping[str, Any] = value
        for name in value:
            if name not in allowed:
                raise ScenarioValidationError(
                    f"{self.format_path(str(name))}: {_format_unknown_field_message(str(name), allowed)}"
                )

    def format_path(self, name: str) -> str:
        return f"{self.location}.{name}" if self.location else name

    def get_object(self, name: str) -> Mapping[str, Any]:
        value = self.value.get(name)
        if value is None:
            return {}
        if not isinstance(value, dict):
            raise ScenarioValidationError(f"{self.format_path(name)}: must be an object")
        return value

    def get_string(self, name: str, *, required: bool = False) -> str:
        value = self.value.get(name)
        if value is None and not required:
            return ""
        if not isinstance(value, str) or not value:
            problem = "is required" if value is None else "must be a non-empty string"
            raise ScenarioValidationError(f"{self.format_path(name)}: {problem}")
        return value

    def get_strings(self, name: str) -> list[str]:
        """Return a field that may be a string or a list of strings, as a list."""
        value = self.value.get(name)
        items = value if isinstance(value, list) else [] if value is None else [value]
        if not all(isinstance(item, str) and item for item in items):
            raise ScenarioValidationError(f"{self.format_path(name)}: must be a string or a list of strings")
        return items

    def get_count(self, name: str) -> int | None:
        value = self.value.get(name)
        if value is None or (isinstance(value, int) and not isinstance(value, bool) and value >= 0):
            return value
        raise ScenarioValidationError(f"{self.format_path(name)}: must be a non-negative integer")


class _StepParser:
    """Parser for steps. Manifest paths are relative to `directory`."""

    def __init__(self, directory: Path) -> None:
        self._directory = directory
        self._actions: dict[str, Callable[[_FieldReader, str], Action]] = {
            "apply": self._parse_apply,
            "create": self._parse_create,
            "delete": self._parse_delete,
            "patch": self._parse_patch,
            "fail": self._parse_fail_step,
            "heal": self._parse_heal,
            "behavior": self._parse_behavior,
            "advance": self._parse_advance,
            "wait": self._parse_wait,
            "assert": self._parse_assert,
        }

    def parse_step(self, value: Any, location: str) -> Step:
        fields = _FieldReader(value, location, ("at", "name", "namespace", *self._actions))
        actions = [name for name in self._actions if name in fields.value]
        if len(actions) != 1:
            words = _quote_fields(actions) or "none"
            raise ScenarioValidationError(
                f"{location}: must have exactly one of the fields {_quote_fields(self._actions)}; found {words}"
            )
        at = _parse_duration_field(fields.value["at"], f"{location}.at") if "at" in fields.value else None
        namespace = fields.get_string("namespace") or DEFAULT_NAMESPACE
        return Step(self._actions[actions[0]](fields, namespace), location, at, fields.get_string("name"))

    def _parse_apply(self, fields: _FieldReader, namespace: str, name: str = "apply") -> Action:
        value = fields.value[name]
        items = value if isinstance(value, list) else [value]
        manifests = [self._parse_manifest(item, f"{fields.format_path(name)}") for item in items]
        if not manifests:
            raise ScenarioValidationError(f"{fields.format_path(name)}: must not be empty")
        return steps.Apply(tuple(manifests), namespace, create=name == "create")

    def _parse_create(self, fields: _FieldReader, namespace: str) -> Action:
        return self._parse_apply(fields, namespace, "create")

    def _parse_manifest(self, item: Any, location: str) -> Path | dict[str, Any]:
        if isinstance(item, dict):
            for name in ("apiVersion", "kind"):
                if not isinstance(item.get(name), str):
                    raise ScenarioValidationError(f"{location}: the object has no {name}")
            return item
        if not isinstance(item, str) or not item:
            raise ScenarioValidationError(f"{location}: must be a path or an object")
        path = self._directory / Path(item).expanduser()
        if not path.exists():
            raise ScenarioValidationError(f"{location}: {item}: no such file relative to {self._directory}")
        return path

    def _parse_delete(self, fields: _FieldReader, namespace: str) -> Action:
        return steps.Delete(tuple(_require_strings(fields, "delete")), namespace)

    def _parse_patch(self, fields: _FieldReader, namespace: str) -> Action:
        inner = _FieldReader(fields.value["patch"], fields.format_path("patch"), ("object", "with", "subresource"))
        patch = inner.value.get("with")
        if not isinstance(patch, dict):
            raise ScenarioValidationError(f"{inner.format_path('with')}: must be an object (a JSON merge patch)")
        return steps.Patch(inner.get_string("object", required=True), patch, inner.get_string("subresource"), namespace)

    def _parse_fail_step(self, fields: _FieldReader, namespace: str) -> Action:
        inner = _FieldReader(fields.value["fail"], fields.format_path("fail"), ("node", "nodes", "fault"))
        fault = inner.get_string("fault") or "stopped"
        if parse_fault(fault) is None:
            raise ScenarioValidationError(
                f"{inner.format_path('fault')}: invalid fault {fault!r}; valid faults: {FAULT_SYNTAX}"
            )
        nodes = inner.get_strings("node") + inner.get_strings("nodes")
        if not nodes:
            raise ScenarioValidationError(f"{inner.format_path('node')}: a node name is required")
        return steps.SetFault(tuple(nodes), fault)

    def _parse_heal(self, fields: _FieldReader, namespace: str) -> Action:
        return steps.SetFault(tuple(_require_strings(fields, "heal")), "")

    def _parse_behavior(self, fields: _FieldReader, namespace: str) -> Action:
        arguments = {to_camel_case(name): name for name in BehaviorFields.__annotations__}
        inner = _FieldReader(fields.value["behavior"], fields.format_path("behavior"), ("name", *arguments))
        given = cast(BehaviorFields, {arguments[key]: value for key, value in inner.value.items() if key != "name"})
        if "namespace" in fields.value:
            given.setdefault("namespace", namespace)
        try:
            build_behavior("", given)
        except ValueError as error:
            raise ScenarioValidationError(f"{inner.location}: {error}") from None
        return steps.SetBehavior(inner.get_string("name"), given)

    def _parse_advance(self, fields: _FieldReader, namespace: str) -> Action:
        return steps.Advance(_parse_duration_field(fields.value["advance"], fields.format_path("advance")))

    def _parse_wait(self, fields: _FieldReader, namespace: str) -> Action:
        inner = _FieldReader(fields.value["wait"], fields.format_path("wait"), ("object", "for", "labels", "timeout"))
        condition = inner.get_string("for", required=True)
        try:
            parse_condition(condition)
        except ValueError as error:
            raise ScenarioValidationError(f"{inner.format_path('for')}: {error}") from None
        timeout = inner.value.get("timeout")
        seconds = None if timeout is None else _parse_duration_field(timeout, inner.format_path("timeout"))
        reference = inner.get_string("object", required=True)
        labels = inner.get_string("labels")
        if labels and "/" in reference:
            raise ScenarioValidationError(f"{inner.format_path('labels')}: cannot be combined with an object's name")
        return steps.Wait(reference, condition, seconds, labels, namespace)

    def _parse_assert(self, fields: _FieldReader, namespace: str) -> Action:
        value = fields.value["assert"]
        items = value if isinstance(value, list) else [value]
        location = fields.format_path("assert")
        checks = [_parse_check(item, f"{location}[{number}]" if isinstance(value, list) else location)
                  for number, item in enumerate(items)]  # fmt: skip
        if not checks:
            raise ScenarioValidationError(f"{location}: must not be empty")
        return steps.Assert(tuple(checks), namespace)


def _require_strings(fields: _FieldReader, name: str) -> Iterator[str]:
    values = fields.get_strings(name)
    if not values:
        raise ScenarioValidationError(f"{fields.format_path(name)}: must not be empty")
    yield from values


_CHECK_FIELDS = {
    "object": ("has",),
    "absent": (),
    "pods": ("count", "on", "notOn", "phase", "has"),
    "objects": ("labels", "count", "has"),
    "event": ("about", "count"),
    "logs": ("container", "previous", "contains", "equals"),
}
"""The fields that each kind of check accepts."""


def _parse_check(value: Any, location: str) -> Check:
    names = list(dict.fromkeys(name for kind, others in _CHECK_FIELDS.items() for name in (kind, *others)))
    fields = _FieldReader(value, location, names)
    kinds = [name for name in _CHECK_FIELDS if name in fields.value]
    if len(kinds) != 1:
        raise ScenarioValidationError(f"{location}: must have exactly one of the fields {_quote_fields(_CHECK_FIELDS)}")
    (kind,) = kinds
    allowed = _CHECK_FIELDS[kind]
    for name in fields.value:
        if name != kind and name not in allowed:
            raise ScenarioValidationError(f'{fields.format_path(name)}: cannot be combined with "{kind}"')
        if fields.value[name] in (None, []):  # The criterion would be skipped, so the check could not fail.
            raise ScenarioValidationError(f"{fields.format_path(name)}: must not be empty")
        if name in ("on", "notOn", "phase", "has") and fields.get_count("count") == 0:  # No object would be checked.
            raise ScenarioValidationError(f'{fields.format_path(name)}: cannot be combined with "count: 0"')
    if kind == "object":
        if "has" not in fields.value:
            raise ScenarioValidationError(
                f"{fields.format_path('has')}: required; list the fields that the object must have"
            )
        return steps.ObjectCheck(fields.get_string("object", required=True), fields.value["has"])
    if kind == "absent":
        return steps.AbsenceCheck(fields.get_string("absent", required=True))
    if kind == "event":
        return steps.EventCheck(
            fields.get_string("event", required=True), fields.get_string("about"), fields.get_count("count")
        )
    if kind == "logs":
        return _parse_log_check(fields)
    target = fields.get_string(kind)
    labels = target if kind == "pods" else fields.get_string("labels")
    if len(fields.value) == 1:
        raise ScenarioValidationError(
            f"{location}: nothing to check; add at least one of the fields {_quote_fields(allowed)}"
        )
    return steps.ListCheck(
        "pods" if kind == "pods" else target,
        "" if labels in ("*", "all") else labels,
        fields.get_count("count"),
        tuple(fields.get_strings("on")),
        tuple(fields.get_strings("notOn")),
        fields.get_string("phase"),
        fields.value.get("has"),
    )


def _parse_log_check(fields: _FieldReader) -> Check:
    equals = fields.value.get("equals")
    previous = fields.value.get("previous", False)
    if equals is None and "contains" not in fields.value:
        raise ScenarioValidationError(f'{fields.location}: nothing to check; add the field "contains" or "equals"')
    if equals is not None and not isinstance(equals, str):
        raise ScenarioValidationError(f"{fields.format_path('equals')}: must be a string")
    if not isinstance(previous, bool):
        raise ScenarioValidationError(f"{fields.format_path('previous')}: must be true or false")
    return steps.LogCheck(
        reference=fields.get_string("logs", required=True),
        container=fields.get_string("container"),
        previous=previous,
        contains=tuple(fields.get_strings("contains")),
        equals=equals,
    )
