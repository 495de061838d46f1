"""Build a `ContainerBehavior` from the keyword arguments of `set_behavior`, and suggest better selectors."""

import re
from collections.abc import Iterable, Iterator, Mapping, Sequence
from fnmatch import fnmatchcase
from typing import Any, TypedDict, get_args, get_origin, get_type_hints, is_typeddict

from kube32_sim.apimachinery.mock_defenses.unmocked import timedelta
from kube32_sim.apimachinery.output.terminal import suggest
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.util.usage_errors import UsageTypeError, UsageValueError
from kube32_sim.apis.sim import API_VERSION
from kube32_sim.apis.sim.container_behaviors import (
    GENERATED_NAME,
    MATCH_ARGUMENTS,
    matches_container,
)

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


class HttpRule(TypedDict, total=False):
    """An entry of `spec.http`. `path` is a glob pattern."""

    port: int
    path: str
    status: int
    body: str


class Probes(TypedDict, total=False):
    """Whether each kind of probe succeeds."""

    startup: bool
    readiness: bool
    liveness: bool


class Usage(TypedDict, total=False):
    """The resources that a container uses, as quantities such as `250m` and `64Mi`."""

    cpu: str
    memory: str


class BehaviorFields(Run, total=False):
    """The keyword arguments of `set_behavior`. The fields of `Run` describe every attempt."""

    image: str
    command: str
    container: str
    namespace: str
    labels: str
    node: str
    node_labels: str
    pull_duration: Duration
    pull_error: str
    user: int | str
    script: str
    runs: Sequence[Run]
    ready_after: Duration
    stop_after: Duration
    probes: Probes
    usage: Usage
    exec: Sequence[ExecRule]
    http: Sequence[HttpRule]


_PULL_FIELDS = {"pull_duration": "duration", "pull_error": "error"}
# Examples for the arguments that are easily mistaken for a list, a dict or a number.
_EXAMPLES = {
    "command": "python app.py*",
    "labels": "app=etl",
    "node": "edge-*",
    "node_labels": "batch=old",
    "cpu": "250m",
    "memory": "64Mi",
}
_TYPE_NAMES = {
    str: "a string",
    int: "an integer",
    bool: "True or False",
    int | str: "an integer or a string",
    Duration: 'a duration such as "30s" or a number of seconds',
}
_DURATION_FIELDS = ("duration", "readyAfter", "stopAfter")


def build_behavior(name: str, fields: BehaviorFields) -> JsonObject:
    """Return the ContainerBehavior for keyword arguments. The API server validates their values.

    Raises:
        TypeError: An argument or one of its keys is unknown, or a value has the wrong type. All such problems
            are reported together.
        ValueError: `runs` is combined with the fields of a single run.
    """
    if problems := list(_check_keys(fields, BehaviorFields, "")):
        raise UsageTypeError("\n".join(problems))
    spec: JsonObject = {}
    run: JsonObject = {}
    for spelling, value in fields.items():
        key = _find_key(spelling, BehaviorFields)
        if key in MATCH_ARGUMENTS:
            spec.setdefault("match", {})[MATCH_ARGUMENTS[key]] = value
        elif key in _PULL_FIELDS:
            spec.setdefault("imagePull", {})[_PULL_FIELDS[key]] = value
        elif key in Run.__annotations__:
            run[key] = value
        else:
            spec[key] = value
    if run and "runs" in spec:
        raise UsageValueError(f"runs cannot be combined with {', '.join(run)}; set these in each entry of runs")
    if run:
        spec["runs"] = [run]
    return {"apiVersion": API_VERSION, "kind": "ContainerBehavior", "metadata": {"name": name}, "spec": _to_json(spec)}


def _find_key(spelling: object, declared: type) -> str:
    """Return the key of a TypedDict, such as `exit_code` for `exitCode`, or "" if it has no such key."""
    return next((key for key in declared.__annotations__ if _to_camel_case(key) == _to_camel_case(str(spelling))), "")


def _check_keys(fields: Mapping[str, Any], declared: type, path: str) -> Iterator[str]:
    """Yield the ways in which a dict does not fit a TypedDict."""
    types = get_type_hints(declared)
    for key, value in fields.items():
        name = _find_key(key, declared)
        if not name:
            subject, noun = (f"key {key!r} in {path}", "keys") if path else (f"argument {key!r}", "arguments")
            intended = "log" if key in ("stdout", "stderr", "output") else str(key)
            yield f"unknown {subject}; valid {noun}: {', '.join(types)}{suggest(intended, types)}"
        elif value is not None:
            yield from _check_value(value, types[name], f"{path}[{key!r}]" if path else key, _EXAMPLES.get(name))


def _check_value(value: Any, declared: Any, path: str, example: object = None) -> Iterator[str]:
    if is_typeddict(declared):
        if isinstance(value, Mapping):
            yield from _check_keys(value, declared, path)
            return
        expected = f"a dict with some of the keys {', '.join(declared.__annotations__)}"
    elif get_origin(declared) is Sequence:
        (item_type,) = get_args(declared)
        if isinstance(value, list | tuple):
            for index, item in enumerate(value):
                yield from _check_value(item, item_type, f"{path}[{index}]")
            return
        expected = f"a list of dicts with some of the keys {', '.join(item_type.__annotations__)}"
    elif isinstance(value, declared) or (declared == Duration and isinstance(value, int)):
        return
    else:
        expected = _TYPE_NAMES[declared]
    such_as = f", such as {example!r}" if example else ""
    yield f"{path} must be {expected}{such_as}, not {type(value).__name__}"


def choose_name(sorted_names: Iterable[str]) -> str:
    """Return a name that sorts before the names generated earlier, so that the newest behavior takes precedence."""
    numbers = (int(match[1]) for name in sorted_names if (match := GENERATED_NAME.fullmatch(name)))
    return f"behavior-{next(numbers, 1_000_000) - 1:06}"


def suggest_image_pattern(match: Mapping[str, str], images: Sequence[str]) -> str | None:
    """Return the remedy if the pattern in `match` only lacks an image's registry or tag, as `etl` does for `etl:1`."""
    pattern = match.get("image") or "*"
    name = _strip_tag(pattern).rpartition("/")[2]
    similar = [image for image in images if _strip_tag(image).rpartition("/")[2] == name and _fits_tag(image, pattern)]
    if not similar or any(fnmatchcase(image, pattern) for image in images):
        return None
    image = similar[0]
    remedy = f"{_strip_tag(image)}:{_get_tag(pattern) or '*'}" if _get_tag(image) else image
    return f'a pattern must match the whole image, so for {image} use image="{remedy}"'


def suggest_selector(match: Mapping[str, str], containers: Sequence[tuple[JsonObject, JsonObject]]) -> str:
    """Return a clause with the value that would make `match` select one of the (pod, container) pairs, or ""."""
    for field, pattern in match.items():
        others = {key: value for key, value in match.items() if key != field}
        near = [(pod, spec) for pod, spec in containers if matches_container(others, pod, spec)]
        if near and field == "namespace":
            pod, _ = near[0]
            return f'; did you mean namespace="{pod["metadata"]["namespace"]}"?'
        if field == "image":
            near = [(pod, spec) for pod, spec in near if _is_same_version(spec.get("image", ""), pattern)]
        key = {"image": "image", "container": "name"}.get(field)
        if key and (clause := suggest(pattern, [spec.get(key, "") for _, spec in near])):
            return clause
    return ""


def _is_same_version(image: str, pattern: str) -> bool:
    """Return whether an image has a pattern's tag, and the same numbers in its name, as in `web-v2.wasm`."""
    image_numbers, pattern_numbers = (re.findall(r"\d+", _strip_tag(text)) for text in (image, pattern))
    return image_numbers == pattern_numbers and _fits_tag(image, pattern)


def _fits_tag(image: str, pattern: str) -> bool:
    """Return whether an image has the tag that a pattern asks for, if it asks for one.

    No other image may be suggested, because a test often gives one version a behavior that the others must not have.
    """
    return fnmatchcase(_get_tag(image) or "latest", _get_tag(pattern) or "*")


def _get_tag(image: str) -> str:
    return image.removeprefix(_strip_tag(image)).removeprefix(":")


def _strip_tag(image: str) -> str:
    return re.sub(r":[^/]*$", "", image)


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
