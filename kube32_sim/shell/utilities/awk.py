"""The one use of awk that scripts commonly need: printing fields, as in `awk -F: '{print $1, $NF}'`."""

from collections.abc import Callable
from typing import Literal

from kube32_sim.shell.errors import quote, unsupported
from kube32_sim.shell.regex import Regex
from kube32_sim.shell.system.limits import check_size
from kube32_sim.shell.system.processes import Process
from kube32_sim.shell.text import is_digits
from kube32_sim.shell.utilities.buffers import Reader, Writer, read_inputs
from kube32_sim.shell.utilities.filters import check_text
from kube32_sim.shell.utilities.options import parse_options, reject

_Field = int | Literal["NF"]

_BLANKS = " \t"
_MAX_PROGRAM_BYTES = 1024


async def awk(process: Process, arguments: list[str]) -> int:
    options, operands = parse_options(process, arguments, "F:", stops_at_operand=True)
    # An operand with `=` assigns a variable instead of naming a file.
    if not operands or any("=" in path for path in operands[1:]) or operands.count("-") > 1:
        raise reject(process, arguments)
    selected = _parse_program(operands[0])
    split = _create_splitter(process, options.get("F", " "))
    output = Writer(process)

    async def print_fields(reader: Reader) -> None:
        while line := await reader.read_line():
            line = check_text(process, line)
            await process.meter.step(len(selected) // 16 + len(line) // 256)
            fields = [line, *split(line)] if line else [line]  # An empty line has no fields, and `$0` is the line.
            numbers = [len(fields) - 1 if field == "NF" else field for field in selected]
            values = [fields[number] if number < len(fields) else "" for number in numbers]
            check_size(sum(map(len, values)))
            await output.write(" ".join(values) + "\n")

    if await read_inputs(process, operands[1:], print_fields):
        raise unsupported("awk with a file that it cannot read")
    await output.flush()
    return 0


def _parse_program(program: str) -> list[_Field]:
    """Return the fields that a program such as `{print $1, $NF}` prints. Raise NotSimulated for any other program."""
    error = unsupported(f"the awk program {quote(program)}, which does more than print fields,")
    block = program.strip(_BLANKS + "\n")
    statement = block[1:-1].strip(_BLANKS + "\n").removesuffix(";")
    if len(program) > _MAX_PROGRAM_BYTES or block[:1] + block[-1:] != "{}" or not statement.startswith("print"):
        raise error
    fields: list[_Field] = []
    items = statement.removeprefix("print").strip(_BLANKS) or "$0"
    for item in (item.strip(_BLANKS) for item in items.split(",")):
        if item == "$NF":
            fields.append("NF")
        elif item.startswith("$") and is_digits(item[1:]) and len(item) <= 5 and item[1:] == str(int(item[1:])):
            fields.append(int(item[1:]))
        else:
            raise error
    return fields


def _create_splitter(process: Process, separator: str) -> Callable[[str], list[str]]:
    """Return a function that splits a line. As in POSIX, a separator of several characters is a regular expression."""
    separator = "\t" if separator == "\\t" else separator
    if not separator or "\\" in separator or not separator.isascii():
        raise unsupported(f"the field separator {quote(separator)} for awk")
    if separator == " ":
        return _split_at_blanks
    if len(separator) == 1:
        return lambda line: line.split(separator)
    expression = Regex(separator, process.meter, is_extended=True)
    if expression.search("") or "^" in separator.replace("[^", "[") or "$" in separator:
        raise unsupported(f"the field separator {quote(separator)} for awk, which can match empty text,")

    def split_at_matches(line: str) -> list[str]:
        fields = []
        position = 0
        for (start, end), *_ in expression.find_all(line):
            fields.append(line[position:start])
            position = end
        return [*fields, line[position:]]

    return split_at_matches


def _split_at_blanks(line: str) -> list[str]:
    if any(character in line for character in "\r\v\f"):
        raise unsupported("splitting text with control characters, which only some versions of awk take for blanks,")
    return [field for field in line.replace("\t", " ").split(" ") if field]
