"""Evaluate `[[ ... ]]`."""

from kube32_sim.shell import regex
from kube32_sim.shell.errors import quote, unsupported
from kube32_sim.shell.language import arithmetic, fields
from kube32_sim.shell.language.expansion import expand_pieces, expand_text, expand_words
from kube32_sim.shell.language.state import Shell
from kube32_sim.shell.language.syntax import INTEGER_TESTS, Logic, Test, Word
from kube32_sim.shell.patterns import has_wildcards
from kube32_sim.shell.text import is_name
from kube32_sim.shell.utilities.conditions import COMPARISONS, evaluate_test, test_binary, test_unary


async def run_conditional(shell: Shell, expression: Test | Logic) -> int:
    if shell.dialects.is_bash:
        return int(not await _evaluate(shell, expression))
    status = await evaluate_test(shell.process, await _flatten(shell, expression))
    if status > 1:
        shell.dialects.require("an invalid number in [[", "ash")
    return status


async def _flatten(shell: Shell, expression: Test | Logic) -> list[str]:
    """Return the arguments for `test` that mean the same as BusyBox's `[[`, which is an ordinary command."""
    if isinstance(expression, Logic):
        arguments = []
        for operand in expression.operands:
            arguments += [{"&&": "-a", "||": "-o", "!": "!"}[expression.operator], *await _flatten(shell, operand)]
        return arguments if expression.operator == "!" else arguments[1:]
    *left, right = [await _expand_one(shell, operand) for operand in expression.operands]
    if expression.operator in ("=", "==", "!=") and (has_wildcards(right) or "\\" in right):
        raise unsupported("a pattern in BusyBox's [[")
    return [*left, expression.operator.replace("==", "="), right]


async def _expand_one(shell: Shell, word: Word) -> str:
    # The shell may be ash or Bash. ash splits an unquoted word and matches it against files, and Bash does neither, so
    # accept only a word for which that makes no difference.
    if len(shell.dialects.possible) > 1:
        pieces = await expand_pieces(shell, word, will_split=True)
        unquoted = [text for text, kind in pieces if kind != "quoted"]
        if not pieces or any(not text or has_wildcards(text) or set(text) & set(shell.separators) for text in unquoted):
            shell.dialects.require("an unquoted value in [[")
        return "".join(piece.text for piece in pieces)
    values = await expand_words(shell, [word])
    if len(values) != 1:
        raise unsupported("an unquoted empty value or list in BusyBox's [[")
    return values[0]


async def _evaluate(shell: Shell, expression: Test | Logic) -> bool:
    await shell.meter.step()
    operator = expression.operator
    if isinstance(expression, Logic):
        for operand in expression.operands:
            result = await _evaluate(shell, operand)
            if result == (operator == "||"):
                break
        return result != (operator == "!")
    left = await expand_text(shell, expression.operands[0])
    if operator == "-v":
        if not is_name(left):
            raise unsupported(f"-v {quote(left)}")
        return shell.get_variable(left) is not None
    if len(expression.operands) == 1:
        return await test_unary(shell.process, operator, left)
    pieces = await expand_pieces(shell, expression.operands[1])
    if operator in ("=", "==", "!="):
        if any(kind != "quoted" and "(" in text for text, kind in pieces):
            raise unsupported("an extended pattern")
        return fields.compile_pattern(pieces, shell.meter).matches(left) != (operator == "!=")
    if operator == "=~":
        return _match(shell, left, pieces)
    right = "".join(piece.text for piece in pieces)
    if operator in INTEGER_TESTS:
        return COMPARISONS[operator](arithmetic.evaluate(shell, left), arithmetic.evaluate(shell, right))
    return test_binary(operator, left, right)


def _match(shell: Shell, text: str, pieces: list[fields.Piece]) -> bool:
    pattern = ""
    for piece, kind in pieces:
        is_in_brackets = pattern.rfind("[") > pattern.rfind("]") and pattern[: pattern.rfind("[")][-1:] != "\\"
        if kind == "quoted" and is_in_brackets and regex.escape(piece) != piece:
            raise unsupported("quotes inside the brackets of a regular expression")
        pattern += regex.escape(piece) if kind == "quoted" else piece
    spans = regex.Regex(pattern, shell.meter, is_extended=True).search(text)
    shell.variables.assign_array("BASH_REMATCH", dict(enumerate(text[start:end] for start, end in spans or ())))
    return spans is not None
