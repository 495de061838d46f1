"""Run `env` and `make_env` under the `kubernetes` profile in this folder."""

import pytest


@pytest.fixture
def env_defaults():
    return {"profile": "kubernetes"}
