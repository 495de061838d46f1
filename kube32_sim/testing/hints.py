"""Give remedies in pytest's terms: reword messages that name a flag of `serve`, and explain others' errors."""

from __future__ import annotations

import re
from functools import partial

from kube32_sim.options import SERVE_OPTIONS
from kube32_sim.options.declaration import Option, get_options
from kube32_sim.options.values import Boolean, Choice, Group, TextList
from kube32_sim.testing.options import FIXTURE, SESSION_FIXTURE, TEMPLATE_FIXTURE

_FLAG = r"--[a-z][a-z-]*"
# Reports also quote the logs and commands of containers, whose flags must stay as they are.
_QUOTATION = r'^ *\| .*|`.*?`|".*?"'
_REMEDY = re.compile(
    rf"{_QUOTATION}|\b(?:use|start the (?:simulator|server) with) (?P<flag>{_FLAG})(?: (?P<value>'[^']+'|[^\s;,]+))?",
    re.MULTILINE,
)
_MENTION = re.compile(rf"{_QUOTATION}|(?<![\w/-])(?P<flag>{_FLAG})(?: (?P<value>\w+(?:\.\d+)?))?", re.MULTILINE)
_MARKER = re.compile(rf"@pytest\.mark\.{FIXTURE}\((\w+)=True\)")
_BOARD_REMEDIES = {
    "with --nodes or --board-file": "with the option nodes or board_file",
    "type with --board-file": "type with the option board_file",
}
# Pytest has no exception class for this error, so only its text identifies it.
_SCOPE_MISMATCH = re.compile(rf"ScopeMismatch: .* function scoped fixture ({FIXTURE}|{FIXTURE}_factory) with")
# The ValueError of the official client's models: since version 37, and before that.
_MISSING_FIELD = re.compile(
    r"validation errors? for V1(NodeSystemInfo|ContainerStatus)\b"
    r"|Invalid value for `(architecture|boot_id|image|image_id)`, must not be `None`"
)


def explain_missing_fields(output: str) -> str | None:
    """Return a remedy if a failed test's output shows that the official client could not read a board's status."""
    if not _MISSING_FIELD.search(output):
        return None
    return (
        "hint: the official Python client's models require fields that a board omits, so this code fails on real "
        'boards too. Pass _preload_content=False and parse the JSON, or watch with Watch("object"), as in the guide '
        '"Move from the simulator to real boards" (docs/how-to/real-boards.md).'
    )


def explain_scope_mismatch(failure: str) -> str | None:
    """Return a remedy if a failure's text says that a longer-lived fixture has asked for a cluster of one test."""
    if (match := _SCOPE_MISMATCH.match(failure)) is None:
        return None
    return (
        f"hint: {match[1]} lasts for only one test. In a fixture with a wider scope, use {SESSION_FIXTURE}, which is "
        "one cluster for the whole run. To give each test its own copy of a prepared cluster, "
        f"override {TEMPLATE_FIXTURE}."
    )


def reword_hints(text: str, fixture: str = FIXTURE) -> str:
    """Replace a remedy such as `use --profile kubernetes` with the marker, or with a setting for `kube32_session`."""
    text = _REMEDY.sub(partial(_reword_remedy, fixture), text)
    for flags, options in _BOARD_REMEDIES.items():
        text = text.replace(flags, options)
    return text


def replace_flags(text: str, fixture: str = FIXTURE) -> str:
    """Replace the flags in an option's error with keywords, so that `--clock virtual` becomes `clock="virtual"`.

    Markers do not apply to `kube32_session`, so its errors suggest the setting instead.
    """
    text = _MENTION.sub(_reword_mention, text)
    return _MARKER.sub(rf"-o {FIXTURE}_\1=true", text) if fixture == SESSION_FIXTURE else text


def _reword_remedy(fixture: str, match: re.Match[str]) -> str:
    if (found := _find_option(match["flag"])) is None:
        return match[0]
    name, option = found
    value = match["value"]
    if isinstance(option.type, Boolean):  # The word after such a flag belongs to the sentence.
        remedy = (
            f"the pytest setting {FIXTURE}_{name} = true"
            if fixture == SESSION_FIXTURE
            else f"@pytest.mark.{FIXTURE}({name}=True)"
        )
        return f"use {remedy} {value or ''}".rstrip()
    if value is None:
        return match[0]
    value = value.strip("'")  # These quotes are for the shell.
    if fixture == SESSION_FIXTURE:
        return f"use the pytest setting {FIXTURE}_{name} = {value}"
    literal = value if value.isdecimal() else f'"{value}"'
    if isinstance(option.type, TextList):
        literal = f'["{value}"]'
    return f"use @pytest.mark.{FIXTURE}({name}={literal})"


def _reword_mention(match: re.Match[str]) -> str:
    if (found := _find_option(match["flag"])) is None:
        return match[0]
    name, option = found
    if isinstance(option.type, Choice) and match["value"] in option.type.choices:
        return f'{name}="{match["value"]}"'
    rest = match[0].removeprefix(match["flag"])
    is_switched_on = isinstance(option.type, Boolean) and not match.string.startswith(":", match.end("flag"))
    return f"{name}=True{rest}" if is_switched_on else name + rest


def _find_option(flag: str | None) -> tuple[str, Option] | None:
    """Return the keyword and the declaration of a flag. A member of a group has a name such as `limits.max_watches`."""
    for name, option in SERVE_OPTIONS.items():
        if option.flag == flag:
            return name, option
        members = get_options(option.type.options_class) if isinstance(option.type, Group) else {}
        for member_name, member in members.items():
            if member.flag == flag:
                return f"{name}.{member_name}", member
    return None
