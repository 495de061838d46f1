"""The utility date, in UTC and the C locale."""

# A test may have mocked the classes of `datetime`, and the shell cannot import `apimachinery.mock_defenses.unmocked`.
from _datetime import datetime, timedelta  # type: ignore[import-not-found]
from collections.abc import Mapping
from functools import lru_cache

from kube32_sim.shell.errors import quote, unsupported
from kube32_sim.shell.system.processes import Process
from kube32_sim.shell.text import is_digits
from kube32_sim.shell.utilities.options import check_locale, parse_options, reject, require

_LAST_SECOND = 253_402_300_799  # the end of the year 9999
_DAYS = ("Monday", "Tuesday", "Wednesday", "Thursday", "Friday", "Saturday", "Sunday")
_MONTHS = "January February March April May June July August September October November December".split()  # noqa: SIM905
# Only these fields are left to `strftime`, because it formats them the same way on every host and in every locale.
_NUMERIC_FIELDS = "YmdHIMSyj"
_NUMERIC_FORMAT = " ".join(f"%{letter}" for letter in _NUMERIC_FIELDS)
_ALIASES = {"F": "%Y-%m-%d", "T": "%H:%M:%S", "R": "%H:%M", "D": "%m/%d/%y", "h": "%b"}
_CONSTANTS = {"%": "%", "n": "\n", "t": "\t", "Z": "UTC", "z": "+0000"}
_NAMED_FORMATS = {
    "-R": "+%a, %d %b %Y %T %z",
    "-I": "+%F",
    "-Idate": "+%F",
    "-Iseconds": "+%FT%T+00:00",
}


def check_time_zone(process: Process) -> None:
    check_locale(process)
    if process.environment.get("TZ", "UTC") not in ("UTC", "Etc/UTC", "UTC0"):
        raise unsupported("a time zone other than UTC")


# Cache the result, because the replicas of a workload tend to print the same second one after another.
@lru_cache(maxsize=16)
def _format_fields(second: int) -> Mapping[str, str]:
    moment = datetime(1970, 1, 1) + timedelta(seconds=second)  # On Windows, `fromtimestamp` fails after 3000.
    day, month = _DAYS[moment.weekday()], _MONTHS[moment.month - 1]
    return {
        **_CONSTANTS,
        **dict(zip(_NUMERIC_FIELDS, moment.strftime(_NUMERIC_FORMAT).split(), strict=True)),
        "a": day[:3],
        "A": day,
        "b": month[:3],
        "B": month,
        "e": f"{moment.day:2}",
        "p": "AM" if moment.hour < 12 else "PM",
        "s": str(second),
        "u": str(moment.isoweekday()),
    }


def format_time(process: Process, template: str, time: float) -> str:
    if not 0 <= time <= _LAST_SECOND:
        raise unsupported("a date before 1970 or after 9999")
    second, microsecond = divmod(round(time * 1e6), 1_000_000)
    fields = _format_fields(second)
    output = []
    position = 0
    while (start := template.find("%", position)) >= 0:
        process.meter.charge(1)
        letter = template[start + 1 : start + 2]
        output.append(template[position:start])
        position = start + 2
        if letter in fields:
            output.append(fields[letter])
        elif letter in _ALIASES:
            output.append(format_time(process, _ALIASES[letter], time))
        elif template.startswith(("%N", "%3N"), start):
            require(process, "%N", "gnu")
            output.append(f"{microsecond:06}000"[: 3 if letter == "3" else 9])
            position += letter == "3"
        else:
            raise unsupported(f"the date format {quote('%' + letter)}")
    return "".join(output) + template[position:]


async def date(process: Process, arguments: list[str]) -> int:
    words = [_NAMED_FORMATS.get(argument, argument) for argument in arguments]
    options, operands = parse_options(process, words, "ud:", gnu_names={"utc": "u", "date": "d"})
    template = operands[0] if operands else "+%a %b %e %T %Z %Y"
    given = options.get("d", "@0")
    if len(operands) > 1 or not template.startswith("+") or given[:1] != "@" or not is_digits(given[1:]):
        raise reject(process, arguments)
    if "u" not in options:
        check_time_zone(process)
    time = int(given[1:]) if "d" in options else process.kernel.read_clock()
    await process.write(format_time(process, template[1:], time) + "\n")
    return 0
