"""Declare the plugin's options, and build a test cluster's `ServeOptions` from pytest settings and markers."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping
from pathlib import Path
from typing import Any, get_args

import pytest

from kube32_sim.apimachinery.mock_defenses.unmocked import is_file
from kube32_sim.options import SERVE_OPTIONS, OptionError, ServeOptions, format_invalid_value
from kube32_sim.options.declaration import check_option_names
from kube32_sim.options.serve import ClockMode
from kube32_sim.options.values import CountsOrFile, File, Group

FIXTURE = "kube32"
SESSION_FIXTURE = "kube32_session"
TEMPLATE_FIXTURE = "kube32_template"
FACTORY_FIXTURE = "kube32_factory"
CLUSTER_FIXTURES = frozenset((FIXTURE, SESSION_FIXTURE, FACTORY_FIXTURE))
ISOLATE_SETTING = "kube32_isolate"
PRIVATE_HOME_SETTING = "kube32_private_home"
IN_CLUSTER_SETTING = "kube32_in_cluster"
SUITE_PLUGIN = "kube32-suite"  # registered only with --kube32-cluster
SHARED_CLOCK_PLUGIN = "kube32-shared-clock"  # registered only with kube32_clock = shared
KIND_PLUGIN = "kube32-kind"  # registered only with --kube32-kind
WARNINGS = pytest.StashKey[list[str]]()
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


def build_options(settings: Mapping[str, str], markers: Iterable[Mapping[str, Any]], kubeconfig: Path) -> ServeOptions:
    """Build `ServeOptions` from the defaults, the pytest settings and the markers.

    Markers override settings, and earlier markers override later ones.

    Raises:
        OptionError: An option is unknown, reserved or has an invalid value.
    """
    options = dict(DEFAULTS) | {name: _parse_setting(name, text) for name, text in settings.items() if text}
    return ServeOptions(**options | merge_markers(markers), kubeconfig=kubeconfig)


def read_settings(config: pytest.Config) -> dict[str, str]:
    """Return the text of each setting."""
    return resolve_paths(config, {name: str(config.getini(f"{FIXTURE}_{name}")) for name in SETTINGS})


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
        options |= marker
    return options


def _check_marker_names(names: Collection[str]) -> None:
    for name in names:
        if name in RESERVED_OPTIONS:
            raise OptionError(f"kube32: {name} cannot be set: {RESERVED_OPTIONS[name]}")
    try:
        check_option_names(ServeOptions, names)
    except OptionError as error:
        raise OptionError(f"kube32: {error}") from None


def _parse_setting(name: str, text: str) -> Any:
    try:
        return SETTINGS[name].type.parse(text)
    except ValueError as error:
        raise OptionError(format_invalid_value(f"kube32_{name}", text, str(error))) from None


def wants_shared_clock(config: pytest.Config) -> bool:
    """Return whether the settings choose the shared clock. Raise `pytest.UsageError` if they name an unknown one."""
    text = str(config.getini(f"{FIXTURE}_clock"))
    if text and text not in (modes := get_args(ClockMode)):
        raise pytest.UsageError(format_invalid_value(f"{FIXTURE}_clock", text, f"must be one of {', '.join(modes)}"))
    return text == "shared"


def read_switch(config: pytest.Config, name: str, *, default: bool | None) -> bool | None:
    """Return a setting that is true or false, or `default` if it is auto."""
    try:
        setting = config.getini(name)
    except (TypeError, ValueError, pytest.UsageError) as error:
        # A string setting would reject TOML's `true`, and pytest reveals other values of a Boolean only in this error.
        if "'auto'" in str(error):
            return default
        raise pytest.UsageError(f"{name} must be true, false or auto") from None
    return setting if isinstance(setting, bool) else default


def add_warning(config: pytest.Config, text: str) -> None:
    """Show a warning in pytest's summary, for the current test or else the next one."""
    if text not in config.stash.setdefault(WARNINGS, []):
        config.stash[WARNINGS].append(text)


def add_options(parser: pytest.Parser) -> None:
    parser.addini(
        ISOLATE_SETTING,
        "kube32-sim: Whether to isolate the pytest process from the clusters in your own kubeconfig: if the run's test "
        "files use a simulated cluster (auto, the default), always (true), or never (false).",
        type="bool",
        default="auto",
    )
    parser.addini(
        PRIVATE_HOME_SETTING,
        "kube32-sim: Under isolation, set HOME to a temporary directory that holds only the simulator's .kube/config. "
        "The default, auto, does so with --kube32-cluster and --kube32-kind.",
        type="bool",
        default="auto",
    )
    parser.addini(
        IN_CLUSTER_SETTING,
        "kube32-sim: Make load_incluster_config() load the simulator's kubeconfig, and the ServiceAccount's namespace "
        "file read as default. This turns kube32_isolate = auto into true.",
        type="bool",
        default=False,
    )
    group = parser.getgroup("kube32-sim", "simulated Kubernetes clusters (kube32-sim)")
    group.addoption(
        "--kube32-cluster",
        action="store_true",
        help="Start the kube32_session cluster and set KUBECONFIG before any conftest.py is imported, so that a suite "
        "written for kind runs unchanged. Configure it with settings, as in -o kube32_profile=kubernetes.",
    )
    group.addoption(
        "--kube32-kind",
        action="store_true",
        help="Put a stand-in for the kind command first on PATH, so that a suite that creates its own kind clusters "
        "gets simulated ones, without Docker.",
    )
