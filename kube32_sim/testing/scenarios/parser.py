"""A scenario's file: every field is looked at before anything is run."""

from __future__ import annotations

import difflib
import re
from collections.abc import Callable, Iterator, Mapping, Sequence
from pathlib import Path
from typing import Any

from kube32_sim.apimachinery.util.durations import parse_duration
from kube32_sim.apis.sim import API_VERSION
from kube32_sim.apis.sim.annotations import FAULT_SYNTAX
from kube32_sim.apis.sim.annotations import parse_fault as read_fault
from kube32_sim.client.documents import parse_documents
from kube32_sim.client.references import DEFAULT_NAMESPACE
from kube32_sim.cluster.sync.wait import parse_condition
from kube32_sim.options import CommandError, OptionError, ServeOptions
from kube32_sim.testing.scenarios import steps
from kube32_sim.testing.scenarios.steps import Action, Check, Scenario, Step

KIND = "Scenario"
SCENARIO_SUFFIXES = (".scenario.yaml", ".scenario.yml")
"""How the names of files end that are taken out of directories, and by pytest."""
RESERVED_OPTIONS = frozenset(
    ("host", "port", "kubeconfig", "clock", "store", "limits", "election", "etcd", "allowed_hosts")
)
"""Fields of ServeOptions that are no scenario's business."""


class ScenarioValidationError(ValueError):
    """A field and what is wrong with it: `spec.steps[2].apply: …`."""


def find_scenario_files(paths: Sequence[str]) -> list[Path]:
    """The files that are meant: directories stand for the scenarios in them, at any depth.  Raises CommandError."""
    found: list[Path] = []
    for text in paths:
        path = Path(text).expanduser()
        if path.is_dir():
            inside = sorted(one for one in path.rglob("*") if one.name.endswith(SCENARIO_SUFFIXES))
            if not inside:
                raise CommandError(f"{text}: there is no scenario in it (*{SCENARIO_SUFFIXES[0]})")
            found += inside
        else:
            found.append(path)
    return list(dict.fromkeys(found))


def read_scenarios(path: Path) -> list[Scenario]:
    """The scenarios of a file, one a document.  Raises CommandError with a line for everything that is wrong."""
    found, problems = [], []
    for number, document in enumerate(parse_documents(_read_file(path)), 1):
        try:
            if document.problem:
                raise ScenarioValidationError(document.problem)
            found.append(parse_scenario(document.value, path))
        except (ScenarioValidationError, OptionError) as error:
            problems.append(f"{path}, document {number}: {error}")
    if problems:
        raise CommandError("\n".join(problems))
    if not found:
        raise CommandError(f"{path}: there is no scenario in it")
    return found


def _read_file(path: Path) -> bytes:
    try:
        return path.read_bytes()
    except (OSError, ValueError) as error:  # a ValueError: NUL in a path
        raise CommandError(f"{path}: {getattr(error, 'strerror', None) or error}") from None


def parse_scenario(value: Any, path: Path) -> Scenario:
    """path: of the file, from which other paths start.  Raises ScenarioValidationError."""
    if not isinstance(value, dict):
        raise ScenarioValidationError("it is no object")
    top = _FieldReader(value, "", ("apiVersion", "kind", "metadata", "spec"))
    if value.get("apiVersion") != API_VERSION or value.get("kind") != KIND:
        raise ScenarioValidationError(f"apiVersion and kind: {API_VERSION} and {KIND} are expected")
    metadata = _FieldReader(top.get_object("metadata"), "metadata", ("name", "labels", "annotations"))
    spec = _FieldReader(top.get_object("spec"), "spec", ("description", "cluster", "steps"))
    name = metadata.text("name") or path.name.partition(".")[0]
    given = spec.value.get("steps")
    if not isinstance(given, list) or not given:
        raise ScenarioValidationError("spec.steps: a list of steps is expected")
    reading = _StepParser(path.parent)
    made = [reading.step(one, f"spec.steps[{number}]") for number, one in enumerate(given)]
    return Scenario(name, path, _parse_options(spec.get_object("cluster")), tuple(made), spec.text("description"))


def _parse_options(cluster: Mapping[str, Any]) -> dict[str, Any]:
    known = {_to_camel_case(name): name for name in ServeOptions.__dataclass_fields__ if name not in RESERVED_OPTIONS}
    found: dict[str, Any] = {}
    for field, given in cluster.items():
        if field not in known:
            raise ScenarioValidationError(f"spec.cluster.{field}: {_unknown_field_message(str(field), list(known))}")
        kind = str(ServeOptions.__dataclass_fields__[known[field]].type)
        found[known[field]] = _parse_option(given, kind, f"spec.cluster.{field}")
    try:
        ServeOptions(**{"port": 0, "clock": "virtual", **found})
    except OptionError as error:
        raise ScenarioValidationError(f"spec.cluster: {error}") from None
    return found


def _parse_option(given: Any, kind: str, where: str) -> Any:
    """kind: the type of the field, as it is written: `int | str`."""
    if "float" in kind:
        return _parse_duration_field(given, where)
    for name, expected in (("bool", bool), ("int", int), ("str", str)):
        if name in kind and type(given) is expected:
            return given
    if "Path" in kind and isinstance(given, str):
        return Path(given)
    words = {"bool": "true or false", "int": "a number", "str": "a text", "Path": "a path"}
    expected_words = " or ".join(word for name, word in words.items() if name in kind)
    raise ScenarioValidationError(f"{where}: {expected_words} is expected, not {given!r}")


def _to_camel_case(name: str) -> str:
    """`reconcileInterval` of `reconcile_interval`."""
    return re.sub(r"_([a-z])", lambda found: found[1].upper(), name)


def _unknown_field_message(given: str, known: Sequence[str]) -> str:
    close = difflib.get_close_matches(given, known, 1)
    return "there is no such field" + (f"; did you mean {close[0]}?" if close else f"; there are: {', '.join(known)}")


def _parse_duration_field(value: Any, where: str) -> float:
    try:
        return parse_duration(str(value))
    except ValueError as error:
        raise ScenarioValidationError(f"{where}: {error}") from None


class _FieldReader:
    """An object of which all fields are known.  where: its path in the file."""

    def __init__(self, value: Any, where: str, known: Sequence[str]) -> None:
        self.location = where
        if not isinstance(value, dict):
            raise ScenarioValidationError(f"{where}: an object with {' or '.join(known)} is expected")
        if "on" in known and "true" in value:  # what YAML makes of a bare `on`
            value = {("on" if name == "true" else name): one for name, one in value.items()}
        self.value: Mapping[str, Any] = value
        for name in value:
            if name not in known:
                raise ScenarioValidationError(f"{self.path(str(name))}: {_unknown_field_message(str(name), known)}")

    def path(self, name: str) -> str:
        return f"{self.location}.{name}" if self.location else name

    def get_object(self, name: str) -> Mapping[str, Any]:
        value = self.value.get(name)
        if value is None:
            return {}
        if not isinstance(value, dict):
            raise ScenarioValidationError(f"{self.path(name)}: must be an object")
        return value

    def text(self, name: str, *, needed: bool = False) -> str:
        value = self.value.get(name)
        if value is None and not needed:
            return ""
        if not isinstance(value, str) or not value:
            raise ScenarioValidationError(f"{self.path(name)}: a text is expected")
        return value

    def get_strings(self, name: str) -> list[str]:
        """One, or a list of them."""
        value = self.value.get(name)
        many = value if isinstance(value, list) else [] if value is None else [value]
        if not all(isinstance(one, str) and one for one in many):
            raise ScenarioValidationError(f"{self.path(name)}: a text, or a list of texts, is expected")
        return many

    def count(self, name: str) -> int | None:
        value = self.value.get(name)
        if value is None or (isinstance(value, int) and not isinstance(value, bool) and value >= 0):
            return value
        raise ScenarioValidationError(f"{self.path(name)}: a number of 0 or more is expected")


class _StepParser:
    """Reads steps.  folder: from which paths start."""

    def __init__(self, folder: Path) -> None:
        self._folder = folder
        self._actions: dict[str, Callable[[_FieldReader, str], Action]] = {
            "apply": self._apply,
            "create": self._create,
            "delete": self._delete,
            "patch": self._patch,
            "fail": self._fail,
            "heal": self._heal,
            "advance": self._advance,
            "wait": self._wait,
            "assert": self._assert,
        }

    def step(self, value: Any, where: str) -> Step:
        fields = _FieldReader(value, where, ("at", "name", "namespace", *self._actions))
        given = [name for name in self._actions if name in fields.value]
        if len(given) != 1:
            words = " and ".join(given) or "none"
            raise ScenarioValidationError(f"{where}: one of {', '.join(self._actions)} is expected; there is {words}")
        at = _parse_duration_field(fields.value["at"], f"{where}.at") if "at" in fields.value else None
        namespace = fields.text("namespace") or DEFAULT_NAMESPACE
        return Step(self._actions[given[0]](fields, namespace), where, at, fields.text("name"))

    def _apply(self, fields: _FieldReader, namespace: str, name: str = "apply") -> Action:
        value = fields.value[name]
        many = value if isinstance(value, list) else [value]
        manifests = [self._manifest(one, f"{fields.path(name)}") for one in many]
        if not manifests:
            raise ScenarioValidationError(f"{fields.path(name)}: nothing is given")
        return steps.Apply(tuple(manifests), namespace, create=name == "create")

    def _create(self, fields: _FieldReader, namespace: str) -> Action:
        return self._apply(fields, namespace, "create")

    def _manifest(self, one: Any, where: str) -> Path | dict[str, Any]:
        if isinstance(one, dict):
            for name in ("apiVersion", "kind"):
                if not isinstance(one.get(name), str):
                    raise ScenarioValidationError(f"{where}: an object without {name}")
            return one
        if not isinstance(one, str) or not one:
            raise ScenarioValidationError(f"{where}: a path or an object is expected")
        path = self._folder / Path(one).expanduser()
        if not path.exists():
            raise ScenarioValidationError(f"{where}: {one}: there is no such file, as seen from {self._folder}")
        return path

    def _delete(self, fields: _FieldReader, namespace: str) -> Action:
        return steps.Delete(tuple(_require_strings(fields, "delete")), namespace)

    def _patch(self, fields: _FieldReader, namespace: str) -> Action:
        inner = _FieldReader(fields.value["patch"], fields.path("patch"), ("object", "with", "subresource"))
        patch = inner.value.get("with")
        if not isinstance(patch, dict):
            raise ScenarioValidationError(f"{inner.path('with')}: the merge patch is expected, an object")
        return steps.Patch(inner.text("object", needed=True), patch, inner.text("subresource"), namespace)

    def _fail(self, fields: _FieldReader, namespace: str) -> Action:
        inner = _FieldReader(fields.value["fail"], fields.path("fail"), ("node", "nodes", "fault"))
        fault = inner.text("fault") or "stopped"
        if read_fault(fault) is None:
            raise ScenarioValidationError(f"{inner.path('fault')}: {fault!r} is no fault; there are: {FAULT_SYNTAX}")
        nodes = inner.get_strings("node") + inner.get_strings("nodes")
        if not nodes:
            raise ScenarioValidationError(f"{inner.path('node')}: the name of a node is expected")
        return steps.SetFault(tuple(nodes), fault)

    def _heal(self, fields: _FieldReader, namespace: str) -> Action:
        return steps.SetFault(tuple(_require_strings(fields, "heal")), "")

    def _advance(self, fields: _FieldReader, namespace: str) -> Action:
        return steps.Advance(_parse_duration_field(fields.value["advance"], fields.path("advance")))

    def _wait(self, fields: _FieldReader, namespace: str) -> Action:
        inner = _FieldReader(fields.value["wait"], fields.path("wait"), ("object", "for", "labels", "timeout"))
        condition = inner.text("for", needed=True)
        _validate_condition(condition, inner.path("for"))
        timeout = inner.value.get("timeout")
        seconds = None if timeout is None else _parse_duration_field(timeout, inner.path("timeout"))
        return steps.Wait(inner.text("object", needed=True), condition, seconds, inner.text("labels"), namespace)

    def _assert(self, fields: _FieldReader, namespace: str) -> Action:
        value = fields.value["assert"]
        many = value if isinstance(value, list) else [value]
        where = fields.path("assert")
        checks = [_parse_check(one, f"{where}[{number}]" if isinstance(value, list) else where)
                  for number, one in enumerate(many)]  # fmt: skip
        if not checks:
            raise ScenarioValidationError(f"{where}: nothing is given")
        return steps.Assert(tuple(checks), namespace)


def _require_strings(fields: _FieldReader, name: str) -> Iterator[str]:
    given = fields.get_strings(name)
    if not given:
        raise ScenarioValidationError(f"{fields.path(name)}: nothing is given")
    yield from given


def _validate_condition(text: str, where: str) -> None:
    try:
        parse_condition(text)
    except ValueError as error:
        raise ScenarioValidationError(f"{where}: {error}") from None


_CHECK_FIELDS = (
    "object",
    "has",
    "absent",
    "pods",
    "objects",
    "labels",
    "count",
    "on",
    "notOn",
    "phase",
    "event",
    "about",
)


def _parse_check(value: Any, where: str) -> Check:
    fields = _FieldReader(value, where, _CHECK_FIELDS)
    kinds = [name for name in ("object", "absent", "pods", "objects", "event") if name in fields.value]
    if len(kinds) != 1:
        raise ScenarioValidationError(f"{where}: one of object, absent, pods, objects, event is expected")
    (kind,) = kinds
    allowed = {
        "object": ("has",),
        "absent": (),
        "pods": ("count", "on", "notOn", "phase", "has"),
        "objects": ("labels", "count", "has"),
        "event": ("about", "count"),
    }[kind]
    for name in fields.value:
        if name != kind and name not in allowed:
            raise ScenarioValidationError(f"{fields.path(name)}: it does not go with {kind}")
    if kind == "object":
        if "has" not in fields.value:
            raise ScenarioValidationError(f"{fields.path('has')}: the fields that it has to have are expected")
        return steps.ObjectCheck(fields.text("object", needed=True), fields.value["has"])
    if kind == "absent":
        return steps.AbsenceCheck(fields.text("absent", needed=True))
    if kind == "event":
        return steps.EventCheck(fields.text("event", needed=True), fields.text("about"), fields.count("count"))
    named = fields.text(kind)
    labels = named if kind == "pods" else fields.text("labels")
    if len(fields.value) == 1:
        raise ScenarioValidationError(f"{where}: what has to be so of them? {', '.join(allowed)}")
    return steps.ListCheck(
        "pods" if kind == "pods" else named,
        "" if labels in ("*", "all") else labels,
        fields.count("count"),
        tuple(fields.get_strings("on")),
        tuple(fields.get_strings("notOn")),
        fields.text("phase"),
        fields.value.get("has"),
    )
