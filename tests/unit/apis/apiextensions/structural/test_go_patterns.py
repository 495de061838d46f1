"""Tests for Go regular expression matching and syntax errors."""

import pytest

from kube32_sim.apis.apiextensions.structural.patterns import PatternError, compile_matcher, find_all

MATCHING = [
    ("^[a-z]+$", "abc"),
    ("b", "abc"),
    (r"^\pL+$", "éa"),
    (r"^\PL$", "1"),
    (r"^\p{Greek}\p{Lu}\p{^L}$", "αA1"),
    ("a(?i)b|c", "aB"),
    ("a(?i)b|c", "C"),
    ("^(?i:a)b$", "Ab"),
    ("^(a(?i)b)c$", "aBc"),
    ("^[[:alpha:]-]+$", "a-"),
    ("^[[:^digit:]_]$", "x"),
    ("^x{,5}$", "x{,5}"),
    ("^a{2}$", "aa"),
    (r"^\Qa.b\E+$", "a.bbb"),
    (r"\A\x{41}\x42\103\z", "ABC"),
    ("(?s)^.$", "\n"),
    ("(?m)^b$", "a\nb\nc"),
    ("^(?P<n>a)(?<m>b)$", "ab"),
    ("^*a", "a"),
    (r"^[]a]$", "]"),
    (r"^[^]a]$", "b"),
    (r"^[a\-z&&||]+$", "-|&"),
    (r"^\*\.$", "*."),
    ("^[\\d\\w]$", "_"),
    ("^[^\\D]$", "5"),
    ("", ""),
    ("", "a"),
    ("^(?P<n>a)(?P<n>b)$", "ab"),
    (r"^\Q\C{99999999999}\E$", r"\C{99999999999}"),
    (r"^[{99999999999}]+\\C$", r"9\C"),
    (r"^[\]\\C]+$", "C]\\"),
    ("^.$", "\U0001f600"),
    ("^\U0001f600{2}$", "\U0001f600" * 2),
    ("^\ufffd.$", "\ud800\udfff"),
    ("^\udfff$", "\ud800"),
    (r"^\pL{300}$", "é" * 300),
    ("(?:" * 2000 + "a" + ")" * 2000, "a"),
    ("(?i)(a)" * 2000, "a" * 2000),
    (r"^\B$", ""),
]
NOT_MATCHING = [
    ("^[a-z]+$", "abc\n"),
    (r"^\d+$", "١"),
    (r"^\w$", "é"),
    (r"^\s$", "\v"),
    ("^.$", "\n"),
    ("^(a(?i)b)c$", "aBC"),
    ("^b$", "a\nb"),
    (r"^[^\d\s]$", "1"),
    (r"\bé", " é "),
]
INVALID = {
    "a)": "unexpected ): `a)`",
    "(a": "missing closing ): `(a`",
    "[a": "missing closing ]: `[a`",
    "[a-": "missing closing ]: `[a-`",
    "a**": "invalid nested repetition operator: `**`",
    "x{2}{3}": "invalid nested repetition operator: `{2}{3}`",
    "*a": "missing argument to repetition operator: `*`",
    "*?a": "missing argument to repetition operator: `*?`",
    "(|+)": "missing argument to repetition operator: `+`",
    "a{1001}": "invalid repeat count: `{1001}`",
    "a{2,1}": "invalid repeat count: `{2,1}`",
    "a{1001}?": "invalid repeat count: `{1001}`",
    "{1001}": "invalid repeat count: `{1001}`",
    "a*{1001}": "invalid repeat count: `{1001}`",
    "a{99999999999}": "invalid repeat count: `{99999999999}`",
    "a{1,99999999999}": "invalid repeat count: `{1,99999999999}`",
    "((a{100}){10}){2}?": "invalid repeat count: `{2}?`",
    r"\k": r"invalid escape sequence: `\k`",
    r"\8": r"invalid escape sequence: `\8`",
    r"\C": r"invalid escape sequence: `\C`",
    r"[\C]": r"invalid escape sequence: `\C`",
    r"\é": r"invalid escape sequence: `\é`",
    r"\x{110000}": r"invalid escape sequence: `\x{110000`",
    "[\\": "trailing backslash at end of expression: ``",
    "\\": "trailing backslash at end of expression: ``",
    "(?=a)": "invalid or unsupported Perl syntax: `(?=`",
    "(?!a)": "invalid or unsupported Perl syntax: `(?!`",
    "(?>a)": "invalid or unsupported Perl syntax: `(?>`",
    "(?P=n)": "invalid or unsupported Perl syntax: `(?P`",
    "(?i-)a": "invalid or unsupported Perl syntax: `(?i-)`",
    "x(?<=a)b": "invalid named capture: `(?<=a)b`",
    "(?<!a>b)c": "invalid named capture: `(?<!a>`",
    "(?P<n": "invalid named capture: `(?P<n`",
    "(?P<a b>x)": "invalid named capture: `(?P<a b>`",
    "(?P<é>a)": "invalid named capture: `(?P<é>`",
    "[z-a]": "invalid character class range: `z-a`",
    r"\p{Foo}": r"invalid character class range: `\p{Foo}`",
    "[[:foo:]]": "invalid character class range: `[:foo:]`",
}


@pytest.mark.parametrize(("pattern", "text"), MATCHING)
def test_pattern_matches_like_go(pattern: str, text: str) -> None:
    assert compile_matcher(pattern)(text)


@pytest.mark.parametrize(("pattern", "text"), NOT_MATCHING)
def test_pattern_rejects_same_strings_as_go(pattern: str, text: str) -> None:
    assert not compile_matcher(pattern)(text)


@pytest.mark.parametrize(("pattern", "message"), INVALID.items())
def test_invalid_pattern_raises_go_error_message(pattern: str, message: str) -> None:
    with pytest.raises(PatternError) as raised:
        compile_matcher(pattern)
    assert str(raised.value) == f"error parsing regexp: {message}"


def test_matching_avoids_catastrophic_backtracking() -> None:
    assert not compile_matcher("^(a+)+$")("a" * 1_000_000 + "b")
    assert not compile_matcher("(a|b)*a(a|b){20}$")("ab" * 100_000 + "c")


@pytest.mark.parametrize("pattern", ["a{1000}" * 4000, r"\pL" * 100_000], ids=lambda text: text[:9])
def test_oversized_pattern_is_rejected(pattern: str) -> None:
    with pytest.raises(PatternError) as raised:
        compile_matcher(pattern)
    assert str(raised.value) == f"error parsing regexp: expression too large: `{pattern}`"


def test_group_nesting_depth_is_limited() -> None:
    assert compile_matcher("(" * 999 + "a" + ")" * 999)("a")
    with pytest.raises(PatternError, match="expression nests too deeply"):
        compile_matcher("(" * 1000 + "a" + ")" * 1000)


def test_invalid_pattern_writes_nothing_to_stderr(capfd: pytest.CaptureFixture[str]) -> None:
    with pytest.raises(PatternError):
        compile_matcher("(a|(b[")
    assert capfd.readouterr().err == ""


def test_find_all_skips_adjacent_empty_matches() -> None:
    assert list(find_all("a*", "baaac")) == ["", "aaa", ""]
    assert list(find_all("", "éé")) == ["", "", ""]
    assert list(find_all("(?U)a+", "aab")) == ["a", "a"]
    assert list(find_all("(a)(b)", "ab abab")) == ["ab", "ab", "ab"]
