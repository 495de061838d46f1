"""Utilities that evaluate an expression: test, expr, true and false."""

import operator
from collections.abc import Callable
from typing import Any

from kube32_sim.shell.errors import quote, unsupported
from kube32_sim.shell.language.syntax import BINARY_TESTS, INTEGER_TESTS, UNARY_TESTS
from kube32_sim.shell.regex import Regex
from kube32_sim.shell.system.mounts import unknown_path
from kube32_sim.shell.system.permissions import EXECUTE, READ, WRITE
from kube32_sim.shell.system.processes import Process
from kube32_sim.shell.text import divide, is_digits, parse_integer
from kube32_sim.shell.utilities.options import reject

_MAX_ARGUMENTS = 64
_ACCESS_TESTS = {"-r": READ, "-w": WRITE, "-x": EXECUTE}
_KIND_TESTS = {"-f": "file", "-d": "directory", "-L": "symlink", "-h": "symlink", "-c": "device"}
COMPARISONS: dict[str, Callable[[Any, Any], bool]] = {
    **dict.fromkeys(("-eq", "=", "=="), operator.eq),
    **dict.fromkeys(("-ne", "!="), operator.ne),
    **dict.fromkeys(("-lt", "<"), operator.lt),
    **dict.fromkeys(("-le", "<="), operator.le),
    **dict.fromkeys(("-gt", ">"), operator.gt),
    **dict.fromkeys(("-ge", ">="), operator.ge),
}
_TEST_OPERATORS = BINARY_TESTS | {"!", "(", ")", "-a", "-o"}
_EXPR_LEVELS = (("|",), ("&",), ("=", "!=", "<", "<=", ">", ">="), ("+", "-"), ("*", "/", "%"), (":",))
_EXPR_WORDS = {"(", ")", "==", "--", "length", "match", "index", "substr", "quote", "--help", "--version"}.union(
    *_EXPR_LEVELS
)


class _UsageError(Exception):
    """Every implementation rejects the expression, with exit code 2."""


async def succeed(process: Process, arguments: list[str]) -> int:
    return 0


async def fail(process: Process, arguments: list[str]) -> int:
    return 1


async def bracket(process: Process, arguments: list[str]) -> int:
    if arguments[-1:] != ["]"]:
        await process.report("[: missing ]")
        return 2
    return await evaluate_test(process, arguments[:-1])


async def evaluate_test(process: Process, arguments: list[str]) -> int:
    try:
        return int(not await _test(process, arguments))
    except _UsageError as error:
        await process.report(str(error))
        return 2


async def test_unary(process: Process, name: str, operand: str) -> bool:
    if name in ("-n", "-z"):
        return bool(operand) == (name == "-n")
    if name == "-t":
        if not is_digits(operand):
            raise unsupported(f"test -t {quote(operand)}")
        return int(operand) in process.streams and process.streams[int(operand)].is_terminal
    if name in ("-e", "-f", "-x") and operand in (process.kernel.container.image.programs or ()):
        return True
    if name in _ACCESS_TESTS:
        return await process.files.is_accessible(operand, _ACCESS_TESTS[name])
    found = await process.files.find(operand, follow=name not in ("-L", "-h"))
    if found is None or name == "-e":
        return found is not None
    if name != "-s":
        return found.kind == _KIND_TESTS.get(name)
    if found.size is None:
        raise unknown_path(found.path, "the size of")
    return found.size > 0


def test_binary(name: str, left: str, right: str) -> bool:
    if name in INTEGER_TESTS:
        return COMPARISONS[name](_parse_operand(left), _parse_operand(right))
    return COMPARISONS[name](left, right)


def _parse_operand(text: str) -> int:
    number = parse_integer(text.strip(" "))
    if number is not None:
        return number
    if text.strip(" \t\n+-").isdigit():
        raise unsupported(f"the number {quote(text)} in a test")
    raise _UsageError(f"{text}: bad number")


def _is_plain(word: str) -> bool:
    """Return whether no implementation of `test` could take a word for an operator."""
    return word not in _TEST_OPERATORS and not (word.startswith("-") and word[1:].isalpha())


async def _test(process: Process, words: list[str]) -> bool:
    """Evaluate by POSIX's rules for up to four words, and longer expressions if they are unambiguous."""
    count = len(words)
    if count <= 1:
        return any(words)
    if count == 3 and words[1] in BINARY_TESTS and (words[1] not in ("<", ">") or process.name not in ("test", "[")):
        if words[0] not in ("!", "(") or words[1] in ("=", "!="):
            return test_binary(words[1], words[0], words[2])
    elif count == 2 and words[0] in UNARY_TESTS and words[1] not in BINARY_TESTS:
        return await test_unary(process, *words)
    elif "-a" in words[1:-1] or "-o" in words[1:-1]:
        return await _test_chain(process, words)
    elif words[0] == "!" and count <= 4 and words[1] != "!":
        return not await _test(process, words[1:])
    elif count == 2 and (words[0] in ("=", "!=") or words[0] in INTEGER_TESTS) and _is_plain(words[1]):
        raise _UsageError(f"{words[1]}: unknown operand")
    elif count == 2 and _is_plain(words[0]) and (words[1] in BINARY_TESTS or _is_plain(words[1])):
        raise _UsageError("argument expected")
    raise unsupported(f"the test {quote(' '.join(words))}")


async def _test_chain(process: Process, words: list[str]) -> bool:
    alternatives = [True]
    term: list[str] = []
    for word in [*words[:_MAX_ARGUMENTS], "-a"]:
        if word not in ("-a", "-o"):
            term.append(word)
            continue
        positive = term[term[:1] == ["!"] :]
        operands = positive[1:] if len(positive) == 2 else positive[::2]
        if not 0 < len(positive) <= 3 or not all(map(_is_plain, operands)) or not 4 < len(words) <= _MAX_ARGUMENTS:
            raise unsupported(f"the test {quote(' '.join(words))}")
        try:
            alternatives[-1] &= await _test(process, term)
        except _UsageError:
            raise unsupported("an invalid test with -a or -o") from None
        alternatives += [True] if word == "-o" else []
        term = []
    return any(alternatives)


async def expr(process: Process, arguments: list[str]) -> int:
    if len(arguments) % 2 == 0 or len(arguments) > _MAX_ARGUMENTS or not _EXPR_WORDS.isdisjoint(arguments[::2]):
        raise reject(process, arguments)
    words = arguments.copy()
    try:
        for symbols in reversed(_EXPR_LEVELS):
            position = 1
            while position < len(words):
                if words[position] in symbols:
                    words[position - 1 : position + 2] = [_apply(process, *words[position - 1 : position + 2])]
                else:
                    position += 2
    except _UsageError as error:
        if "|" in arguments or "&" in arguments:
            raise reject(process, arguments) from None
        await process.report(str(error))
        return 2
    if len(words) > 1:
        raise reject(process, arguments)
    await process.write(words[0] + "\n")
    return int(_is_null(words[0]))


def _is_null(value: str) -> bool:
    if value != "0" and parse_integer(value) == 0:
        raise unsupported(f"expr with the value {quote(value)}")
    return value in ("", "0")


def _apply(process: Process, left: str, symbol: str, right: str) -> str:
    if symbol == "|":
        return left if not _is_null(left) else "0" if _is_null(right) and right else right or _refuse(symbol)
    if symbol == "&":
        return "0" if _is_null(left) or _is_null(right) else left
    if symbol == ":":
        regex = Regex(right.removeprefix("^"), process.meter, is_extended=False, template="^(?:{})")
        if not left.isascii():
            return _refuse(symbol)
        spans = regex.search(left) or [(0, 0), (0, 0)]
        return left[slice(*spans[1])] if regex.groups else str(spans[0][1])
    first, second = parse_integer(left), parse_integer(right)
    if any(
        number is None and (not text or text.strip(" +-").isdigit())
        for number, text in ((first, left), (second, right))
    ):
        return _refuse(symbol)
    if symbol in COMPARISONS:
        is_numeric = first is not None and second is not None
        return str(int(COMPARISONS[symbol](first, second) if is_numeric else COMPARISONS[symbol](left, right)))
    if first is None or second is None:
        raise _UsageError("non-numeric argument")
    if symbol in "/%" and not second:
        raise _UsageError("division by zero")
    if symbol in "/%":
        return str(divide(first, second)[symbol == "%"])
    result = first + second if symbol == "+" else first - second if symbol == "-" else first * second
    return str(result) if abs(result) < 1 << 63 else _refuse(symbol)


def _refuse(symbol: str) -> str:
    raise unsupported(f"expr {symbol} with these operands")
