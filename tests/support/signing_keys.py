"""Reuse the RSA keys of in-process clusters, because a new key takes longer than most tests that need one.

tests/conftest.py imports the fixture.
"""

from collections.abc import Iterator
from functools import cache
from itertools import cycle

import pytest

KEY_COUNT = 8
"""The keys take turns, so that a test still notices a cluster that has lost its key, or that accepts another's."""


@pytest.fixture(autouse=True, scope="session")
def reuse_signing_keys() -> Iterator[None]:
    from kube32_sim.apis.core import service_account_tokens

    generate = service_account_tokens._generate_key
    generate_once = cache(lambda _: generate())
    turns = cycle(range(KEY_COUNT))
    with pytest.MonkeyPatch.context() as monkeypatch:
        monkeypatch.setattr(service_account_tokens, "_generate_key", lambda: generate_once(next(turns)))
        yield
