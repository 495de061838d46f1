"""Build a test cluster's `ServeOptions` from pytest settings and markers."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping
from pathlib import Path
from typing import Any

from kube32_sim.options import SERVE_OPTIONS, OptionError, ServeOptions, format_invalid_value
from kube32_sim.options.declaration import check_option_names
from kube32_sim.options.values import Group

RESERVED_OPTIONS = {
    "kubeconfig": "the fixture writes its own file; read the path from its kubeconfig attribute",
    "host": "the fixture listens on 127.0.0.1",
}
"""Options that tests cannot set, with the reason."""
DEFAULTS: Mapping[str, Any] = {"clock": "ticking", "on_unsimulated": "fail", "port": 0}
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
    for marker in reversed(list(markers)):
        _check_marker_names(marker)
        options |= marker
    return ServeOptions(**options, kubeconfig=kubeconfig)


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
