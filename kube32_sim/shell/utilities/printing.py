"""Utilities that generate text: echo, printf, seq and yes."""

import string
from typing import Literal

from kube32_sim.shell.errors import quote, unsupported
from kube32_sim.shell.escapes import decode_escapes
from kube32_sim.shell.system.image import Dialect
from kube32_sim.shell.system.limits import check_size
from kube32_sim.shell.system.meter import Meter
from kube32_sim.shell.system.processes import Process
from kube32_sim.shell.text import is_digits, parse_integer, skip
from kube32_sim.shell.utilities.options import parse_options, reject

_BLOCK_BYTES = 8192


def format_echo(arguments: list[str], dialect: Dialect | Literal["program"], meter: Meter) -> str:
    """Return the output of a shell's `echo`, or of the program."""
    flags = ""
    count = 0
    if dialect == "dash":
        count = int(arguments[:1] == ["-n"])
        flags = "e" + "n" * count
    else:
        while count < len(arguments) and arguments[count][:1] == "-" and arguments[count][1:]:
            if arguments[count][1:].strip("neE"):
                break
            flags += arguments[count]
            count += 1
    if "e" in flags and "E" in flags:
        raise unsupported("echo with both -e and -E")
    text = " ".join(arguments[count:])
    if "e" in flags:
        if any(argument.endswith("\\") for argument in arguments[count:-1]):
            raise unsupported("echo with a backslash at the end of an argument")
        text = decode_escapes(text, meter, "after zero", "e" if dialect == "dash" else "xe")
    return text if "n" in flags else text + "\n"


async def echo(process: Process, arguments: list[str]) -> int:
    if arguments in (["--help"], ["--version"]):
        raise reject(process, arguments)
    await process.write(format_echo(arguments, "program", process.meter))
    return 0


async def format_printf(process: Process, arguments: list[str], *, has_hex: bool) -> str:
    """Return the output of `printf`. `has_hex` says that the implementation has hexadecimal escapes."""
    if not arguments or arguments == ["--"] or (arguments[0].startswith("-") and arguments[0] != "--"):
        raise unsupported("printf without a format, or with one that starts with -,")
    template, *values = arguments[arguments[0] == "--" :]
    values.reverse()
    extra = "xe" if has_hex else "e"
    output = []
    size = 0
    while True:
        remaining = len(values)
        position = 0
        while position < len(template):
            await process.meter.step(1 + len(template) // 2048)
            if template.startswith("%%", position):
                text, position = "%", position + 2
            elif template[position] == "%":
                end = skip(template, position + 1, "-+ .0123456789") + 1
                text = _convert(template[position:end], values.pop() if values else None, extra, process.meter)
                position = end
            else:
                end = template.find("%", position) % (len(template) + 1)
                if template.endswith("\\", position, end):
                    _check_trailing_backslash(template[position:end])
                text, position = decode_escapes(template[position:end], process.meter, "plain", extra), end
            size += len(text)
            check_size(size)
            output.append(text)
        if not 0 < len(values) < remaining:
            return "".join(output)


def _check_trailing_backslash(text: str) -> None:
    if (len(text) - len(text.rstrip("\\"))) % 2:
        raise unsupported("a backslash before % or at the end of a format")


def _convert(specification: str, value: str | None, extra: str, meter: Meter) -> str:
    """Format one value. Python's `%` operator agrees with C for every specification that this accepts."""
    conversion = specification[-1]
    start = skip(specification, 1, "-+ 0")
    flags = specification[1:start]
    width, dot, precision = specification[start:-1].partition(".")
    is_valid = all(is_digits(number) and len(number) < 5 for number in (width or "0", precision or "0"))
    number = _parse_number(value)
    if not is_valid or conversion not in string.ascii_letters:
        pass
    elif conversion == "s" and not flags.strip("-") and ((value or "").isascii() or specification == "%s"):
        return specification % (value or "")
    elif specification == "%c" and value:
        return value[0]
    elif specification == "%b":
        return decode_escapes(value or "", meter, "after zero", extra)
    elif conversion in "diuxXo" and number is not None and not dot:
        if conversion in "di" or (number >= 0 and not flags.strip("-0")):
            return specification % number
    elif conversion == "f" and value and is_digits(value.removeprefix("-").replace(".", "", 1)):
        # Implementations use `double` or `long double`, so they may round a value such as 2.675 differently. Accept the
        # result only if a tiny change of the value does not affect it.
        text = specification % float(value)
        if all(specification % (float(value) * factor) == text for factor in (1 - 1e-14, 1 + 1e-14)):
            return text
    raise unsupported(f"printf {quote(specification)} with the value {quote(value or '')}")


def _parse_number(value: str | None) -> int | None:
    if value is None:
        return 0
    if len(value) == 2 and value[0] in "'\"" and value.isascii():
        return ord(value[1])
    digits = value.removeprefix("-")
    if len(digits) > 1 and digits[0] == "0":
        return int(value, 8) if is_digits(digits) and max(digits) < "8" else None
    return parse_integer(value)


async def printf(process: Process, arguments: list[str]) -> int:
    await process.write(await format_printf(process, arguments, has_hex=True))
    return 0


async def seq(process: Process, arguments: list[str]) -> int:
    options, operands = parse_options(process, arguments, "ws:", stops_at_operand=True)
    numbers = [number for operand in operands if (number := parse_integer(operand)) is not None]
    if not 1 <= len(numbers) == len(operands) <= 3 or max(map(abs, numbers)) >= 1 << 53:
        raise reject(process, arguments)
    first = numbers[0] if len(numbers) > 1 else 1
    step = numbers[1] if len(numbers) == 3 else 1
    is_canonical = list(map(str, numbers)) == operands
    if not step or not is_canonical or ("w" in options and (min(numbers) < 0 or step != 1)):
        raise reject(process, arguments)
    width = len(str(max(first, numbers[-1]))) if "w" in options else 0
    separator = options.get("s", "\n")
    values = range(first, numbers[-1] + (1 if step > 0 else -1), step)
    count = max(1, _BLOCK_BYTES // (8 + len(separator)))
    for start in range(0, len(values), count):
        block = values[start : start + count]
        await process.meter.step(1 + len(block) // 32)
        ending = "\n" if start + count >= len(values) else separator
        await process.write(separator.join(str(value).zfill(width) for value in block) + ending)
    return 0


async def yes(process: Process, arguments: list[str]) -> int:
    if any(argument.startswith("-") for argument in arguments):
        raise reject(process, arguments)
    line = " ".join(arguments or ["y"]) + "\n"
    block = line * max(1, _BLOCK_BYTES // len(line))
    while True:
        await process.meter.step()
        await process.write(block)
