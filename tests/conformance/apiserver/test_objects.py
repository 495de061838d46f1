"""The simulator defaults, validates, stores and prints generated objects of every kind as kube-apiserver does.

Set `KUBE32_SIM_API_SEEDS` to a comma-separated list of numbers to generate other objects.
"""

import os

import pytest

from tests.conformance.apiserver.comparison import Request
from tests.conformance.apiserver.known_differences import OBJECT_DIFFERENCES
from tests.conformance.apiserver.mutation import Mutator
from tests.conformance.apiserver.object_cases import ObjectCase
from tests.conformance.apiserver.pair import ServerPair
from tests.conformance.apiserver.protocol.scenario import check_exchanges
from tests.conformance.apiserver.samples import SAMPLES

pytestmark = pytest.mark.slow

SEEDS = os.environ.get("KUBE32_SIM_API_SEEDS", "1").split(",")
CASES_PER_SEED = {"Pod": 10, "Service": 5, "Job": 4, "PersistentVolume": 3, "Node": 2, "PersistentVolumeClaim": 2}
"""Kinds with many rules get more than one case."""


def test_generated_objects_get_same_responses_as_from_kube_apiserver(pair: ServerPair) -> None:
    """One test covers all kinds, because an accepted difference is stale only if none of them shows it."""
    definitions = pair.real.send(Request("GET", "/openapi/v2")).body["definitions"]
    for number, sample in enumerate(SAMPLES.values()):
        mutator = Mutator(definitions, sample.resource_type.schema)
        namespace = f"objects-{number}"
        assert pair.send("POST", "/api/v1/namespaces", {"metadata": {"name": namespace}}).succeeded
        for seed in SEEDS:
            for index in range(CASES_PER_SEED.get(sample.resource_type.kind, 1)):
                ObjectCase(pair, sample, mutator, namespace, f"{seed}-{index}").run()
    check_exchanges(pair, OBJECT_DIFFERENCES, complete="1" in SEEDS)
