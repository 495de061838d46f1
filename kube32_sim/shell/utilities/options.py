"""Parse arguments, and decide what to do where BusyBox and GNU differ."""

from collections.abc import Mapping

from kube32_sim.shell.errors import NotSimulated, quote, unsupported
from kube32_sim.shell.system.image import Toolset
from kube32_sim.shell.system.processes import Process
from kube32_sim.shell.text import is_digits

_TIME_UNITS = {"s": 1, "m": 60, "h": 3600, "d": 86400}


class Options(dict[str, str]):
    """The last value of each option, by letter. A flag has the value "".

    Attributes:
        sequence: All options with their values, in the order in which they were given.
    """

    def __init__(self, sequence: list[tuple[str, str]]) -> None:
        super().__init__(sequence)
        self.sequence = sequence

    def has_any(self, letters: str) -> bool:
        return any(letter in self for letter in letters)


def parse_options(
    process: Process,
    arguments: list[str],
    letters: str = "",
    *,
    gnu_names: Mapping[str, str] = {},
    long_names: Mapping[str, str] = {},
    program: str = "",
    stops_at_operand: bool = False,
) -> tuple[Options, list[str]]:
    """Return the options and the operands.

    Args:
        letters: The supported options, each followed by a colon if it takes a value.
        gnu_names: The letter for each long option that GNU's version has.
        long_names: The key in the result for each long option that every version has, and a colon if it takes a value.
    """
    process.meter.charge(len(arguments) // 16)
    sequence = []
    operands = []
    words = arguments[::-1]
    while words:
        word = words.pop()
        if word == "--":
            break
        if word == "-" or not word.startswith("-"):
            operands.append(word)
            if stops_at_operand:
                break
            continue
        rest = word[1:]
        name, equals, value = word[2:].partition("=")
        if word.startswith("--") and (key := long_names.get(name)):
            needs_word = key.endswith(":") and not equals
            if words or not needs_word:
                sequence.append((key.removesuffix(":"), words.pop() if needs_word else value))
                continue
        if word.startswith("--") and name in gnu_names and (not equals or f"{gnu_names[name]}:" in letters):
            require(process, f"--{name}", "gnu")
            rest = gnu_names[name] + value
        while rest:
            process.meter.charge(1)
            letter, rest = rest[0], rest[1:]
            takes_value = f"{letter}:" in letters
            if letter == ":" or letter not in letters or (takes_value and not rest and not words):
                raise unsupported(f"the option {quote(word)} of {program or process.name}")
            sequence.append((letter, rest or words.pop()) if takes_value else (letter, ""))
            rest = "" if takes_value else rest
    return Options(sequence), operands + words[::-1]


def reject(process: Process, arguments: list[str]) -> NotSimulated:
    """Return the error for a use of a utility that is not supported."""
    return unsupported(quote(" ".join([process.name, *arguments[:20]])))


def choose[T](process: Process, what: str, *, busybox: T, gnu: T) -> T:
    """Return the value for the image's utilities. Raise NotSimulated if they are unknown and it matters."""
    if process.toolset is None and busybox != gnu:
        raise NotSimulated(f"{what} differs between BusyBox and GNU, and the image's {process.name} is unknown")
    return busybox if process.toolset == "busybox" else gnu


def require(process: Process, what: str, toolset: Toolset) -> None:
    if choose(process, what, busybox="busybox", gnu="gnu") != toolset:
        raise unsupported(f"{what} in this image's {process.name}")


async def report_error(process: Process, path: str, error: OSError, action: str = "") -> None:
    """Report a failure in the usual words, such as `rm: can't remove 'x': No such file or directory`."""
    negation = "can't" if process.toolset == "busybox" else "cannot"
    subject = f"{negation} {action} '{path}'" if action else path
    await process.report(f"{subject}: {error.strerror}")


def parse_count(process: Process, text: str) -> int:
    if not is_digits(text):
        raise unsupported(f"the number {quote(text)} for {process.name}")
    return int(text)


def parse_duration(text: str, units: Mapping[str, int] = _TIME_UNITS) -> float:
    """Return the seconds in a decimal number with an optional unit."""
    number = text[:-1] if text[-1:] in units else text
    if not is_digits(number.replace(".", "", 1)):
        raise unsupported(f"the duration {quote(text)}")
    return float(number) * units.get(text[-1], 1)


def check_locale(process: Process) -> None:
    """Raise NotSimulated if the environment asks for a locale that may sort or format differently from C."""
    for name in ("LC_ALL", "LC_COLLATE", "LC_TIME", "LANG"):
        if process.environment.get(name, "") not in ("", "C", "POSIX", "C.UTF-8", "C.utf8"):
            require(process, f"the effect of {name}", "busybox")
