"""Utilities that transform lines: cut, sort, uniq and tr."""

import itertools
import string

from kube32_sim.shell.errors import quote, unsupported
from kube32_sim.shell.escapes import CONTROL_ESCAPES
from kube32_sim.shell.patterns import CLASSES
from kube32_sim.shell.system.processes import Process
from kube32_sim.shell.text import is_digits, parse_integer, skip
from kube32_sim.shell.utilities.buffers import Reader, Writer, filter_inputs, read_inputs
from kube32_sim.shell.utilities.options import check_locale, parse_options, reject, require

_MAX_SET_BYTES = 512


def check_text(process: Process, line: str) -> str:
    """Return a line without its newline. Raise NotSimulated for a null byte, on which implementations disagree."""
    if "\0" in line:
        raise unsupported(f"binary input for {process.name}")
    return line.removesuffix("\n")


async def cut(process: Process, arguments: list[str]) -> int:
    options, paths = parse_options(process, arguments, "b:c:f:d:s", gnu_names={"delimiter": "d", "fields": "f"})
    lists = [value for letter, value in options.sequence if letter in "bcf"]
    delimiter = options.get("d", "\t")
    if len(lists) != 1 or len(delimiter) != 1 or delimiter == "\n" or (options.has_any("ds") and "f" not in options):
        raise reject(process, arguments)
    ranges = _parse_ranges(lists[0])

    async def select(reader: Reader, output: Writer) -> None:
        while line := await reader.read_line():
            line = check_text(process, line)
            await process.meter.step(len(ranges) // 8 + len(line) // 512)
            if "f" not in options:
                await output.write("".join(line[part] for part in ranges) + "\n")
            elif delimiter in line:
                fields = line.split(delimiter)
                selected = [field for part in ranges for field in fields[part]]
                if len(selected) > 1 and not all(selected):
                    require(process, "selecting empty fields", "gnu")
                await output.write(delimiter.join(selected) + "\n")
            elif "s" not in options:
                await output.write(line + "\n")
            elif not line:
                # BusyBox 1.35 prints an empty line despite `-s`. An image's version may not have that bug.
                require(process, "-s with an empty line", "gnu")

    return await filter_inputs(process, paths, select)


def _parse_ranges(text: str) -> list[slice]:
    """Parse a list such as `1,3-5,7-`, which must be in ascending order."""
    ranges = []
    previous_end = 0
    for item in text.split(","):
        first, dash, last = item.partition("-")
        first, last = first or "1", (last or str(1 << 30)) if dash else first
        if item == "-" or not (
            is_digits(first) and is_digits(last) and previous_end < int(first) <= int(last) <= 1 << 30
        ):
            raise unsupported(f"the list {quote(text)} for cut")
        previous_end = int(last)
        ranges.append(slice(int(first) - 1, previous_end))
    return ranges


async def sort(process: Process, arguments: list[str]) -> int:
    options, paths = parse_options(process, arguments, "nruk:t:")
    check_locale(process)
    lines: list[str] = []
    bounds = options.get("k", "1").split(",")
    has_simple_key = len(bounds) <= 2 and all(is_digits(bound) and int(bound) for bound in bounds)
    is_repeated = len(options.sequence) > len(options)
    if len(paths) > 1 or not has_simple_key or is_repeated or len(options.get("t", " ")) != 1:
        raise reject(process, arguments)

    async def collect(reader: Reader) -> None:
        lines.extend(check_text(process, line) for line in await reader.read_lines())

    if await read_inputs(process, paths, collect):
        return 2
    await process.meter.step(len(lines) // 4)
    lines = sorted(set(lines) if "u" in options else lines)
    if options.has_any("nk"):
        keys: dict[str, tuple[int, str]] = {}
        for line in lines:
            await process.meter.step()
            key = _select_fields(line, options.get("t"), *map(int, bounds)) if "k" in options else line
            keys[line] = (_read_leading_number(key), "") if "n" in options else (0, key)
        lines.sort(key=keys.__getitem__)
        if "u" in options and len(set(keys.values())) < len(lines):
            raise unsupported("sort -u with different lines that have the same key")
    await process.write("".join(line + "\n" for line in (reversed(lines) if "r" in options else lines)))
    return 0


def _select_fields(line: str, separator: str | None, first: int, last: int | None = None) -> str:
    fields = line.split(separator or " ")
    if not all(fields) or not fields[first - 1 : last] or (separator is None and "\t" in line):
        raise unsupported(f"sort -k with empty or missing fields, as in {quote(line)},")
    return (separator or " ").join(fields[first - 1 : last])


def _read_leading_number(line: str) -> int:
    word = line.lstrip(" \t").replace("\t", " ").partition(" ")[0]
    number = parse_integer(word)
    if number is None or abs(number) >= 1 << 53:
        raise unsupported(f"sort -n with the line {quote(line)}")
    return number


async def uniq(process: Process, arguments: list[str]) -> int:
    options, paths = parse_options(process, arguments, "cdu")
    if len(paths) > 1:
        raise reject(process, arguments)

    async def merge(reader: Reader, output: Writer) -> None:
        line = await reader.read_line()
        while line:
            text = check_text(process, line)
            count = 1
            while (line := await reader.read_line()) and line.removesuffix("\n") == text:
                count += 1
            if ("d" if count == 1 else "u") not in options:
                await output.write(f"{count:7} {text}\n" if "c" in options else f"{text}\n")

    return await filter_inputs(process, paths, merge)


async def tr(process: Process, arguments: list[str]) -> int:
    options, operands = parse_options(process, arguments, "cds", stops_at_operand=True)
    deletes, squeezes = "d" in options, "s" in options
    expected = {1 + squeezes} if deletes else {1, 2} if squeezes else {2}
    if len(operands) not in expected or not all(operands) or max(map(len, operands)) > _MAX_SET_BYTES:
        raise reject(process, arguments)
    sets = [_expand_set(operand) for operand in operands]
    process.meter.charge(sum(map(len, sets)) // 16)
    if "c" in options:
        sets[0] = "".join(character for character in map(chr, range(256)) if character not in sets[0])
    table: dict[int, str | None] = dict.fromkeys(map(ord, sets[0])) if deletes else {}
    if len(sets) == 2 and not deletes:
        is_case_change = "c" not in options and {*operands} == {"[:lower:]", "[:upper:]"}
        if "[:" in operands[1] and not is_case_change:
            raise reject(process, arguments)
        table.update(zip(map(ord, sets[0]), sets[1].ljust(len(sets[0]), sets[1][-1]), strict=False))
    output = Writer(process, is_line_buffered=process.toolset == "busybox")
    previous = ""
    while chunk := await process.read(process.get_stream(0), 8192):
        await process.meter.step(len(chunk) // (32 if squeezes else 256))
        text = chunk.translate(table)
        if squeezes:
            runs = itertools.groupby(previous + text)
            text = "".join(key if key in sets[-1] else "".join(run) for key, run in runs)[len(previous) :]
            previous = text[-1:] or previous
        await output.write(text)
    await output.flush()
    return 0


def _expand_set(text: str) -> str:
    characters = ""
    position = 0
    while position < len(text):
        name = text[position + 2 :].partition(":]")[0]
        if text.startswith(f"[:{name}:]", position) and name in CLASSES:
            characters += CLASSES[name]
            position += len(name) + len("[::]")
            continue
        if text.startswith(("[:", "[="), position) or (text[position] == "[" and "*" in text[position:]):
            raise unsupported(f"the set {quote(text)} for tr")
        first, position = _read_character(text, position)
        last = first
        if text.startswith("-", position) and position + 1 < len(text):
            last, position = _read_character(text, position + 1)
        if last < first:
            raise unsupported(f"the set {quote(text)} for tr")
        characters += "".join(map(chr, range(ord(first), ord(last) + 1)))
    return characters


def _read_character(text: str, position: int) -> tuple[str, int]:
    if text[position] != "\\":
        return text[position], position + 1
    end = skip(text, position + 1, string.octdigits, 3)
    if end > position + 1 and int(text[position + 1 : end], 8) <= 0xFF:
        return chr(int(text[position + 1 : end], 8)), end
    if text[position + 1 : position + 2] in CONTROL_ESCAPES:
        return CONTROL_ESCAPES[text[position + 1]], position + 2
    raise unsupported(f"the set {quote(text)} for tr")
