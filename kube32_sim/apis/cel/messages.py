"""Translate compile errors of the C++ CEL library to those of cel-go, which Kubernetes returns."""

import re

LIMIT_EXCEEDED = "operation cancelled: actual cost limit exceeded"


class CompileError(ValueError):
    """An expression is invalid or has the wrong type. The message omits `compilation failed: `."""

    stage = "compilation"
    message_stage = "messageExpression compilation"  # the stage of a CRD rule's messageExpression


class InstantiationError(CompileError):
    """An expression has a constant that upstream rejects when it builds the program, after type checking."""

    stage = "program instantiation"
    message_stage = "messageExpression instantiation"


class LibraryMissingError(CompileError):
    """The CEL library is not installed, so no expression can be compiled."""

    def __init__(self) -> None:
        super().__init__(
            "CEL is not available, because the package cel-expr-python is not installed; in the clone of kube32-sim, "
            "install it with: pip install '.[cel]' (it needs Python 3.14 on macOS, Windows x86-64 or Linux "
            "with glibc)"
        )


class EvaluationError(ValueError):
    """An expression failed during evaluation. The message matches cel-go, such as `no such key: x`."""


class CostLimitError(EvaluationError):
    """An evaluation was canceled, because it exceeded the cost limit of one call."""


_STATUS_CODE_PREFIX = re.compile(r"^[A-Z_]+: ")
_COMPILE_REWRITES = (
    (re.compile(r" \[[A-Z_]+\]$"), ""),
    # cel-go does not report the consequences of an earlier error.
    (re.compile(r"\nERROR: <input>:\d+:\d+: expression of type '\*error\*' .*\n \| .*\n \| .*"), ""),
    (re.compile("cannot be the range of a comprehension"), "cannot be range of a comprehension"),
    (
        re.compile(r"expression of type '(.*?)' cannot be the operand of a select operation"),
        r"type '\1' does not support field selection",
    ),
    (re.compile(r"undefined field '([^']*)' not found in struct '[^']*'"), r"undefined field '\1'"),
)


def translate_compile_error(text: str) -> str:
    """Convert a compile error message to cel-go's wording."""
    text = _STATUS_CODE_PREFIX.sub("", text)
    for pattern, replacement in _COMPILE_REWRITES:
        text = pattern.sub(replacement, text)
    text = _OVERLOAD_ARGUMENTS.sub(_shorten_time_types, text)
    return _UNDECLARED.sub(_rewrite_undeclared, text)


def _shorten_time_types(match: re.Match[str]) -> str:
    return match[0].replace("google.protobuf.Timestamp", "timestamp").replace("google.protobuf.Duration", "duration")


_OVERLOAD_ARGUMENTS = re.compile(r"' applied to '[^'\n]*'")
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
    line = match[1]
    name = match[3]
    source = match[4]
    column = int(match[2]) - 1
    literal = _MESSAGE_LITERAL.match(source, column)
    qualified = _REVERSED_QUALIFIED_NAME.match(source[:column][::-1])
    if literal is not None:
        column = literal.end() - 1
    elif "." in name and qualified is not None:
        name = name.partition(".")[0]
        column = column - qualified.end()
    message = f"undeclared reference to '{name}' (in container '')"
    return f"ERROR: <input>:{line}:{column + 1}: {message}\n | {source}\n | {'.' * column}^"
