"""CEL string functions: cel-go's extended strings, `kubernetes.regex` and `jsonpatch.escapeKey`.

The CEL library's declarations cannot be reused, because a function may be declared only once and Kubernetes also
defines `indexOf` and `lastIndexOf` for lists.
"""

from __future__ import annotations

from kube32_sim.apis.apiextensions.structural.patterns import PatternError, find_all
from kube32_sim.apis.cel.functions.declarations import Overload, function, method

_STR, _INT, _STRINGS = "string", "int", "list<string>"


def _find_all(text: str, pattern: str, maximum: int = -1) -> list[str]:
    try:
        return find_all(pattern, text, maximum)
    except PatternError as error:
        raise ValueError(f"Illegal regex: {error}") from None


def _find(text: str, pattern: str) -> str:
    return next(iter(_find_all(text, pattern, 1)), "")


def _escape_key(key: str) -> str:
    return key.replace("~", "~0").replace("/", "~1")


OVERLOADS: list[Overload] = [
    method("charAt", "string_char_at_int", (_STR, _INT), _STR, None),
    method("format", "string_format", (_STR, "list<dyn>"), _STR, None),
    method("indexOf", "string_index_of_string", (_STR, _STR), _INT, None),
    method("indexOf", "string_index_of_string_int", (_STR, _STR, _INT), _INT, None),
    method("join", "list_join", (_STRINGS,), _STR, None),
    method("join", "list_join_string", (_STRINGS, _STR), _STR, None),
    method("lastIndexOf", "string_last_index_of_string", (_STR, _STR), _INT, None),
    method("lastIndexOf", "string_last_index_of_string_int", (_STR, _STR, _INT), _INT, None),
    method("lowerAscii", "string_lower_ascii", (_STR,), _STR, None),
    method("replace", "string_replace_string_string", (_STR, _STR, _STR), _STR, None),
    method("replace", "string_replace_string_string_int", (_STR, _STR, _STR, _INT), _STR, None),
    method("split", "string_split_string", (_STR, _STR), _STRINGS, None),
    method("split", "string_split_string_int", (_STR, _STR, _INT), _STRINGS, None),
    method("substring", "string_substring_int", (_STR, _INT), _STR, None),
    method("substring", "string_substring_int_int", (_STR, _INT, _INT), _STR, None),
    method("trim", "string_trim", (_STR,), _STR, None),
    method("upperAscii", "string_upper_ascii", (_STR,), _STR, None),
    function("strings.quote", "strings_quote", (_STR,), _STR, None),
    method("find", "string_find_string", ("string", "string"), "string", _find),
    method("findAll", "string_find_all_string", ("string", "string"), "list<string>", _find_all),
    method("findAll", "string_find_all_string_int", ("string", "string", "int"), "list<string>", _find_all),
    function("jsonpatch.escapeKey", "string_jsonpatch_escapeKey_string", ("string",), "string", _escape_key),
]
