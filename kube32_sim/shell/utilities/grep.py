"""The utility grep."""

from dataclasses import dataclass

from kube32_sim.shell import regex
from kube32_sim.shell.errors import unsupported
from kube32_sim.shell.system.processes import Process
from kube32_sim.shell.utilities.buffers import Reader, Writer, read_inputs
from kube32_sim.shell.utilities.filters import check_text
from kube32_sim.shell.utilities.options import Options, parse_count, parse_options, reject, require

_GNU_NAMES = {"quiet": "q", "count": "c", "invert-match": "v", "ignore-case": "i", "extended-regexp": "E"}
_CONFLICTS = ("EF", "Hh", "cl", "co", "ov", "ow", "ox", "wx", "lv")


def _compile(process: Process, options: Options, patterns: list[str]) -> list[regex.Regex]:
    template = "^(?:{})$" if "x" in options else r"(?:^|\W)(?:{})(?:\W|$)" if "w" in options else "{}"
    if "w" in options and not all(pattern.replace("_", "a").replace("-", "a").isalnum() for pattern in patterns):
        raise unsupported("grep -w with anything but a word")
    if "o" in options and any(pattern.startswith("^") or "\\b" in pattern for pattern in patterns):
        require(process, "grep -o with an anchor", "gnu")
    return [
        regex.Regex(
            regex.escape(pattern) if "F" in options else pattern,
            process.meter,
            is_extended=options.has_any("EF"),
            ignores_case="i" in options,
            template=template,
        )
        for pattern in patterns
    ]


def _is_supported(options: Options, patterns: list[str]) -> bool:
    """Return whether this combination of options and patterns is simulated."""
    if not patterns or any("\n" in pattern for pattern in patterns):
        return False
    if any(options.keys() >= set(letters) for letters in _CONFLICTS):
        return False
    if "o" in options and len(patterns) > 1:
        return False
    return all(patterns) or not options.has_any("Fovx")


@dataclass(slots=True)
class _Search:
    """One run of grep over its inputs. `limit` is the most lines to select from each input."""

    process: Process
    options: Options
    expressions: list[regex.Regex]
    limit: int | None
    shows_names: bool
    output: Writer
    has_match: bool = False

    @property
    def is_finished(self) -> bool:
        """Whether `-q` has found a match, after which neither input nor errors matter."""
        return self.has_match and "q" in self.options

    async def scan(self, reader: Reader) -> None:
        name = "(standard input)" if reader.name == "-" else reader.name
        prefix = f"{name}:" if self.shows_names else ""
        number = count = 0
        while count != self.limit and not self.is_finished and (line := await reader.read_line()):
            number += 1
            line = check_text(self.process, line)
            if any(expression.search(line) for expression in self.expressions) == ("v" in self.options):
                continue
            self.has_match = True
            count += 1
            if self.options.has_any("qc"):
                continue
            if "l" in self.options:
                await self.output.write(name + "\n")
                return
            await self.output.write(self._format_line(prefix, number, line))
        if "c" in self.options and "q" not in self.options:
            await self.output.write(f"{prefix}{count}\n")

    def _format_line(self, prefix: str, number: int, line: str) -> str:
        start = f"{prefix}{number}:" if "n" in self.options else prefix
        if "o" not in self.options:
            return f"{start}{line}\n"
        parts = [line[slice(*spans[0])] for spans in self.expressions[0].find_all(line)]
        return "".join(f"{start}{part}\n" for part in parts if part)


async def grep(process: Process, arguments: list[str]) -> int:
    options, paths = parse_options(process, arguments, "EFHchilnoqsvwxe:m:", gnu_names=_GNU_NAMES)
    patterns = [value for letter, value in options.sequence if letter == "e"] or paths[:1]
    paths = paths if "e" in options else paths[1:]
    limit = parse_count(process, options["m"]) if "m" in options else None
    if limit == 0 or not _is_supported(options, patterns):
        raise reject(process, arguments)
    shows_names = "H" in options or (len(paths) > 1 and "h" not in options)
    search = _Search(process, options, _compile(process, options, patterns), limit, shows_names, Writer(process))
    has_failed = await read_inputs(process, paths, search.scan, is_quiet="s" in options)
    await search.output.flush()
    return 2 if has_failed and not search.is_finished else int(not search.has_match)
