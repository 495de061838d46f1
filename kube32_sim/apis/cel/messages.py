"""Translate error messages of the C++ CEL library to those of cel-go, which Kubernetes returns."""

from __future__ import annotations

import re

from kube32_sim.apis.apiextensions.structural.patterns import translate_re2_error

LIMIT_EXCEEDED = "operation cancelled: actual cost limit exceeded"


class CompileError(ValueError):
    """An expression is invalid or has the wrong type. The message omits `compilation failed: `."""


class EvaluationError(ValueError):
    """An expression failed during evaluation. The message matches cel-go, such as `no such key: x`."""


_STATUS_CODE_PREFIX = re.compile(r"^[A-Z_]+: ")
_COMPILE_REWRITES = (
    (re.compile(r" \[[A-Z_]+\]$"), ""),
    (
        re.compile(r"expression of type '(.*?)' cannot be the operand of a select operation"),
        r"type '\1' does not support field selection",
    ),
    (re.compile(r"undefined field '([^']*)' not found in struct '[^']*'"), r"undefined field '\1'"),
)
_EVALUATE_REWRITES = (
    (re.compile(r'^Key not found in map : "(.*)"$', re.DOTALL), r"no such key: \1"),
    (re.compile(r"^Key not found in map : (.*?)u?$", re.DOTALL), r"no such key: \1"),
    (re.compile(r"^Index error: index=(-?\d+) size=\d+$"), r"index out of bounds: \1"),
    (re.compile(r"^Index error: expected integer type, got (\w+)$"), r"unsupported index type '\1' in list"),
    (re.compile(r"^divide by zero$"), "division by zero"),
    (re.compile(r"^cannot convert string to (\w+)$"), r"type conversion error from 'string' to '\1'"),
    (
        re.compile(r"^String to (Timestamp|Duration) conversion failed$"),
        r"type conversion error from 'string' to 'google.protobuf.\1'",
    ),
    (re.compile(r"^No matching overloads found : (?:[@_<!\-].*|\[.*|cel\.@.*)$", re.DOTALL), "no such overload"),
    (re.compile(r"^No matching overloads found : (?:\([^()]*\)\.)?([\w.]+).*$", re.DOTALL), r"no such overload: \1"),
    (re.compile(r"^(?:Applying SELECT to non-message type|Invalid container type: .*)$"), "no such overload"),
    (re.compile(r"^Unimplemented type: \d+$"), "no such overload"),
    (re.compile(r"^int64 out of uint64 range$|^uint64 out of int64 range$"), "integer overflow"),
    (re.compile(r"^Iteration budget exceeded(?: \[INTERNAL\])?$"), LIMIT_EXCEEDED),
    (re.compile(r'^No value with name "(.*)" found in Activation$'), r"no such attribute(s): \1"),
)


def translate_compile_error(text: str) -> str:
    """Convert a compile error message to cel-go's wording."""
    return _UNDECLARED.sub(
        _rewrite_undeclared, _apply_rewrites(_STATUS_CODE_PREFIX.sub("", text), _COMPILE_REWRITES, apply_all=True)
    )


_UNDECLARED = re.compile(
    r"ERROR: <input>:(\d+):(\d+): undeclared reference to '([\w.]+)' \(in container ''\)\n \| (.*)\n \| \.*\^"
)
_REVERSED_QUALIFIED_NAME = re.compile(r"\s*+\w*[_a-zA-Z](?:\s*+\.\s*+\w*[_a-zA-Z])*")
"""Matches a reversed `a.b.c`, so that the match is anchored at the error position."""
_MESSAGE_LITERAL = re.compile(r"[\w.]+\s*\{")


def _rewrite_undeclared(match: re.Match[str]) -> str:
    """Rewrite an "undeclared reference" error to report the same name and column as cel-go.

    cel-go points at the `a` of `a.b.c`, and at the opening brace of a message literal.
    """
    line, name, source = match[1], match[3], match[4]
    column = int(match[2]) - 1
    literal, qualified = _MESSAGE_LITERAL.match(source, column), _REVERSED_QUALIFIED_NAME.match(source[:column][::-1])
    if literal is not None:
        column = literal.end() - 1
    elif "." in name and qualified is not None:
        name, column = name.partition(".")[0], column - qualified.end()
    message = f"undeclared reference to '{name}' (in container '')"
    return f"ERROR: <input>:{line}:{column + 1}: {message}\n | {source}\n | {'.' * column}^"


def translate_evaluation_error(text: str) -> str:
    """Convert an evaluation error message to cel-go's wording."""
    regex_error = text.partition("invalid regular expression: ")[2]
    if regex_error:
        return str(translate_re2_error(regex_error, regex_error))
    return _apply_rewrites(
        re.sub(r" \[[A-Z_]+\]$", "", _STATUS_CODE_PREFIX.sub("", text)), _EVALUATE_REWRITES, apply_all=False
    )


def _apply_rewrites(text: str, rules: tuple[tuple[re.Pattern[str], str], ...], *, apply_all: bool) -> str:
    for pattern, replacement in rules:
        changed, count = pattern.subn(replacement, text)
        if count and not apply_all:
            return changed
        text = changed
    return text
