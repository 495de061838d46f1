"""Build a test cluster's `ServeOptions` from pytest settings and markers."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping
from pathlib import Path
from typing import Any, get_args

import pytest

from kube32_sim.apimachinery.mock_defenses.unmocked import is_file
from kube32_sim.options import SERVE_OPTIONS, OptionError, ServeOptions, format_invalid_value
from kube32_sim.options.declaration import check_option_names
from kube32_sim.options.serve import NODE_SELECTION, ClockMode
from kube32_sim.options.values import CountsOrFile, File, Group, TextList, Time
from kube32_sim.testing.options import FIXTURE, read_given_settings

RESERVED_OPTIONS = {
    "kubeconfig": "the fixture writes its own file; read the path from its kubeconfig attribute",
    "host": "the fixture listens on 127.0.0.1",
}
"""Options that tests cannot set, with the reason."""
DEFAULTS: Mapping[str, Any] = {"clock": "ticking", "on_unsimulated": "fail"}
SETTINGS = {
    name: option
    for name, option in SERVE_OPTIONS.items()
    if name not in RESERVED_OPTIONS and not isinstance(option.type, Group)
}
"""The options that can be set in the pytest configuration as `kube32_<name>`."""


def build_options(settings: Mapping[str, Any], markers: Iterable[Mapping[str, Any]], kubeconfig: Path) -> ServeOptions:
    """Build `ServeOptions` from the defaults, the pytest settings and the markers.

    Markers override settings, and earlier markers override later ones.

    Raises:
        OptionError: An option is unknown, reserved or has an invalid value.
    """
    options = dict(DEFAULTS) | {name: _parse_setting(name, value) for name, value in settings.items() if value != ""}
    return ServeOptions(**_override(options, merge_markers(markers)), kubeconfig=kubeconfig)


def declare_settings(config: pytest.Config) -> None:
    """Declare the settings for `--help` and `--strict-config`. Raise `pytest.UsageError` for an unknown clock."""
    for name, option in SETTINGS.items():
        config._parser.addini(f"{FIXTURE}_{name}", f"kube32-sim: {option.help}", default="")
    clock = read_given_settings(config).get(f"{FIXTURE}_clock")
    if clock and clock not in (modes := get_args(ClockMode)):
        raise pytest.UsageError(format_invalid_value(f"{FIXTURE}_clock", clock, f"must be one of {', '.join(modes)}"))


def read_settings(config: pytest.Config) -> dict[str, Any]:
    """Return the value of each setting, or "" if it has none."""
    given = read_given_settings(config)
    return resolve_paths(config, {name: given.get(f"{FIXTURE}_{name}", "") for name in SETTINGS})


def resolve_paths(config: pytest.Config, options: Mapping[str, Any]) -> dict[str, Any]:
    """Return settings or a marker's options, with each path that names a file from the configuration file resolved."""
    directory = config.inipath.parent if config.inipath else config.rootpath
    resolved = dict(options)
    for name, value in options.items():
        takes_path = name in SERVE_OPTIONS and isinstance(SERVE_OPTIONS[name].type, File | CountsOrFile)
        if takes_path and isinstance(value, str) and not value.isdecimal() and is_file(directory / value):
            resolved[name] = str(directory / value)
    return resolved


def merge_markers(markers: Iterable[Mapping[str, Any]]) -> dict[str, Any]:
    """Return the markers' options, of which earlier ones win. Raise OptionError for an unknown or reserved name."""
    options: dict[str, Any] = {}
    for marker in reversed(list(markers)):
        _check_marker_names(marker)
        options = _override(options, marker)
    return options


def _override(options: Mapping[str, Any], closer: Mapping[str, Any]) -> dict[str, Any]:
    """Merge two levels of options. A snapshot and a choice of nodes exclude each other, so the closer one wins."""
    replaced: set[str] = set()
    if closer.get("snapshot") is not None:
        replaced.update(NODE_SELECTION)
    if closer.get("nodes") is not None:
        replaced.add("snapshot")
    return {name: value for name, value in options.items() if name not in replaced} | dict(closer)


def _check_marker_names(names: Collection[str]) -> None:
    for name in names:
        if name in RESERVED_OPTIONS:
            raise OptionError(f"kube32: {name} cannot be set: {RESERVED_OPTIONS[name]}")
    try:
        check_option_names(ServeOptions, names)
    except OptionError as error:
        raise OptionError(f"kube32: {error}") from None


def _parse_setting(name: str, value: str | list[Any] | dict[str, Any]) -> Any:
    """Parse a setting's text, or convert TOML's array or table."""
    value_type = SETTINGS[name].type
    if isinstance(value, list) and not isinstance(value_type, TextList):
        value = ",".join(map(str, value))  # An option such as `controllers` takes its list as one text.
    if isinstance(value, str) and isinstance(value_type, Time):
        value = value.replace(" ", "T")  # TOML's date and time has become text, in which Python writes a space.
    try:
        return value_type.parse(value) if isinstance(value, str) else value_type.convert(value)
    except ValueError as error:
        raise OptionError(format_invalid_value(f"{FIXTURE}_{name}", str(value), str(error))) from None
