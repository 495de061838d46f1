"""CEL string functions: the standard ones, cel-go's extended strings, `kubernetes.regex` and `jsonpatch.escapeKey`.

The CEL library's declarations cannot be reused, because a function may be declared only once and Kubernetes also
defines `indexOf` and `lastIndexOf` for lists.
"""

from itertools import islice
from typing import Any

from kube32_sim.apis.apiextensions.structural.patterns import PatternError, compile_matcher, find_all
from kube32_sim.apis.cel.budget import charge_work
from kube32_sim.apis.cel.functions.declarations import Overload, declare_builtin, declare_function, declare_method
from kube32_sim.apis.cel.functions.string_format import format_string
from kube32_sim.apis.cel.values import (
    NO_OVERLOAD_MSG,
)

_STR = "string"
_INT = "int"
_STRINGS = "list<string>"
_WHITESPACE = " \t\n\v\f\r\x85\xa0\u1680\u2028\u2029\u202f\u205f\u3000" + "".join(map(chr, range(0x2000, 0x200B)))
_ESCAPES = dict(zip('\\"\a\b\f\n\r\t\v', '\\"abfnrtv', strict=True))  # The backslash must be replaced first.


def _check_index(text: str, index: int) -> int:
    if not 0 <= index <= len(text):
        raise ValueError(f"index out of range: {index}")
    return index


def _get_char_at(text: str, index: int) -> str:
    return text[_check_index(text, index) : index + 1]


def _find_index(text: str, part: str, start: int = 0) -> int:
    return text.find(part, _check_index(text, min(start, len(text))))


def _find_last_index(text: str, part: str, start: int | None = None) -> int:
    if start is not None:
        if part and start >= len(text):
            return -1
        text = text[: _check_index(text, min(start, len(text))) + len(part)]
    index = text[::-1].find(part[::-1]) if len(part) <= len(text) else -1  # `rfind` can take quadratic time.
    return index if index < 0 else len(text) - len(part) - index


def _get_substring(text: str, start: int, end: int | None = None) -> str:
    if end is not None and start > end:
        raise ValueError(f"invalid substring range. start: {start}, end: {end}")
    return text[_check_index(text, start) : None if end is None else _check_index(text, end)]


def _join(values: list[Any], separator: str = "") -> str:
    for value in values:
        if not isinstance(value, str):
            raise ValueError(f"{NO_OVERLOAD_MSG}: join")
    return separator.join(values)


def _replace(text: str, old: str, new: str, maximum: int = -1) -> str:
    count = text.count(old) if maximum < 0 else min(maximum, text.count(old))
    charge_work(characters=len(text) + count * (len(new) - len(old)))
    return text.replace(old, new, count)


def _split(text: str, separator: str, maximum: int = -1) -> list[str]:
    count = text.count(separator) + 1 if separator else len(text)
    count = count if maximum < 0 else min(maximum, count)
    if count == 0:
        return []
    charge_work(count)
    return text.split(separator, count - 1) if separator else [*text[: count - 1], text[count - 1 :]]


def _quote(text: str) -> str:
    for character, letter in _ESCAPES.items():
        text = text.replace(character, f"\\{letter}")
    return f'"{text}"'


def _matches(text: str, pattern: str) -> bool:
    return compile_matcher(pattern)(text)


def _find_all(text: str, pattern: str, maximum: int = -1) -> list[str]:
    try:
        matches = list(islice(find_all(pattern, text), None if maximum < 0 else min(maximum, len(text) + 1)))
    except PatternError as error:
        raise ValueError(f"Illegal regex: {error}") from None
    charge_work(len(matches))
    return matches


def _find(text: str, pattern: str) -> str:
    return next(iter(_find_all(text, pattern, 1)), "")


def _escape_key(key: str) -> str:
    return key.replace("~", "~0").replace("/", "~1")


OVERLOADS: list[Overload] = [
    declare_method("charAt", "string_char_at_int", (_STR, _INT), _STR, _get_char_at),
    declare_method("format", "string_format", (_STR, "list<dyn>"), _STR, format_string),
    declare_method("indexOf", "string_index_of_string", (_STR, _STR), _INT, _find_index),
    declare_method("indexOf", "string_index_of_string_int", (_STR, _STR, _INT), _INT, _find_index),
    declare_method("join", "list_join", (_STRINGS,), _STR, _join),
    declare_method("join", "list_join_string", (_STRINGS, _STR), _STR, _join),
    declare_method("lastIndexOf", "string_last_index_of_string", (_STR, _STR), _INT, _find_last_index),
    declare_method("lastIndexOf", "string_last_index_of_string_int", (_STR, _STR, _INT), _INT, _find_last_index),
    declare_method("lowerAscii", "string_lower_ascii", (_STR,), _STR, lambda text: text.encode().lower().decode()),
    declare_method("replace", "string_replace_string_string", (_STR, _STR, _STR), _STR, _replace),
    declare_method("replace", "string_replace_string_string_int", (_STR, _STR, _STR, _INT), _STR, _replace),
    declare_method("split", "string_split_string", (_STR, _STR), _STRINGS, _split),
    declare_method("split", "string_split_string_int", (_STR, _STR, _INT), _STRINGS, _split),
    declare_method("substring", "string_substring_int", (_STR, _INT), _STR, _get_substring),
    declare_method("substring", "string_substring_int_int", (_STR, _INT, _INT), _STR, _get_substring),
    declare_method("trim", "string_trim", (_STR,), _STR, lambda text: text.strip(_WHITESPACE)),
    declare_method("upperAscii", "string_upper_ascii", (_STR,), _STR, lambda text: text.encode().upper().decode()),
    declare_function("strings.quote", "strings_quote", (_STR,), _STR, _quote),
    declare_method("find", "string_find_string", ("string", "string"), "string", _find),
    declare_method("findAll", "string_find_all_string", ("string", "string"), "list<string>", _find_all),
    declare_method("findAll", "string_find_all_string_int", ("string", "string", "int"), "list<string>", _find_all),
    declare_function("jsonpatch.escapeKey", "string_jsonpatch_escapeKey_string", ("string",), "string", _escape_key),
]

BUILTINS = [
    declare_builtin("contains", (_STR, _STR), str.__contains__),
    declare_builtin("startsWith", (_STR, _STR), str.startswith),
    declare_builtin("endsWith", (_STR, _STR), str.endswith),
    declare_builtin("matches", (_STR, _STR), _matches),
]
