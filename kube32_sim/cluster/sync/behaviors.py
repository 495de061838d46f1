"""Build a `ContainerBehavior` from the keyword arguments of `set_behavior`."""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping, Sequence
from datetime import timedelta
from typing import Any, TypedDict

from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.sim import API_VERSION

Duration = str | float | timedelta  # "30s", "forever", or a number of seconds


class Run(TypedDict, total=False):
    """One attempt of a container: an entry of `spec.runs`."""

    duration: Duration
    exit_code: int
    reason: str
    log: str
    message: str


class ExecRule(TypedDict, total=False):
    """An entry of `spec.exec`. `command` is a glob pattern."""

    command: str
    stdout: str
    stderr: str
    exit_code: int


class Probes(TypedDict, total=False):
    """Whether each kind of probe succeeds."""

    startup: bool
    readiness: bool
    liveness: bool


class BehaviorFields(Run, total=False):
    """The keyword arguments of `set_behavior`. The fields of `Run` describe every attempt."""

    image: str
    command: str
    container: str
    namespace: str
    labels: str
    pull_duration: Duration
    pull_error: str
    user: int | str
    script: str
    runs: Sequence[Run]
    ready_after: Duration
    stop_after: Duration
    probes: Probes
    exec: Sequence[ExecRule]


_MATCH_FIELDS = {
    "image": "image",
    "command": "command",
    "container": "container",
    "namespace": "namespace",
    "labels": "labelSelector",
}
_PULL_FIELDS = {"pull_duration": "duration", "pull_error": "error"}
# Examples for the arguments that are easily mistaken for a list or a dict.
_TEXT_FIELDS = {
    "image": "etl:*",
    "command": "python app.py*",
    "labels": "app=etl",
    "script": "sleep 5; exit 1",
    "log": "first\nsecond\n",
}
_DURATION_FIELDS = ("duration", "readyAfter", "stopAfter")
_GENERATED_NAME = re.compile(r"behavior-(\d{6})")


def build_behavior(name: str, fields: BehaviorFields) -> JsonObject:
    """Return the ContainerBehavior for keyword arguments. The API server validates their values.

    Raises:
        TypeError: An argument is unknown, or is not a string although it must be.
        ValueError: `runs` is combined with the fields of a single run.
    """
    spec: JsonObject = {}
    run: JsonObject = {}
    for key, value in fields.items():
        if key not in BehaviorFields.__annotations__:
            raise TypeError(f"unknown argument {key!r}; valid arguments: {', '.join(BehaviorFields.__annotations__)}")
        if key in _TEXT_FIELDS and not isinstance(value, str | None):
            raise TypeError(f"{key} must be a string, such as {_TEXT_FIELDS[key]!r}, not {type(value).__name__}")
        if key in _MATCH_FIELDS:
            spec.setdefault("match", {})[_MATCH_FIELDS[key]] = value
        elif key in _PULL_FIELDS:
            spec.setdefault("imagePull", {})[_PULL_FIELDS[key]] = value
        elif key in Run.__annotations__:
            run[key] = value
        else:
            spec[key] = value
    if run and "runs" in spec:
        raise ValueError(f"runs cannot be combined with {', '.join(run)}; set these in each entry of runs")
    if run:
        spec["runs"] = [run]
    return {"apiVersion": API_VERSION, "kind": "ContainerBehavior", "metadata": {"name": name}, "spec": _to_json(spec)}


def choose_name(existing: Iterable[str]) -> str:
    """Return a name that sorts before the names generated earlier, so that the newest behavior takes precedence."""
    numbers = [int(match[1]) for name in existing if (match := _GENERATED_NAME.fullmatch(name))]
    return f"behavior-{min(numbers, default=1_000_000) - 1:06}"


def _to_camel_case(name: str) -> str:
    return re.sub(r"_([a-z])", lambda match: match[1].upper(), name)


def _to_json(value: Any, field: str = "") -> Any:
    """Convert Python's spelling of field names and durations to the API's."""
    if isinstance(value, Mapping):
        fields = {_to_camel_case(str(key)): item for key, item in value.items()}
        return {key: _to_json(item, key) for key, item in fields.items()}
    if isinstance(value, list | tuple):
        return [_to_json(item) for item in value]
    if isinstance(value, timedelta):
        value = value.total_seconds()
    if field in _DURATION_FIELDS and type(value) in (int, float):
        return f"{value:f}".rstrip("0").rstrip(".") + "s"
    return value
