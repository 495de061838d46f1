"""The `kubernetes.Semver` CEL library, which parses versions like github.com/blang/semver."""

import re
from functools import partial

from kube32_sim.apimachinery.errors import format_go_value
from kube32_sim.apimachinery.util.integers import MAX_UINT64, parse_clamped
from kube32_sim.apis.cel.functions.declarations import SEMVER, Overload, declare_function, declare_method
from kube32_sim.apis.cel.values import OpaqueValue
from kube32_sim.apis.string_formats import can_parse

_DIGITS = re.compile(r"[0-9]+")
_WORD = re.compile(r"[0-9A-Za-z-]+")


def _parse_number(text: str, part: str) -> int:
    if not _DIGITS.fullmatch(text):
        raise ValueError(f"Invalid character(s) found in {part} number {format_go_value(text)}")
    if len(text) > 1 and text[0] == "0":
        raise ValueError(f"{part.capitalize()} number must not contain leading zeroes {format_go_value(text)}")
    if parse_clamped(text) > MAX_UINT64:
        raise ValueError(f"strconv.ParseUint: parsing {format_go_value(text)}: value out of range")
    return parse_clamped(text)


def _parse_prerelease(text: str) -> str:
    if not text:
        raise ValueError("Prerelease is empty")
    if _DIGITS.fullmatch(text):
        if len(text) > 1 and text[0] == "0":
            raise ValueError(f"Numeric PreRelease version must not contain leading zeroes {format_go_value(text)}")
    elif not _WORD.fullmatch(text):
        raise ValueError(f"Invalid character(s) found in prerelease {format_go_value(text)}")
    return text


def _check_build_metadata(text: str) -> None:
    if not text:
        raise ValueError("Build meta data is empty")
    if not _WORD.fullmatch(text):
        raise ValueError(f"Invalid character(s) found in build meta data {format_go_value(text)}")


def parse_semver(text: str) -> OpaqueValue:
    """Parse a version and drop its build metadata, which affects neither equality nor ordering."""
    if not text:
        raise ValueError("Version string empty")
    parts = text.split(".", 2)
    if len(parts) != 3:
        raise ValueError("No Major.Minor.Patch elements found")
    major = _parse_number(parts[0], "major")
    minor = _parse_number(parts[1], "minor")
    rest, plus, build = parts[2].partition("+")
    patch, dash, prerelease = rest.partition("-")
    number = _parse_number(patch, "patch")
    words = [_parse_prerelease(word) for word in prerelease.split(".")] if dash else []
    for word in build.split(".") if plus else ():
        _check_build_metadata(word)
    return OpaqueValue(SEMVER, f"{major}.{minor}.{number}" + ("-" + ".".join(words) if words else ""))


def _normalize(text: str) -> str:
    """Strip a leading `v` and leading zeros, and pad the version to three components."""
    parts = text.removeprefix("v").split(".", 2)
    for index, part in enumerate(parts):
        if len(part) > 1:
            stripped = part.lstrip("0")
            parts[index] = stripped if stripped[:1].isdigit() else f"0{stripped}"
    if len(parts) < 3:
        if re.search(r"[+-]", parts[-1]):
            raise ValueError("short version cannot contain PreRelease/Build meta data")
        parts += ["0"] * (3 - len(parts))
    return ".".join(parts)


def _to_semver(text: str, normalize: bool = False) -> OpaqueValue:
    return parse_semver(_normalize(text) if normalize else text)


def _get_component(value: OpaqueValue, index: int) -> int:
    return int(value.text.partition("-")[0].split(".")[index])


def _build_sort_key(value: OpaqueValue) -> tuple[tuple[int, ...], bool, list[tuple[bool, int, str]]]:
    """Return a key for semver precedence: prereleases before releases, and numeric identifiers first."""
    numbers, dash, prerelease = value.text.partition("-")
    identifiers = prerelease.split(".") if dash else []
    words = [(False, int(word), "") if word.isdigit() else (True, 0, word) for word in identifiers]
    return tuple(map(int, numbers.split("."))), not dash, words


def _compare(left: OpaqueValue, right: OpaqueValue) -> int:
    return (_build_sort_key(left) > _build_sort_key(right)) - (_build_sort_key(left) < _build_sort_key(right))


_PAIR = (SEMVER, SEMVER)

OVERLOADS: list[Overload] = [
    declare_function("semver", "string_to_semver", ("string",), SEMVER, _to_semver),
    declare_function("semver", "string_bool_to_semver", ("string", "bool"), SEMVER, _to_semver),
    declare_function("isSemver", "is_semver_string", ("string",), "bool", partial(can_parse, _to_semver)),
    declare_function("isSemver", "is_semver_string_bool", ("string", "bool"), "bool", partial(can_parse, _to_semver)),
    declare_method("isGreaterThan", "semver_is_greater_than", _PAIR, "bool", lambda a, b: _compare(a, b) > 0),
    declare_method("isLessThan", "semver_is_less_than", _PAIR, "bool", lambda a, b: _compare(a, b) < 0),
    declare_method("compareTo", "semver_compare_to", _PAIR, "int", _compare),
    declare_method("major", "semver_major", (SEMVER,), "int", lambda a: _get_component(a, 0)),
    declare_method("minor", "semver_minor", (SEMVER,), "int", lambda a: _get_component(a, 1)),
    declare_method("patch", "semver_patch", (SEMVER,), "int", lambda a: _get_component(a, 2)),
]
