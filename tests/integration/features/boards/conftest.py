"""Fixtures for the tests of the board features."""

from tests.integration.kube32_api.conftest import api as api
from tests.integration.kube32_api.conftest import cluster as cluster
