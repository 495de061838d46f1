"""Property tests that decoders raise only their documented errors on arbitrary input."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from tests.support.decoders import DECODERS, SEEDS, check_decoder
from tests.support.properties import property_settings

JSON = [
    b"{",
    b"}",
    b"[",
    b"]",
    b'"',
    b":",
    b",",
    b"\\u",
    b"\\ud800",
    b"null",
    b"-",
    b"e999",
    b"1e",
    b"0x",
    b"\x00",
    b"\xff",
]
YAML = [
    b"&a",
    b"*a",
    b"<<:",
    b"- ",
    b"? ",
    b"!!binary ",
    b"|\n",
    b"%TAG ! ! \n",
    b"---\n",
    b"\n",
    b"  ",
    b"~1",
    b"~",
    b"/",
]
SELECTORS = [b" in (", b"notin", b"!", b"=", b"==", b"(", b")"]
QUANTITIES = [b"m", b"Ki", b"E"]
PROTOBUF = [b"k8s\0", b"\n\x0b", b"\x12\x80\x80\x80\x01"]
PATHS = [b'"op":"copy","from":', b'"path":"/', b"%2F", b"%zz", b"?a=b&", b"/apis/", b"watch/"]
OVERSIZED = [b"9" * 400, b"[" * 1200, b'{"a":' * 300, b"(" * 500, b"a" * 5000]
OTHERS = [b"2026-01-01T00:00:00Z", "é\u2028\U0001f600".encode(), b".map(x, ", b"has("]
PIECES = JSON + YAML + SELECTORS + QUANTITIES + PROTOBUF + PATHS + OVERSIZED + OTHERS


@pytest.mark.parametrize("name", sorted(DECODERS))
@property_settings(25)
@given(data=st.data())
def test_random_input_causes_no_unexpected_exception(name: str, data: st.DataObject) -> None:
    pieces = st.one_of(st.sampled_from(PIECES), st.sampled_from(SEEDS[name]), st.binary(max_size=12))
    text = b"".join(data.draw(st.lists(pieces, max_size=8)))
    check_decoder(name, text)


@pytest.mark.parametrize("name", sorted(DECODERS))
@property_settings(25)
@given(data=st.data())
@pytest.mark.slow
def test_corrupted_valid_input_causes_no_unexpected_exception(name: str, data: st.DataObject) -> None:
    seed = bytearray(data.draw(st.sampled_from(SEEDS[name])))
    for _ in range(data.draw(st.integers(1, 4))):
        offset = data.draw(st.integers(0, len(seed)))
        seed[offset : offset + data.draw(st.integers(0, 3))] = data.draw(
            st.one_of(st.sampled_from(PIECES), st.binary(max_size=3))
        )
    check_decoder(name, bytes(seed))
