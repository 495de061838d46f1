"""Validate the rules that select local programs, from `run_locally` or from the file of `--local-programs`."""

import os
from collections.abc import Collection, Mapping
from pathlib import Path
from typing import Any, Literal, NamedTuple, get_args

from kube32_sim.apimachinery.inputs.documents import parse_strictly
from kube32_sim.apimachinery.inputs.text import read_text
from kube32_sim.apis.sim.container_behaviors import validate_match
from kube32_sim.options import OptionError

Network = Literal["host", "isolated"]
Probes = Literal["send", "assume"]
Volumes = Literal["check", "ignore"]

_RULE_FIELDS = ("match", "command", "workingDir", "env", "network", "probes", "volumes")
_MATCH_FIELDS = ("image", "command", "container", "namespace", "labelSelector")


class LocalRule(NamedTuple):
    """Which containers run on the host, and how.

    Attributes:
        match: As in a ContainerBehavior.
        command: Replaces the container's `command`, unless it is empty.
        working_dir: An absolute path on the host. It defaults to the current directory.
        sets_working_dir: The rule names `working_dir`, which then overrides a container's directory in a volume.
        probes: Whether HTTP and TCP probes and HTTP hooks are really sent.
        volumes: With `ignore`, a program without namespaces starts even if a mount path exists on the host.
    """

    match: Mapping[str, str]
    command: tuple[str, ...]
    working_dir: str
    sets_working_dir: bool
    env: Mapping[str, str]
    network: Network
    probes: Probes
    volumes: Volumes


def read_rule_file(path: Path) -> list[LocalRule]:
    """Return the rules in a YAML or JSON file. Raise OptionError unless it has some, and all are valid."""
    try:
        return _parse_rule_list(read_text(path, may_time_out=True))
    except ValueError as error:
        raise OptionError(f"--local-programs {path}: {error}") from None


def _parse_rule_list(text: str) -> list[LocalRule]:
    entries = []
    for document in parse_strictly(text):
        if not isinstance(document.value, list):
            raise ValueError('expected a list of rules, such as `- match: {image: "operator:*"}`')
        entries += document.value
    if not entries:
        raise ValueError("the file contains no rules")
    rules = []
    for number, entry in enumerate(entries, 1):
        try:
            rules.append(parse_rule(entry))
        except ValueError as error:
            raise ValueError(f"rule {number}: {error}") from None
    return rules


def parse_rule(entry: object) -> LocalRule:
    """Convert an entry of the rule file, whose working directory is relative to the current one.

    Raises:
        ValueError: A field is unknown or invalid.
    """
    fields = _parse_mapping("a rule", entry, _RULE_FIELDS)
    command = fields.get("command")
    if command is not None and not (isinstance(command, list | tuple) and command):
        raise ValueError(f'command must be a list of words, such as ["python", "operator.py"], not {command!r}')
    return LocalRule(
        match=_parse_match(fields.get("match", {})),
        command=tuple(_parse_text(f"command[{index}]", word) for index, word in enumerate(command or ())),
        working_dir=os.path.abspath(_parse_text("workingDir", fields.get("workingDir", os.curdir))),
        sets_working_dir="workingDir" in fields,
        env=_parse_env(fields.get("env", {})),
        network=_parse_choice(fields, "network", get_args(Network)),
        probes=_parse_choice(fields, "probes", get_args(Probes)),
        volumes=_parse_choice(fields, "volumes", get_args(Volumes)),
    )


def _parse_choice(fields: Mapping[str, Any], name: str, choices: tuple[str, ...]) -> Any:
    """Return a field that must be one of `choices`. The first is the default."""
    value = fields.get(name, choices[0])
    if value not in choices:
        raise ValueError(f"{name} must be {' or '.join(choices)}, not {value!r}")
    return value


def _parse_match(value: object) -> dict[str, str]:
    fields = _parse_mapping("match", value, _MATCH_FIELDS)
    match = {name: text for name, item in fields.items() if (text := _parse_text(f"match.{name}", item)).strip()}
    if not match:
        raise ValueError(
            "match must not be empty, because every container would run on the host; set image, for example"
        )
    for error in validate_match(match, "match"):
        raise ValueError(str(error))
    return match


def _parse_env(value: object) -> dict[str, str]:
    variables = _parse_mapping("env", value)
    for name in variables:
        if not _parse_text("each name in env", name) or "=" in name:
            raise ValueError(f"env: {name!r} is not a valid name for a variable")
    return {name: _parse_text(f"env.{name}", item) for name, item in variables.items()}


def _parse_mapping(subject: str, value: object, known: Collection[str] = ()) -> dict[str, Any]:
    """Return the entries of a mapping that are not null."""
    if not isinstance(value, Mapping):
        raise ValueError(f"{subject} must be a mapping, not {value!r}")
    for name in value:
        # A misspelled field in `match` would select more containers than intended.
        if known and name not in known:
            raise ValueError(f'unknown field "{name}" in {subject}; valid fields: {", ".join(known)}')
    return {name: item for name, item in value.items() if item is not None}


def _parse_text(subject: str, value: object) -> str:
    text = os.fspath(value) if isinstance(value, os.PathLike) else value
    if not isinstance(text, str):
        raise ValueError(f"{subject} must be a string, not {value!r}")
    if "\0" in text:
        raise ValueError(f"{subject} must not contain a null character")
    return text
