"""The utility grep."""

from __future__ import annotations

from kube32_sim.shell import regex
from kube32_sim.shell.errors import unsupported
from kube32_sim.shell.system.processes import Process
from kube32_sim.shell.utilities.buffers import Reader, Writer, read_inputs
from kube32_sim.shell.utilities.filters import check_text
from kube32_sim.shell.utilities.options import Options, parse_count, parse_options, reject, require

_GNU_NAMES = {"quiet": "q", "count": "c", "invert-match": "v", "ignore-case": "i", "extended-regexp": "E"}


def _compile(process: Process, options: Options, patterns: list[str]) -> list[regex.Regex]:
    template = "^(?:{})$" if "x" in options else r"(?:^|\W)(?:{})(?:\W|$)" if "w" in options else "{}"
    if "w" in options and not all(pattern.replace("_", "a").replace("-", "a").isalnum() for pattern in patterns):
        raise unsupported("grep -w with anything but a word")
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


async def grep(process: Process, arguments: list[str]) -> int:
    options, paths = parse_options(process, arguments, "EFHchilnoqsvwxe:m:", gnu_names=_GNU_NAMES)
    patterns = [value for letter, value in options.sequence if letter == "e"] or paths[:1]
    paths = paths if "e" in options else paths[1:]
    conflicts = ("EF", "Hh", "cl", "co", "ov", "ow", "ox", "wx", "lv")
    if not patterns or any(options.keys() >= set(letters) for letters in conflicts):
        raise reject(process, arguments)
    limit = parse_count(process, options["m"]) if "m" in options else None
    if limit == 0 or any("\n" in pattern for pattern in patterns) or ("o" in options and len(patterns) > 1):
        raise reject(process, arguments)
    if not all(patterns) and options.has_any("Fovx"):
        raise reject(process, arguments)
    expressions = _compile(process, options, patterns)
    shows_names = "H" in options or (len(paths) > 1 and "h" not in options)
    output = Writer(process)
    has_match = False

    async def search(reader: Reader) -> None:
        nonlocal has_match
        name = "(standard input)" if reader.name == "-" else reader.name
        prefix = f"{name}:" if shows_names else ""
        number = count = 0
        while count != limit and not (has_match and "q" in options) and (line := await reader.read_line()):
            number += 1
            line = check_text(process, line)
            if any(expression.search(line) for expression in expressions) == ("v" in options):
                continue
            has_match = True
            count += 1
            if "l" in options and "q" not in options:
                await output.write(name + "\n")
                return
            if not options.has_any("qc"):
                start = f"{prefix}{number}:" if "n" in options else prefix
                parts = (
                    [line[slice(*spans[0])] for spans in expressions[0].find_all(line)] if "o" in options else [line]
                )
                await output.write("".join(f"{start}{part}\n" for part in parts if part or "o" not in options))
        if "c" in options and "q" not in options:
            await output.write(f"{prefix}{count}\n")

    if "o" in options and any(pattern.startswith("^") or "\\b" in pattern for pattern in patterns):
        require(process, "grep -o with an anchor", "gnu")
    has_failed = await read_inputs(process, paths, search, is_quiet="s" in options)
    await output.flush()
    return 0 if has_match and "q" in options else 2 if has_failed else int(not has_match)
