"""Declare and read the plugin's own options. Those of a cluster are in `cluster_options`, which few runs need."""

from __future__ import annotations

from typing import Any

import pytest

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
# These are the words that pytest accepts for its own Boolean settings.
_SWITCH_VALUES = dict.fromkeys(("y", "yes", "t", "true", "on", "1"), True) | dict.fromkeys(
    ("n", "no", "f", "false", "off", "0"), False
)


def read_given_settings(config: pytest.Config) -> dict[str, Any]:
    """Return the `kube32_*` settings of the configuration file and of `-o`. All but TOML's arrays and tables are text.

    `getini` would not do, because in TOML it accepts only the one type that a setting was declared with.
    """
    entries: Any = config._inicfg if hasattr(config, "_inicfg") else config.inicfg
    values = {name: getattr(entry, "value", entry) for name, entry in entries.items()}  # pytest 9 wraps each value.
    values.update(override.partition("=")[::2] for override in config.known_args_namespace.override_ini or ())
    ours = {name: value for name, value in values.items() if name.startswith(f"{FIXTURE}_")}
    return {name: value if isinstance(value, list | dict) else str(value) for name, value in ours.items()}


def has_cluster_settings(config: pytest.Config) -> bool:
    return bool(read_given_settings(config).keys() - {ISOLATE_SETTING, PRIVATE_HOME_SETTING, IN_CLUSTER_SETTING})


def wants_shared_clock(config: pytest.Config) -> bool:
    return read_given_settings(config).get(f"{FIXTURE}_clock") == "shared"


def read_switch(config: pytest.Config, name: str, *, default: bool | None) -> bool | None:
    """Return a setting that is true or false, or `default` if it is auto."""
    text = str(read_given_settings(config).get(name, "auto")).strip().lower()
    if text != "auto" and text not in _SWITCH_VALUES:
        raise pytest.UsageError(f"{name} must be true, false or auto")
    return _SWITCH_VALUES.get(text, default)


def add_warning(config: pytest.Config, text: str) -> None:
    """Show a warning in pytest's summary, for the current test or else the next one."""
    if text not in config.stash.setdefault(WARNINGS, []):
        config.stash[WARNINGS].append(text)


def add_options(parser: pytest.Parser) -> None:
    parser.addini(
        ISOLATE_SETTING,
        "kube32-sim: Keep pytest from the clusters in your own kubeconfig. Set false to test a real cluster. "
        "Unlike true, the default (auto) fails a run whose tests may have been skipped for lack of that cluster.",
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
