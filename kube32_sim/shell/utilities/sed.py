"""A subset of sed: the commands `s`, `d`, `p` and `q`, with addresses and ranges."""

import string
from dataclasses import dataclass
from typing import Literal

from kube32_sim.shell.errors import NotSimulated, quote, unsupported
from kube32_sim.shell.regex import Regex
from kube32_sim.shell.system.limits import check_size
from kube32_sim.shell.system.processes import Process
from kube32_sim.shell.text import is_digits, skip
from kube32_sim.shell.utilities.buffers import Reader, Writer, read_inputs
from kube32_sim.shell.utilities.filters import check_text
from kube32_sim.shell.utilities.options import choose, parse_options, reject, require

_Address = int | Regex | Literal["$"]


@dataclass(slots=True)
class _Command:
    """A command. In `replacement`, numbers refer to groups."""

    addresses: list[_Address]
    is_negated: bool
    letter: str
    pattern: Regex | None = None
    replacement: tuple[str | int, ...] = ()
    flags: str = ""
    is_anchored: bool = False
    has_started: bool = False
    is_in_range: bool = False

    def selects(self, line: str, number: int, *, is_last: bool) -> bool:
        def matches(address: _Address) -> bool:
            if isinstance(address, Regex):
                return address.search(line) is not None
            return is_last if address == "$" else number == address

        if len(self.addresses) < 2:
            return all(map(matches, self.addresses)) != self.is_negated
        first, last = self.addresses
        if self.is_in_range:
            if isinstance(last, int) and number > last:
                raise unsupported("a range whose last line sed has skipped")
            self.is_in_range = not matches(last)
        elif matches(first):
            self.is_in_range = not isinstance(last, int) or number < last
        else:
            if isinstance(first, int) and number > first and not self.has_started:
                raise unsupported("a range whose first line sed has skipped")
            return self.is_negated
        self.has_started = True
        return not self.is_negated

    def substitute(self, line: str) -> str | None:
        """Return the line after the substitution, or None if nothing matched."""
        assert self.pattern is not None
        parts = []
        position = size = 0
        for spans in self.pattern.find_all(line):
            if spans[0][0] == spans[0][1] and "g" in self.flags and not self.is_anchored:
                raise unsupported("a global substitution that matches empty text")
            pieces = [piece if isinstance(piece, str) else line[slice(*spans[piece])] for piece in self.replacement]
            size += sum(map(len, pieces)) + len(pieces)
            check_size(size)
            parts += [line[position : spans[0][0]], *pieces]
            position = spans[0][1]
            if "g" not in self.flags or self.is_anchored:
                break
        return "".join(parts) + line[position:] if parts else None


class _Parser:
    def __init__(self, process: Process, script: str, *, is_extended: bool) -> None:
        self._process = process
        self._script = script
        self._is_extended = is_extended
        self._position = 0

    def parse(self) -> list[_Command]:
        commands = []
        while self._take(" \t\n;") or self._position < len(self._script):
            if self._position < len(self._script):
                self._process.meter.charge(8)
                commands.append(self._parse_command())
        return commands

    def _reject(self) -> NotSimulated:
        return unsupported(f"the sed script {quote(self._script)}")

    def _take(self, characters: str, limit: int | None = None) -> str:
        start = self._position
        self._position = skip(self._script, start, characters, limit)
        return self._script[start : self._position]

    def _parse_command(self) -> _Command:
        addresses = self._parse_address()
        if addresses and self._take(",", 1):
            addresses += self._parse_address() or [0]
        self._take(" ")
        command = _Command(addresses, is_negated=bool(self._take("!", 1)), letter=self._take("sdpq", 1))
        if not command.letter or 0 in addresses or (command.letter == "q" and len(addresses) > 1):
            raise self._reject()
        if command.letter == "s":
            delimiter = self._take("/|#,:@!%~_=+", 1)
            pattern = self._read_delimited(delimiter)
            replacement = self._read_delimited(delimiter)
            command.flags = self._take("gpI")
            command.pattern = self._compile(pattern, ignores_case="I" in command.flags)
            command.is_anchored = pattern.startswith("^") and "|" not in pattern
            command.replacement = self._parse_replacement(replacement, command.pattern.groups)
        self._take(" \t")
        has_repeated_flag = len(set(command.flags)) < len(command.flags)
        if has_repeated_flag or self._script[self._position : self._position + 1] not in ";\n":
            raise self._reject()
        return command

    def _parse_address(self) -> list[_Address]:
        if self._take("/", 1):
            return [self._compile(self._read_delimited("/"))]
        if self._take("$", 1):
            return ["$"]
        digits = self._take(string.digits, 9)
        return [int(digits)] if is_digits(digits) else []

    def _compile(self, pattern: str, *, ignores_case: bool = False) -> Regex:
        if not pattern:
            raise self._reject()
        return Regex(pattern, self._process.meter, is_extended=self._is_extended, ignores_case=ignores_case)

    def _read_delimited(self, delimiter: str) -> str:
        """Read up to a delimiter, and replace the escapes that stand for a delimiter, newline or tab."""
        characters: list[str] = []
        while delimiter and (character := self._script[self._position : self._position + 1]) not in "\n":
            self._position += 1
            if character == delimiter:
                return "".join(characters)
            if character == "\\":
                escaped = self._script[self._position : self._position + 1]
                self._position += 1
                if escaped == delimiter and delimiter in "|+":
                    break
                character = {delimiter: delimiter, "n": "\n", "t": "\t"}.get(escaped, "\\" + escaped)
            characters.append(character)
        raise self._reject()

    def _parse_replacement(self, text: str, groups: int) -> tuple[str | int, ...]:
        pieces: list[str | int] = []
        literal: list[str] = []
        characters = iter(text)
        for character in characters:
            escaped = next(characters) if character == "\\" else ""
            if character == "&" or (is_digits(escaped) and int(escaped) <= groups):
                pieces += ["".join(literal), int(escaped or 0)]
                literal.clear()
            elif escaped.isalnum():
                raise self._reject()
            else:
                literal.append(escaped or character)
        if len(pieces) >= 64:
            raise self._reject()
        return (*pieces, "".join(literal))


async def sed(process: Process, arguments: list[str]) -> int:
    options, paths = parse_options(process, arguments, "nErie:", gnu_names={"in-place": "i", "quiet": "n"})
    scripts = [value for letter, value in options.sequence if letter == "e"] or paths[:1]
    paths = paths if "e" in options else paths[1:]
    has_suffix = any(word.startswith("-") and "i" in word[:-1] and word[1] != "-" for word in arguments)
    if not scripts or len(paths) > 1 or ("i" in options and (has_suffix or not paths or "-" in paths)):
        raise reject(process, arguments)
    script = "\n".join(scripts)
    process.meter.charge(len(script) // 16)
    commands = _Parser(process, script, is_extended=options.has_any("Er")).parse()
    output = Writer(process)

    async def edit(reader: Reader) -> None:
        if "i" in options:
            await _replace_file(process, reader.name)
        await _run(reader, commands, output, is_quiet="n" in options)
        await output.flush()

    if await read_inputs(process, paths, edit):
        return choose(process, "the exit code for a missing file", busybox=1, gnu=2)
    return 0


async def _replace_file(process: Process, path: str) -> None:
    """Put a new file in the place of one that is open for reading, and make it standard output."""
    original = await process.files.stat(path, follow=False)
    try:
        if original.kind != "file" or original.mode is None or original.uid != process.kernel.container.user.uid:
            raise PermissionError
        await process.files.remove(path)
        stream = await process.open(path, "write")
    except OSError:
        raise unsupported(f"sed -i for {quote(path)}, which it may not replace,") from None
    process.set_stream(1, stream)
    stream.release()
    await process.files.change_mode(path, original.mode)


async def _run(reader: Reader, commands: list[_Command], output: Writer, *, is_quiet: bool) -> None:
    process = reader.process
    needs_lookahead = any("$" in command.addresses for command in commands)
    following = await reader.read_line() if needs_lookahead else ""
    # If the last line has no newline, sed prints it without one, but adds the newline if it prints anything after it.
    separator = ""
    number = 0
    while raw := following if needs_lookahead else await reader.read_line():
        following = await reader.read_line() if needs_lookahead else ""
        number += 1
        line = check_text(process, raw)
        printed = []
        last_letter = ""
        for command in commands:
            await process.meter.step()
            if not command.selects(line, number, is_last=not following):
                continue
            last_letter = command.letter
            if last_letter in "dq":
                break
            if last_letter == "s" and (changed := command.substitute(line)) is not None:
                line = changed
                printed += [line] if "p" in command.flags else []
            printed += [line] if last_letter == "p" else []
            check_size(len(printed) * len(line))
        if not raw.endswith("\n") and (printed or last_letter == "q"):
            require(process, "printing a line without a newline", "gnu")
        for text in printed + ([] if is_quiet or last_letter == "d" else [line]):
            await output.write(separator + text + raw[len(raw.removesuffix("\n")) :])
            separator = "" if raw.endswith("\n") else "\n"
        if last_letter == "q":
            await output.write(separator)
            return
