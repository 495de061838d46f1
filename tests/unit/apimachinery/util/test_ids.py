"""Check the format of generated identifiers."""

import random
import uuid

from kube32_sim.apimachinery.util.ids import IdGenerator


def test_uids_match_the_standard_library_for_the_same_random_bits() -> None:
    ids, bits = IdGenerator(7), random.Random(7)
    for _ in range(100):
        assert ids.generate_uid() == str(uuid.UUID(int=bits.getrandbits(128), version=4))
