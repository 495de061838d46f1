"""Evaluate arithmetic expressions with 64-bit integers."""

import operator
import string
from collections.abc import Callable
from dataclasses import dataclass
from functools import lru_cache

from kube32_sim.shell.errors import NotSimulated, quote, unsupported
from kube32_sim.shell.language.dialects import Dialects
from kube32_sim.shell.language.state import Exit, Shell
from kube32_sim.shell.redaction import redact
from kube32_sim.shell.system.assumptions import Assumptions
from kube32_sim.shell.system.image import Dialect
from kube32_sim.shell.system.limits import exceeded
from kube32_sim.shell.text import NAME_CHARACTERS, divide, is_digits, is_name, skip

# The parser recurses at most once for each token, so this limit also keeps it within Python's stack.
_MAX_TOKENS = 120
_MAX_BYTES = 2048
_BITS = 64
_OPERAND_CHARACTERS = NAME_CHARACTERS | {"#"}
_LEVELS = ("||", "&&", "|", "^", "&", "== !=", "< <= > >=", "<< >>", "+ -", "* / %", "**")
_PRECEDENCE = {symbol: level for level, symbols in enumerate(_LEVELS, 3) for symbol in symbols.split()}
_ASSIGNMENTS = ("=", "+=", "-=", "*=", "/=", "%=", "&=", "|=", "^=", "<<=", ">>=")
_PRECEDENCE |= {",": 0, "?": 2} | dict.fromkeys(_ASSIGNMENTS, 1)
_SYMBOLS = sorted([*_PRECEDENCE, "++", "--", *"!~():[]"], key=len, reverse=True)

_OPERATIONS: dict[str, Callable[[int, int], int]] = {
    "+": operator.add,
    "-": operator.sub,
    "*": operator.mul,
    "|": operator.or_,
    "^": operator.xor,
    "&": operator.and_,
    "==": operator.eq,
    "!=": operator.ne,
    "<": operator.lt,
    "<=": operator.le,
    ">": operator.gt,
    ">=": operator.ge,
    "&&": lambda left, right: bool(left and right),
    "||": lambda left, right: bool(left or right),
    ",": lambda left, right: right,
}


@dataclass(frozen=True, slots=True)
class _Variable:
    name: str
    subscript: _Expression | None = None


@dataclass(frozen=True, slots=True)
class _Operation:
    symbol: str
    operands: tuple[_Expression, ...]


@dataclass(frozen=True, slots=True)
class _Update:
    """An assignment, increment or decrement. `symbol` is the operator without its `=`."""

    target: _Variable
    symbol: str
    value: _Expression
    returns_previous: bool = False


_Expression = int | _Variable | _Operation | _Update


def evaluate(shell: Shell, text: str) -> int:
    if len(text) > _MAX_BYTES:
        raise exceeded(f"{_MAX_BYTES} bytes for an arithmetic expression")
    if len(text) > 16:
        shell.meter.charge(len(text) // 8)
    return _evaluate(shell, _parse(text, shell.dialects.possible))


def _evaluate(shell: Shell, expression: _Expression) -> int:
    if isinstance(expression, int):
        return expression
    if isinstance(expression, _Variable):
        return _read(shell, expression.name, _evaluate_subscript(shell, expression))
    if isinstance(expression, _Update):
        name = expression.target.name
        index = _evaluate_subscript(shell, expression.target)
        previous = _read(shell, name, index) if expression.symbol else 0
        value = _evaluate(shell, expression.value)
        value = _apply(shell, expression.symbol, previous, value) if expression.symbol else value
        shell.variables.assign(name, str(value), index)
        return previous if expression.returns_previous else value
    symbol, operands = expression.symbol, expression.operands
    left = _evaluate(shell, operands[0])
    if symbol == "?":
        _check_skipped(shell, operands[2 if left else 1])
        return _evaluate(shell, operands[1 if left else 2])
    if (symbol == "&&" and not left) or (symbol == "||" and left):
        _check_skipped(shell, operands[1])
        return int(bool(left))
    return _apply(shell, symbol, left, _evaluate(shell, operands[1]))


def _check_skipped(shell: Shell, expression: _Expression) -> None:
    """Raise NotSimulated if a real shell might fail on an operand that `?:`, `&&` or `||` skips.

    Some versions of BusyBox evaluate such an operand, and Bash rejects a negative exponent in it.
    """
    if isinstance(expression, _Update):
        _check_skipped(shell, expression.value)
    elif isinstance(expression, _Operation):
        for operand in expression.operands:
            _check_skipped(shell, operand)
        right = expression.operands[1]
        if expression.symbol == "**" and not isinstance(right, int):
            raise unsupported("a computed exponent in a skipped operand")
        # Evaluating the divisor changes no variable, because the parser rejects conditional assignments for ash.
        if expression.symbol in ("/", "%") and "ash" in shell.dialects.possible:
            shell.meter.charge(1)  # Nested divisors are evaluated repeatedly, so the work needs a limit.
            if _evaluate(shell, right) == 0:
                shell.dialects.require("division by zero in a skipped operand", "dash", "bash")


def _evaluate_subscript(shell: Shell, variable: _Variable) -> int | None:
    return None if variable.subscript is None else _evaluate(shell, variable.subscript)


def _apply(shell: Shell, symbol: str, left: int, right: int) -> int:
    if symbol in _OPERATIONS:
        result = _OPERATIONS[symbol](left, right)
    elif symbol in ("/", "%"):
        if right == 0:
            shell.dialects.require("division by zero", "ash", "dash")
            raise Exit(2, "division by zero", is_error=True)
        result = divide(left, right)[symbol == "%"]
        if left == -(1 << _BITS - 1) and right == -1:
            raise unsupported("an overflow in a division")
    elif not 0 <= right < _BITS:
        raise unsupported(f"{symbol} with the operand {redact(str(right))}")
    else:
        result = left**right if symbol == "**" else left << right if symbol == "<<" else left >> right
    return (result + (1 << _BITS - 1)) % (1 << _BITS) - (1 << _BITS - 1)


def _read(shell: Shell, name: str, index: int | None) -> int:
    text = shell.get_variable(name, index)
    if text is None and "u" in shell.options:
        raise unsupported("an unset variable in arithmetic under set -u")
    text = text or "0"
    if len(text) > _MAX_BYTES:
        raise exceeded(f"{_MAX_BYTES} bytes for a value in arithmetic")
    text = text.strip(" ")
    value = _parse_number(text.removeprefix("-"))
    if value is None:
        raise unsupported(f"arithmetic with the value {quote(text)}")
    return -value if text.startswith("-") else value


def _parse_number(text: str) -> int | None:
    digits = text.lower()
    base = 8 if digits.startswith("0") else 10
    if digits.startswith("0x"):
        digits = digits[2:]
        base = 16
    if not 0 < len(digits) < _BITS or digits.strip(string.hexdigits[:base]):
        return None
    value = int(digits, base)
    return value if value < 1 << _BITS - 1 else None


@lru_cache(maxsize=256)
def _parse(text: str, possible: tuple[Dialect, ...]) -> _Expression:
    # All sessions share this cache, so it must not hold the `Assumptions` of one. Arithmetic makes no assumptions.
    return _Parser(text, Dialects(possible, Assumptions())).parse()


class _Parser:
    """A parser by precedence climbing."""

    def __init__(self, text: str, dialects: Dialects) -> None:
        self._text = text
        self._dialects = dialects
        self._tokens = self._split()[::-1]

    def parse(self) -> _Expression:
        if not self._tokens:
            self._dialects.require("an empty arithmetic expression", "ash", "bash")
            return 0
        expression = self._parse_binary(0)
        if self._tokens:
            raise self._reject()
        return expression

    def _reject(self) -> NotSimulated:
        return unsupported(f"the arithmetic expression {quote(self._text)}")

    def _split(self) -> list[str]:
        text = self._text
        tokens = []
        position = 0
        while (position := skip(text, position, " \t\n")) < len(text):
            token = text[position : skip(text, position, _OPERAND_CHARACTERS)]
            token = token or next((symbol for symbol in _SYMBOLS if text.startswith(symbol, position)), "")
            if not token:
                raise self._reject()
            if token in ("++", "--", "**", ",") or "#" in token:
                self._dialects.require(f"{quote(token)} in arithmetic", "ash", "bash")
            tokens.append(token)
            position += len(token)
        if len(tokens) > _MAX_TOKENS:
            raise exceeded(f"{_MAX_TOKENS} tokens in an arithmetic expression")
        return tokens

    def _accept(self, *symbols: str) -> str:
        return self._tokens.pop() if self._tokens and self._tokens[-1] in symbols else ""

    def _parse_until(self, closer: str) -> _Expression:
        expression = self._parse_binary(0)
        if not self._accept(closer):
            raise self._reject()
        return expression

    def _parse_binary(self, minimum: int) -> _Expression:
        left = self._parse_unary()
        while self._tokens and (level := _PRECEDENCE.get(self._tokens[-1], -1)) >= minimum:
            symbol = self._tokens.pop()
            if symbol in _ASSIGNMENTS:
                left = _Update(self._require_variable(left), symbol[:-1], self._parse_binary(level))
            elif symbol == "?":
                chosen = self._parse_until(":")
                # Some versions of BusyBox reject a conditional that is nested between `?` and `:`.
                if isinstance(chosen, _Operation) and chosen.symbol == "?":
                    self._dialects.require("a conditional between ? and :", "dash", "bash")
                left = _Operation(symbol, (left, chosen, self._parse_binary(level)))
            else:
                left = _Operation(symbol, (left, self._parse_binary(level if symbol == "**" else level + 1)))
            if (
                symbol in ("?", "&&", "||")
                and isinstance(left, _Operation)
                and any(map(_has_update, left.operands[1:]))
            ):
                # Some versions of BusyBox also evaluate the operand that should be skipped, and so would make its
                # assignment.
                self._dialects.require("a conditional assignment in arithmetic", "dash", "bash")
        return left

    def _parse_unary(self) -> _Expression:
        if not self._tokens:
            raise self._reject()
        token = self._tokens.pop()
        if token == "(":
            return self._parse_until(")")
        if token in ("+", "-"):
            return _Operation(token, (0, self._parse_unary()))
        if token == "!":
            return _Operation("==", (0, self._parse_unary()))
        if token == "~":
            return _Operation("^", (-1, self._parse_unary()))
        if token in ("++", "--"):
            return _Update(self._require_variable(self._parse_unary()), token[0], 1)
        if is_name(token):
            has_subscript = self._dialects.is_bash and self._accept("[")
            variable = _Variable(token, self._parse_until("]") if has_subscript else None)
            step = self._accept("++", "--")
            return _Update(variable, step[0], 1, returns_previous=True) if step else variable
        value = int(token[3:]) if token.startswith("10#") and is_digits(token[3:]) else _parse_number(token)
        if value is None:
            raise self._reject()
        return value

    def _require_variable(self, expression: _Expression) -> _Variable:
        if not isinstance(expression, _Variable):
            raise self._reject()
        return expression


def _has_update(expression: _Expression) -> bool:
    if isinstance(expression, _Operation):
        return any(map(_has_update, expression.operands))
    return isinstance(expression, _Update)
