"""Generate UIDs, name suffixes and other random values, reproducibly if a seed is given."""

import random
from collections.abc import Callable
from typing import Any

ALPHABET = "bcdfghjklmnpqrstvwxz2456789"  # from apimachinery's `util/rand`; no vowels, to avoid forming words


class IdGenerator:
    """Source of random identifiers.

    `start_revision` is the revision that a previous run reached. It is mixed into the seed so that a restarted cluster
    does not repeat IDs.

    Attributes:
        name_override: Hook that returns the name for a new object, given its group-resource and the object, or "" to
            generate a random name. Previews use it to number their pods.
    """

    name_override: Callable[[tuple[str, str], dict[str, Any]], str] = staticmethod(lambda group_resource, obj: "")

    def __init__(self, seed: int | str | None = None, start_revision: int = 0) -> None:
        effective_seed = seed if seed is None or not start_revision else f"{seed} from revision {start_revision}"
        self._random = random.Random(effective_seed)  # None seeds from the operating system

    def reseed(self, marker: int) -> None:
        """Switch to a new sequence, derived deterministically from the current state and `marker`."""
        self._random = random.Random(f"{self._random.getrandbits(64)} and {marker}")

    def generate_uid(self) -> str:
        """Return a version 4 UUID. Formatting it here is several times faster than `uuid.UUID`."""
        digits = self._random.getrandbits(128).to_bytes(16).hex()
        variant = "89ab"[int(digits[16], 16) % 4]
        return f"{digits[:8]}-{digits[8:12]}-4{digits[13:16]}-{variant}{digits[17:20]}-{digits[20:]}"

    def generate_suffix(self, length: int = 5, alphabet: str = ALPHABET) -> str:
        return "".join(self._random.choice(alphabet) for _ in range(length))

    def generate_integer(self, below: int) -> int:
        return self._random.randrange(below)
