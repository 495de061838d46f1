"""The frames of kubectl's port forwarding."""

import random
import zlib

import pytest

from kube32_sim.apiserver.endpoints import spdy
from tests.support.spdy import SpdyClient, control_frame


def generate_frame(rng: random.Random, client: SpdyClient) -> tuple[spdy.Frame, bytes]:
    number = rng.randrange(1, 1 << 31)
    if rng.random() < 0.3:
        headers = {f"name-{index}": rng.randbytes(rng.randrange(9)).hex() for index in range(rng.randrange(4))}
        return spdy.OpenStream(number, headers), client.open_stream(number, headers)
    if rng.random() < 0.2:
        return spdy.ResetStream(number), control_frame(3, number.to_bytes(4) + bytes(4))
    frame = rng.choice([spdy.Ping(number), spdy.Data(number, rng.randbytes(rng.randrange(99)), rng.random() < 0.5)])
    return frame, frame.encode()


def test_dictionary_has_the_checksum_that_clients_send():
    assert zlib.adler32(spdy.DICTIONARY) == 0xE3C6A7C2


@pytest.mark.parametrize("seed", range(10))
def test_frames_are_decoded_however_they_are_split(seed):
    rng, client, codec = random.Random(seed), SpdyClient(), spdy.Codec()
    frames, encoded = zip(*(generate_frame(rng, client) for _ in range(50)), strict=True)
    data = b"".join(encoded)
    decoded = []
    while data:
        size = rng.randrange(1, 200)
        decoded += codec.decode(data[:size])
        data = data[size:]
    assert list(map(repr, decoded)) == list(map(repr, frames))


@pytest.mark.parametrize(
    ("data", "message"),
    [
        (b"\0\0\0\1\0\xff\xff\xff", "more than 1048576 bytes"),
        (b"\x80\2\0\6\0\0\0\0", "version 2"),
        (control_frame(6, b"\1"), "truncated"),
        (control_frame(1, bytes(10) + b"not zlib"), "corrupt"),
        (SpdyClient().open_stream(1, {"a": "x" * 1_000_000}), "more than 16384 bytes"),
    ],
    ids=["size", "version", "truncated", "corrupt", "inflated"],
)
def test_bad_frame_is_rejected(data, message):
    with pytest.raises(spdy.ProtocolError, match=message):
        list(spdy.Codec().decode(data))
