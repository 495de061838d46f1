"""Expand words: tildes, parameters, substitutions and arithmetic."""

from collections.abc import Iterable

from kube32_sim.shell.errors import NotSimulated, quote, unsupported
from kube32_sim.shell.language import arithmetic, fields
from kube32_sim.shell.language.fields import FIELDS_PER_STEP, Piece
from kube32_sim.shell.language.state import Exit, Shell
from kube32_sim.shell.language.syntax import Arithmetic, Parameter, Substitution, Text, Word
from kube32_sim.shell.patterns import Pattern
from kube32_sim.shell.redaction import redact
from kube32_sim.shell.system.limits import BYTES_PER_STEP, check_size
from kube32_sim.shell.text import is_digits, is_name

_REPLACEMENTS_PER_STEP = 1024
_BOUNDARY = Piece("", "boundary")
_NOT_PLAIN = frozenset("*?]{~")
_ALL_ELEMENTS: dict[Word | None, str] = {(Text(sign, is_quoted=True),): sign for sign in "@*"}

Value = str | list[str] | None


async def expand_words(shell: Shell, words: Iterable[Word]) -> list[str]:
    """Return the fields that words expand to, as for the arguments of a command."""
    result: list[str] = []
    size = 0
    for word in words:
        first = word[0]
        if len(word) == 1 and isinstance(first, Text) and (first.is_quoted or _NOT_PLAIN.isdisjoint(first.text)):
            result.append(first.text)
            continue
        variants = fields.expand_braces(word, shell.meter) if "bash" in shell.dialects.possible else None
        if variants is not None:
            shell.dialects.require("brace expansion", "bash")
        for variant in variants or (word,):
            if variants is not None:
                await shell.meter.step()
            expanded = await _expand_fields(shell, variant)
            result += expanded
            size += sum(map(len, expanded))
            check_size(size)
            fields.check_count(len(result))
    if len(result) > FIELDS_PER_STEP:
        await shell.meter.step(len(result) // FIELDS_PER_STEP)
    return result


async def expand_text(shell: Shell, word: Word, *, is_assignment: bool = False) -> str:
    """Expand a word without splitting it or matching pathnames."""
    pieces = await expand_pieces(shell, word, is_assignment=is_assignment)
    return pieces[0].text if len(pieces) == 1 else "".join(piece.text for piece in pieces)


async def expand_pattern(shell: Shell, word: Word) -> Pattern:
    return fields.compile_pattern(await expand_pieces(shell, word), shell.meter)


async def expand_number(shell: Shell, expression: Word) -> int:
    return arithmetic.evaluate(shell, await expand_text(shell, expression))


async def expand_pieces(
    shell: Shell, word: Word, *, will_split: bool = False, is_assignment: bool = False
) -> list[Piece]:
    """Expand a word, and keep track of which text was quoted.

    With `will_split`, `$@` and arrays give a `boundary` piece between their elements. Otherwise they are joined.
    """
    pieces: list[Piece] = []
    size = 0
    for position, part in enumerate(word):
        if isinstance(part, Text):
            if part.is_quoted or "~" not in part.text:
                added = [Piece(part.text, "quoted" if part.is_quoted else "literal")]
            else:
                added = _expand_tilde(shell, word, position, part.text, is_assignment=is_assignment)
        elif isinstance(part, Parameter):
            added = await _expand_parameter(shell, part, will_split=will_split)
        else:
            added = [Piece(await _substitute(shell, part), "quoted" if part.is_quoted else "expanded")]
        pieces += added
        size += len(added[0].text) if len(added) == 1 else sum(len(piece.text) + 1 for piece in added)
        check_size(size)
    if size > BYTES_PER_STEP or len(pieces) > 4:
        await shell.meter.step(size // BYTES_PER_STEP + len(pieces) // 4)
    return pieces


async def _substitute(shell: Shell, part: Substitution | Arithmetic) -> str:
    if isinstance(part, Arithmetic):
        return str(await expand_number(shell, part.expression))
    return await shell.capture(part.body)


async def _expand_fields(shell: Shell, word: Word) -> list[str]:
    pieces = await expand_pieces(shell, word, will_split=True)
    if len(pieces) == 1 and (pieces[0].kind == "quoted" or _is_plain_number(shell, pieces[0].text)):
        return [pieces[0].text]
    result = []
    for count, field in enumerate(fields.split_fields(pieces, shell.separators, shell.meter), 1):
        paths = None
        if "f" not in shell.options and fields.is_pattern(field):
            if any(kind == "expanded" and "\\" in text for text, kind in field):
                raise unsupported("pathname expansion of a value with a backslash")
            paths = await fields.expand_pathname(shell, field)
            if paths and count > 1 and field[0].kind == "quoted" and _BOUNDARY in pieces:
                # In a word such as `"./$@"/*`, BusyBox 1.35 does not match the last field against files.
                shell.dialects.require('a pattern after "$@"', "dash", "bash")
        result += paths or ["".join(piece.text for piece in field)]
        if count % 256 == 0:
            fields.check_count(len(result))
            await shell.meter.step(256 // 4)
    return result


def _is_plain_number(shell: Shell, text: str) -> bool:
    """Return whether text is a number that splitting leaves alone. This lets loop counters skip field splitting."""
    return text.isdigit() and shell.separators.isspace()


def _expand_tilde(shell: Shell, word: Word, position: int, text: str, *, is_assignment: bool) -> list[Piece]:
    if (":~" in text and is_assignment) or ("=~" in text and is_name(text.partition("=")[0])):
        raise unsupported(f"the tilde in {quote(text)}")
    user, slash, rest = text[1:].partition("/")
    if position > 0 or not text.startswith("~") or (not slash and len(word) > 1):
        return [Piece(text, "literal")]
    home = None if user else shell.variables.get_text("HOME")
    if not home:
        raise NotSimulated(f"it needs the home directory {quote('~' + user)}, which is unknown")
    return [Piece(home, "quoted"), Piece(slash + rest, "literal")]


async def _expand_parameter(shell: Shell, part: Parameter, *, will_split: bool) -> list[Piece]:
    operator = part.operator
    sign = part.name if part.name in ("@", "*") else part.subscript and _ALL_ELEMENTS.get(part.subscript)
    value = await _read_parameter(shell, part, is_list=bool(sign))
    if operator.lstrip(":") in ("-", "=", "?", "+"):
        if isinstance(value, list):
            if operator[0] == ":" and not any(value) and len(value) > 1:
                raise unsupported("testing a list of empty strings")
            if not value and operator[0] != ":" and part.subscript is None:
                shell.dialects.require("testing whether $@ is set", "bash")
            is_missing = not any(value) if operator[0] == ":" else not value
        else:
            is_missing = not value if operator[0] == ":" else value is None
        if is_missing != operator.endswith("+"):
            return await _use_operand(shell, part, will_split=will_split)
        value = "" if operator.endswith("+") and not sign else value
    elif value is None and "u" in shell.options:
        raise _create_unset_error(shell, part.name)
    elif operator:
        value = await _transform(shell, part, value)
    if not isinstance(value, list):
        return [Piece(value or "", "quoted" if part.is_quoted else "expanded")]
    return _spread(shell, value, str(sign), is_quoted=part.is_quoted, will_split=will_split)


def _spread(shell: Shell, values: list[str], sign: str, *, is_quoted: bool, will_split: bool) -> list[Piece]:
    """Return the pieces for `$@`, `$*` or a whole array."""
    shell.meter.charge(len(values) // FIELDS_PER_STEP)
    check_size(sum(map(len, values)))
    separator = shell.separators[:1]
    if not will_split or (is_quoted and sign == "*"):
        if sign == "@" and len(values) > 1:
            separator = shell.dialects.choose("joining $@", ash=separator, dash=separator, bash=" ")
        return [Piece(separator.join(values), "quoted" if is_quoted else "expanded")]
    other_separators = shell.separators.strip(" \t\n")
    if (
        not is_quoted
        and other_separators
        and any(value.strip(shell.separators) != value or not value for value in values)
    ):
        raise unsupported("splitting an unquoted list that has empty fields")
    pieces = []
    for value in values:
        pieces += [_BOUNDARY, Piece(value, "quoted" if is_quoted else "expanded")]
    return pieces[1:]


async def _read_parameter(shell: Shell, part: Parameter, *, is_list: bool) -> Value:
    name = part.name
    if is_name(name):
        if is_list:
            items = shell.get_array(name)
            shell.meter.charge(len(items) // (16 * FIELDS_PER_STEP))
            return list(map(str, items)) if part.operator == "keys" else list(items.values())
        return shell.get_variable(name, None if part.subscript is None else await expand_number(shell, part.subscript))
    if part.subscript is not None:
        raise unsupported(f"an index of ${redact(name)}")
    if not is_list:
        return _read_special(shell, name)
    shell.meter.charge(len(shell.arguments) // (16 * FIELDS_PER_STEP))
    return list(shell.arguments)


def _read_special(shell: Shell, name: str) -> str | None:
    kernel = shell.process.kernel
    if is_digits(name):
        number = int(name)
        return shell.name if number == 0 else shell.arguments[number - 1] if number <= len(shell.arguments) else None
    if name == "#":
        return str(len(shell.arguments))
    if name == "?":
        latest = shell.status if shell.substitution_status is None else shell.substitution_status
        return str(shell.dialects.choose("$? after a substitution", ash=shell.status, dash=shell.status, bash=latest))
    if name == "$":
        return str(kernel.assign_pid(shell.main_process))
    if name == "!":
        return str(kernel.assign_pid(shell.last_job)) if shell.last_job else None
    raise unsupported(f"the parameter {quote(name)}")


async def _use_operand(shell: Shell, part: Parameter, *, will_split: bool) -> list[Piece]:
    (operand,) = part.operands
    if part.operator[-1] in "-+":
        pieces = await expand_pieces(shell, operand, will_split=will_split)
        pieces = [Piece(text, "expanded" if kind == "literal" else kind) for text, kind in pieces]
        return pieces or [Piece("", "quoted" if part.is_quoted else "expanded")]
    text = await expand_text(shell, operand)
    if part.operator[-1] == "?":
        raise _create_unset_error(shell, part.name, text or "parameter not set or null")
    if not is_name(part.name) or part.subscript is not None:
        raise unsupported(f"assigning a default to {quote(part.name)}")
    shell.set_variable(part.name, text)
    return [Piece(text, "quoted" if part.is_quoted else "expanded")]


def _create_unset_error(shell: Shell, name: str, problem: str = "") -> Exit:
    if is_name(name) and not shell.process.is_environment_complete and shell.variables.find(name) is None:
        raise NotSimulated(f"it requires the variable {redact(name)}, which the image might set")
    in_bash = 1 if "e" in shell.options else shell.unset_status
    status = shell.dialects.choose("the exit code for an unset variable", ash=2, dash=2, bash=in_bash)
    if status is None:
        raise unsupported("the exit code for an unset variable in a pipeline")
    problem = problem or ("unbound variable" if shell.dialects.is_bash else "parameter not set")
    return Exit(status, f"{name}: {problem}", is_error=True)


async def _transform(shell: Shell, part: Parameter, value: Value) -> Value:
    operator = part.operator
    if isinstance(value, list):
        return await _transform_list(shell, part, value)
    if operator == "indirect" and value and (is_name(value) or is_digits(value)):
        result = shell.get_variable(value) if is_name(value) else _read_special(shell, value)
        if result is None and "u" in shell.options:
            raise _create_unset_error(shell, value)
        return result
    if operator in ("indirect", "keys"):
        raise unsupported(f"this use of ${{!{redact(part.name)}}}")
    if value is None and operator != "length":
        return None
    value = value or ""
    if operator[0] in "#%":
        return _remove_affix(value, await expand_pattern(shell, part.operands[0]), operator)
    if operator[0] == "/":
        return await _replace(shell, part, value)
    if not value.isascii():
        raise unsupported("working on the characters of non-ASCII text, which depends on the locale,")
    if operator == "length":
        return str(len(value))
    if operator == ":":
        return value[await _compute_slice(shell, part, len(value))]
    end = 1 if len(operator) == 1 else len(value)
    return (value[:end].upper() if operator[0] == "^" else value[:end].lower()) + value[end:]


async def _transform_list(shell: Shell, part: Parameter, values: list[str]) -> Value:
    shell.dialects.require("an operator on $@", "bash")
    if part.operator == "keys":
        return values
    if part.operator == "length":
        if not values and "u" in shell.options and part.subscript is not None:
            variable = shell.variables.find(part.name)
            if variable is None or variable.value is None:
                raise unsupported("the length of an unset array under set -u")
        return str(len(values))
    if part.operator == ":":
        if part.subscript is None:
            values = [shell.name, *values]
        elif next(reversed(shell.get_array(part.name)), -1) + 1 != len(values):
            raise unsupported("a slice of an array with gaps")
        return values[await _compute_slice(shell, part, len(values), allows_negative_length=False)]
    if part.operator == "indirect" or any(not isinstance(piece, Text) for word in part.operands for piece in word):
        raise unsupported(f"this operator on all of {quote(part.name)}")
    results = []
    size = 0
    for value in values:
        await shell.meter.step()
        results.append(str(await _transform(shell, part, value)))
        size += len(results[-1])
        check_size(size)
    return results


async def _compute_slice(shell: Shell, part: Parameter, size: int, *, allows_negative_length: bool = True) -> slice:
    offset, *lengths = [await expand_number(shell, operand) for operand in part.operands]
    start = offset + size if offset < 0 else offset
    end = size if not lengths else start + lengths[0] if lengths[0] >= 0 else size + lengths[0]
    if start < 0 or (lengths and lengths[0] < 0 and (end < start or not allows_negative_length)):
        raise unsupported("a slice that ends before it starts")
    return slice(start, end)


def _remove_affix(value: str, pattern: Pattern, operator: str) -> str:
    lengths = pattern.match_lengths(value, from_end=operator[0] == "%")
    length = next(lengths, 0) if len(operator) == 1 else max(lengths, default=0)
    return value[: len(value) - length] if operator[0] == "%" else value[length:]


async def _replace(shell: Shell, part: Parameter, value: str) -> str:
    pieces = await expand_pieces(shell, part.operands[0])
    pattern = fields.compile_pattern(pieces, shell.meter)
    replacement = await expand_text(shell, part.operands[1])
    is_anchored = any(kind != "quoted" and text.startswith(("#", "%")) for text, kind in pieces[:1])
    has_slash = not shell.dialects.is_bash and any(kind == "expanded" and "/" in text for text, kind in pieces)
    if "&" in replacement or "\\" in replacement or is_anchored or has_slash or pattern.matches(""):
        raise unsupported(f"this replacement in ${redact(part.name)}, on which shells disagree,")
    if pattern.literal is not None:
        count = value.count(pattern.literal) if part.operator == "//" else 1
        await shell.meter.step(len(value) // BYTES_PER_STEP + count // _REPLACEMENTS_PER_STEP)
        check_size(len(value) + count * len(replacement))
        return value.replace(pattern.literal, replacement, count)
    parts: list[str] = []
    position = 0
    while position < len(value):
        await shell.meter.step()
        check_size(len(parts) * len(replacement))
        length = max(pattern.match_lengths(value, position), default=0)
        parts.append(replacement if length else value[position])
        position += length or 1
        if length and part.operator == "/":
            break
    return "".join(parts) + value[position:]
