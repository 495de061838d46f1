"""The built-in command `read`."""

from math import inf

from kube32_sim.shell.errors import quote, unsupported
from kube32_sim.shell.language.fields import Piece, split_fields
from kube32_sim.shell.language.state import DEFAULT_SEPARATORS, Shell
from kube32_sim.shell.system.limits import BUFFER_BYTES, exceeded
from kube32_sim.shell.system.signals import KILLED, SIGNALS
from kube32_sim.shell.text import is_name
from kube32_sim.shell.utilities.options import parse_duration, parse_options


async def read(shell: Shell, arguments: list[str]) -> int:
    options, names = parse_options(shell.process, arguments, "rp:t:d:a:", program="read", stops_at_operand=True)
    if "t" in options or "d" in options or not names:
        shell.dialects.require("this use of read", "ash", "bash")
    if "a" in options:
        shell.dialects.require("read -a", "bash")
    timeout = parse_duration(options["t"], units={}) if "t" in options else inf
    if not all(map(is_name, [*names, options.get("a", "a")])) or not timeout:
        raise unsupported(f"read {quote(' '.join(arguments))}")
    if "p" in options and shell.process.get_stream(0).is_terminal:
        await shell.process.write(options["p"], 2)

    delimiter = options.get("d", "\n")[:1] or "\0"
    deadline = shell.meter.now + timeout
    line = ""
    while True:
        chunk = await _read_chunk(shell, delimiter, deadline)
        if chunk is None and line:
            raise unsupported("a timeout of read in the middle of a line")
        if chunk is None and not shell.dialects.is_bash:
            return 1
        line += chunk or ""
        if len(line) > BUFFER_BYTES:
            raise exceeded(f"{BUFFER_BYTES >> 10} KiB for a line that read takes")
        is_escaped = "r" not in options and (len(line) - len(line[:-1].rstrip("\\"))) % 2 == 0
        is_complete = line.endswith(delimiter) and not is_escaped
        if not chunk or is_complete:
            break
    line = (line[:-1] if is_complete else line).replace("\0", "")
    await shell.meter.step(line.count("\\") // 8)
    _assign(shell, [Piece(line, "expanded")] if "r" in options else _unescape(line), names, options.get("a"))
    return KILLED + SIGNALS["ALRM"] if chunk is None else int(not is_complete)


async def _read_chunk(shell: Shell, delimiter: str, deadline: float) -> str | None:
    """Return the next input, or None after the deadline."""
    process = shell.process
    stream = process.get_stream(0)
    while blocker := stream.find_blocker():
        if process.pending:
            await shell.run_traps()
            shell.dialects.require("continuing read after a trap", "bash")
        elif shell.meter.now >= deadline:
            return None
        else:
            await process.suspend(blocker, deadline)
    return await process.read(stream, delimiter=delimiter)


def _unescape(line: str) -> list[Piece]:
    pieces = []
    position = 0
    while (start := line.find("\\", position)) >= 0:
        escaped = line[start + 1 : start + 2]
        pieces.append(Piece(line[position:start], "expanded"))
        pieces += [Piece(escaped, "quoted")] if escaped.strip("\n") else []
        position = start + 2
    return [*pieces, Piece(line[position:], "expanded")]


def _assign(shell: Shell, pieces: list[Piece], names: list[str], array: str | None) -> None:
    line = "".join(piece.text for piece in pieces)
    if not names and not array:
        shell.set_variable("REPLY", line)
        return
    separators = shell.separators
    if any(kind == "quoted" and text in separators for text, kind in pieces):
        raise unsupported("an escaped separator in the input of read")
    values = ["".join(piece.text for piece in field) for field in split_fields(pieces, separators, shell.meter)]
    if array:
        shell.variables.assign_array(array, dict(enumerate(values)))
        return
    if len(values) > len(names):
        values[len(names) - 1] = _find_rest(line, values[: len(names) - 1], separators)
    for position, name in enumerate(names):
        shell.meter.charge(1)
        shell.set_variable(name, values[position] if position < len(values) else "")


def _find_rest(line: str, leading: list[str], separators: str) -> str:
    """Return what follows the leading fields of a line, with its separators."""
    whitespace = "".join(character for character in DEFAULT_SEPARATORS if character in separators)
    rest = line.strip(whitespace)
    for value in leading:
        rest = rest[len(value) :].lstrip(whitespace)
        if rest[:1] in separators:
            rest = rest[1:].lstrip(whitespace)
    return rest
