"""Test that the `uri` format and CEL's `isURL` give the verdicts that kube-apiserver 1.34 gave."""

import pytest

from kube32_sim.apis.cel.environment import Environment
from kube32_sim.apis.cel.types import STRING
from kube32_sim.apis.string_formats import get_format_checker

VALID = [
    *("*", "/", "a:b", "//a b", "//a:b/c"),
    *("//h/p", "///x", "/a#f", "/a?%zz", "/a?x#%zz"),
    *("http://h/#f", "http://h?q#f", "http://[::1]", "http://[::1]:80/", "http://[fe80::1%25en0]/"),
    *("http://a:", "http://a%25", "http://a%c3%a9", "http://u:p@h", "http://a<b"),
    *('http://a"b', "http://é", "http://", "http:/x", "a:%zz"),
]
INVALID = [
    *("", "a", ":a", "1a:b", "/a#%zz"),
    *("http://h#f", "http://[::1]:x", "http://[::1", "http://[]", "http://[zz]"),
    *("http://[1.2.3.4]", "http://a:b", "http://a%41", "http://a%zz", "http://u%zz@h"),
    *("http://u u@h", "http://a b", "http://a|b", "http://a[b", "/\x01"),
]


@pytest.mark.parametrize("text", VALID + INVALID)
def test_format_and_cel_accept_the_same_urls_as_upstream(text: str) -> None:
    is_uri = get_format_checker("uri")
    assert is_uri is not None
    assert is_uri(text) == (text in VALID)
    assert Environment({"text": STRING}).compile("isURL(text)").evaluate({"text": text}) == (text in VALID)
