"""Build a test cluster's `ServeOptions` from pytest settings and markers."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import fields
from difflib import get_close_matches
from pathlib import Path
from typing import Any

from kube32_sim.apimachinery.util.durations import parse_duration
from kube32_sim.options import OptionError, ServeOptions

RESERVED_OPTIONS = {
    "kubeconfig": "the fixture writes its own file; read the path from its kubeconfig attribute",
    "host": "the fixture listens on 127.0.0.1",
}
"""Options that tests cannot set, with the reason."""
DEFAULTS: Mapping[str, Any] = {"clock": "virtual", "port": 0}


def build_options(settings: Mapping[str, str], markers: Iterable[Mapping[str, Any]], kubeconfig: Path) -> ServeOptions:
    """Build `ServeOptions` from the defaults, the pytest settings and the markers.

    Markers override settings, and earlier markers override later ones.

    Raises:
        OptionError: An option is unknown, reserved or has an invalid value.
    """
    options = dict(DEFAULTS) | {name: _parse_setting(name, text) for name, text in settings.items() if text}
    for marker in reversed(list(markers)):
        validate_option_names(marker)
        options |= marker
    try:
        return ServeOptions(**options, kubeconfig=kubeconfig)
    except OptionError:
        raise
    except (TypeError, ValueError, AttributeError) as error:  # a value has the wrong type
        raise OptionError(f"kube32: {error}") from None


def validate_option_names(options: Mapping[str, Any]) -> None:
    """Raise `OptionError` for an unknown or reserved option."""
    valid_names = [field.name for field in fields(ServeOptions) if field.name not in RESERVED_OPTIONS]
    for name in options:
        if name in RESERVED_OPTIONS:
            raise OptionError(f"kube32: {name} cannot be set: {RESERVED_OPTIONS[name]}")
        if name not in valid_names:
            suggestions = get_close_matches(name, valid_names, n=1)
            hint = f"did you mean {suggestions[0]}?" if suggestions else f"valid options: {', '.join(valid_names)}"
            raise OptionError(f"kube32: unknown option {name}; {hint}")


def _parse_setting(name: str, text: str) -> Any:
    """Parse a pytest setting according to the type of its `ServeOptions` field."""
    kind = next(str(field.type) for field in fields(ServeOptions) if field.name == name)
    try:
        if kind.startswith("int") and "str" not in kind:
            return int(text)
        if kind.startswith("float"):
            return parse_duration(text)
        if kind == "bool":
            return {"true": True, "false": False}[text.lower()]
        return Path(text) if kind.startswith("Path") else text
    except (ValueError, KeyError):
        expected = {"i": "a whole number", "f": "a duration like 100ms", "b": "true or false"}[kind[0]]
        raise OptionError(f"kube32_{name}: {text!r} is not {expected}") from None
