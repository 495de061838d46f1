"""Check the string formats of CRD schemas as upstream does with kube-openapi's `strfmt` and govalidator."""

import re
import unicodedata
from collections.abc import Callable
from contextlib import suppress
from functools import cache, partial
from typing import Any

from kube32_sim.apimachinery import quantity
from kube32_sim.apimachinery.mock_defenses.unmocked import date
from kube32_sim.apimachinery.util.durations import parse_go_duration
from kube32_sim.apimachinery.validation.names import PLAIN_LABEL, count_utf8_bytes
from kube32_sim.apis.ip_validation import parse_cidr_sloppy, parse_ip_sloppy
from kube32_sim.apis.urls import parse_url

_ATOM = r"[A-Za-z0-9!#$%&'*+\-/=?^_`{|}~\u0080-\U0010ffff]++"
_QUOTED = r'"(?:[^"\\\x00-\x08\x0a-\x1f\x7f]|\\[\x21-\x7e \t\u0080-\U0010ffff])*"'
_LOCAL = rf"(?:{_ATOM}(?:\.{_ATOM})*|{_QUOTED})"
_DOMAIN = rf"(?:{_ATOM}(?:\.{_ATOM})*|\[[0-9A-Fa-f.:]+\])"
_MAIL_SPACE = r"[ \t]*"
_PHRASE = rf"(?>(?:(?>{_ATOM}(?:\.++{_ATOM})*\.*|{_QUOTED}){_MAIL_SPACE})*)"
_ADDRESS = rf"{_MAIL_SPACE}(?:{_LOCAL}{_MAIL_SPACE}@{_MAIL_SPACE}{_DOMAIN}|{_PHRASE}<{_LOCAL}@{_DOMAIN}>){_MAIL_SPACE}"


@cache
def _get_address_pattern() -> re.Pattern[str]:
    """Return the email address regex, which is slow to compile and therefore compiled on first use."""
    return re.compile(_ADDRESS)


def is_email_address(text: str) -> bool:
    return _get_address_pattern().fullmatch(text) is not None


def can_parse(parse: Callable[..., object], *args: Any) -> bool:
    """Return whether `parse` accepts the arguments without raising `ValueError`."""
    try:
        parse(*args)
    except ValueError:
        return False
    return True


_UUID = "[0-9a-fA-F]{8}-?[0-9a-fA-F]{4}-?%s[0-9a-fA-F]{3}-?%s[0-9a-fA-F]{3}-?[0-9a-fA-F]{12}"
_HEX_DIGIT = "[0-9a-fA-F]"
_BYTE = "(?:0|[1-9][0-9]?|1[0-9][0-9]?|2[0-4][0-9]|25[0-5])"
_SPACE = r"[\t\n\f\r ]*"
_CARD = (
    "(?:4[0-9]{12}(?:[0-9]{3})?|5[1-5][0-9]{14}|6(?:011|5[0-9][0-9])[0-9]{12}|3[47][0-9]{13}"
    "|3(?:0[0-5]|[68][0-9])[0-9]{11}|(?:2131|1800|35[0-9]{3})[0-9]{11})"
)
_HOSTNAME = re.compile(r"a(?:-?a{0,62})?|(?:a(?:[a-]{0,61}a)?\.)+a(?:-?a){1,62}")
"""Matches a hostname whose letters and digits `_classify_char` has replaced with `a`.

As in upstream, a single-label name allows a dash only in second position.
"""
_BASE64 = "(?:[A-Za-z0-9+/]{4})*(?:[A-Za-z0-9+/]{2}==|[A-Za-z0-9+/]{3}=|[A-Za-z0-9+/]{4})"
_TIME = re.compile("([0-9]{2}):([0-9]{2}):([0-9]{2})(?:.[0-9]+)?(?:z|[+-][0-9]{2}:[0-9]{2})", re.ASCII)
_DATE = re.compile("([0-9]{4})-([0-9]{2})-([0-9]{2})")
_DURATION = re.compile(r"[\t\n\f\r ]*(?:[0-9]++[\t\n\f\r ]*+[A-Za-zµ]++[\t\n\f\r ]*+)+")
_DURATION_PART = re.compile(r"([0-9]+)[\t\n\f\r ]*([A-Za-zµ]+)")
# The spellings of each unit, and its length in nanoseconds.
_UNITS = {
    "ns|nano.*": 1,
    "us|µs|micro.*": 10**3,
    "ms|milli.*": 10**6,
    "s|sec.*": 10**9,
    "m|min.*": 60 * 10**9,
    "h|hr|hour.*": 3600 * 10**9,
    "d|day.*": 86400 * 10**9,
    "w|wk|week.*": 604800 * 10**9,
}
_NOT_DIGITS = re.compile("[^0-9]+")
_SEPARATORS = re.compile(r"[\t\n\f\r -]+")
_MAC = re.compile("[0-9a-fA-F]{2}(?:([:-])[0-9a-fA-F]{2})(?:\\1[0-9a-fA-F]{2})*")
_DOTTED_MAC = re.compile("[0-9a-fA-F]{4}(?:\\.[0-9a-fA-F]{4})+")
_MAC_BYTES = (6, 8, 20)


def _build_matcher(pattern: str) -> Callable[[str], bool]:
    matches = re.compile(pattern).fullmatch
    return lambda text: matches(text) is not None


def _is_hostname(text: str) -> bool:
    """Return whether `text` is a valid hostname. Unicode letters and symbols are allowed."""
    if count_utf8_bytes(text) > 255 or any(count_utf8_bytes(part) > 63 for part in text.split(".")):
        return False
    return _HOSTNAME.fullmatch("".join(map(_classify_char, text))) is not None


def _classify_char(char: str) -> str:
    if char in "-.":
        return char
    return "a" if (char.isascii() and char.isalnum()) or unicodedata.category(char)[0] in "LS" else "!"


def _is_ipv4(text: str) -> bool:
    return "." in text and parse_ip_sloppy(text) is not None


def _is_ipv6(text: str) -> bool:
    return ":" in text and parse_ip_sloppy(text) is not None


def _is_cidr(text: str) -> bool:
    return parse_cidr_sloppy(text) is not None


def _is_mac(text: str) -> bool:
    if _DOTTED_MAC.fullmatch(text):
        return (text.count(".") + 1) * 2 in _MAC_BYTES
    match = _MAC.fullmatch(text)
    return match is not None and text.count(match[1]) + 1 in _MAC_BYTES


def _is_isbn10(text: str) -> bool:
    digits = _SEPARATORS.sub("", text)
    if not re.fullmatch("[0-9]{9}[0-9X]", digits):
        return False
    values = [10 if digit == "X" else int(digit) for digit in digits]
    return sum((index + 1) * value for index, value in enumerate(values)) % 11 == 0


def _is_isbn13(text: str) -> bool:
    digits = _SEPARATORS.sub("", text)
    if not re.fullmatch("[0-9]{13}", digits):
        return False
    total = sum((1, 3)[index % 2] * int(digit) for index, digit in enumerate(digits[:12]))
    return int(digits[12]) == (10 - total % 10) % 10


_is_card = _build_matcher(_CARD)


def _is_credit_card(text: str) -> bool:
    digits = _NOT_DIGITS.sub("", text)
    if not _is_card(digits):
        return False
    doubled = (int(digit) * (2 if index % 2 else 1) for index, digit in enumerate(reversed(digits)))
    return sum(value // 10 + value % 10 for value in doubled) % 10 == 0


def _is_valid_date(text: str) -> bool:
    match = _DATE.fullmatch(text)
    if match is None:
        return False
    year, month, day = map(int, match.groups())
    try:
        date(year or 4, month, day)  # Go accepts year 0, which is a leap year
    except ValueError:
        return False
    return True


def _is_date_time(text: str) -> bool:
    """Return whether `text` is a date and a time with a zone, separated by `T` or `t`."""
    parts = text.lower().split("t")
    if len(parts) < 2 or not _is_valid_date(parts[0]):
        return False
    match = _TIME.fullmatch(parts[1])
    return match is not None and int(match[1]) <= 23 and int(match[2]) <= 59 and int(match[3]) <= 59


def parse_duration_format(text: str) -> int:
    """Return the nanoseconds of a Go duration (`1h30m`) or one with unit words (`3 days`), or raise `ValueError`."""
    with suppress(ValueError):
        return parse_go_duration(text)
    parts = _DURATION_PART.findall(text) if _DURATION.fullmatch(text) else ()
    # Like upstream, ignore the parts whose unit is unknown.
    known = [
        int(amount) * nanos
        for amount, word in parts
        for unit, nanos in _UNITS.items()
        if re.fullmatch(unit, word.lower())
    ]
    if not known:
        raise ValueError(f"unable to parse {text} as duration")
    return sum(known)


def _limit_length(maximum: int, check: Callable[[str], bool]) -> Callable[[str], bool]:
    return lambda text: count_utf8_bytes(text) <= maximum and check(text)


_CHECKS: dict[str, Callable[[str], bool]] = {
    "bsonobjectid": _build_matcher("[0-9a-fA-F]{24}"),
    "uri": partial(can_parse, parse_url),
    "email": is_email_address,
    "hostname": _is_hostname,
    "ipv4": _is_ipv4,
    "ipv6": _is_ipv6,
    "cidr": _is_cidr,
    "mac": _is_mac,
    "uuid": _build_matcher(_UUID % (_HEX_DIGIT, _HEX_DIGIT)),
    "uuid3": _build_matcher(_UUID % ("3", _HEX_DIGIT)),
    "uuid4": _build_matcher(_UUID % ("4", "[89abAB]")),
    "uuid5": _build_matcher(_UUID % ("5", "[89abAB]")),
    "isbn": lambda text: _is_isbn10(text) or _is_isbn13(text),
    "isbn10": _is_isbn10,
    "isbn13": _is_isbn13,
    "creditcard": _is_credit_card,
    "ssn": _build_matcher("[0-9]{3}[- ]?[0-9]{2}[- ]?[0-9]{4}"),
    "hexcolor": _build_matcher("#?(?:[0-9a-fA-F]{3}|[0-9a-fA-F]{6})"),
    "rgbcolor": _build_matcher(rf"rgb\({_SPACE}{_BYTE}{_SPACE},{_SPACE}{_BYTE}{_SPACE},{_SPACE}{_BYTE}{_SPACE}\)"),
    "byte": _build_matcher(_BASE64),
    "password": lambda _: True,
    "date": _is_valid_date,
    "datetime": _is_date_time,
    "duration": partial(can_parse, parse_duration_format),
    "quantity": quantity.is_quantity,
    "k8sshortname": _limit_length(63, _build_matcher(PLAIN_LABEL)),
    "k8slongname": _limit_length(253, _build_matcher(rf"{PLAIN_LABEL}(?:\.{PLAIN_LABEL})*")),
}


def get_format_checker(name: str) -> Callable[[str], bool] | None:
    """Return the predicate for a string format, or None if the format is unknown."""
    return _CHECKS.get(name.replace("-", ""))
