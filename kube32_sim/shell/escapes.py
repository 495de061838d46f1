"""Backslash escapes, as in `printf`, `echo -e` and `$'...'`."""

import string
from typing import Literal

from kube32_sim.shell.errors import quote, unsupported
from kube32_sim.shell.system.meter import Meter
from kube32_sim.shell.text import skip

CONTROL_ESCAPES = {"a": "\a", "b": "\b", "f": "\f", "n": "\n", "r": "\r", "t": "\t", "v": "\v", "\\": "\\"}
_ESCAPES_PER_STEP = 8
# Shells and utilities disagree on what a backslash before these characters means. Such an escape is simulated only if
# the caller of `decode_escapes` lists the character in its `extra` argument.
_VARYING = "cuUEe\"'?x"


def decode_escapes(text: str, meter: Meter, octal: Literal["plain", "after zero"], extra: str = "") -> str:
    r"""Replace the escapes in `text`, and raise NotSimulated for those on which implementations disagree.

    Args:
        octal: Whether a byte is written as `\NNN` or as `\0NNN`.
        extra: Which of `\x`, `\e`, `\"` and `\'` the implementation is known to have.
    """
    meter.charge(text.count("\\") // _ESCAPES_PER_STEP)
    parts = []
    position = 0
    while (start := text.find("\\", position)) >= 0 and start + 1 < len(text):
        parts.append(text[position:start])
        letter = text[start + 1]
        position = start + 2
        if letter in CONTROL_ESCAPES:
            parts.append(CONTROL_ESCAPES[letter])
        elif letter == "0" or (octal == "plain" and letter in string.octdigits):
            position = skip(text, position, string.octdigits, 2 if octal == "plain" else 3)
            value = int(text[start + 1 : position], 8)
            if value > 0xFF:
                raise unsupported(f"the escape {quote(text[start:position])}")
            parts.append(chr(value))
        elif letter == "x" and letter in extra and (end := skip(text, position, string.hexdigits, 2)) > position:
            parts.append(chr(int(text[position:end], 16)))
            position = end
        elif letter in extra and letter != "x":
            parts.append("\x1b" if letter == "e" else letter)
        elif letter in _VARYING or letter in string.octdigits:
            raise unsupported(f"the escape {quote(text[start:position])}")
        else:
            parts.append(text[start:position])
    return "".join(parts) + text[position:]
