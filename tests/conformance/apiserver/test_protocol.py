"""The simulator handles verbs, subresources, admission and custom resources as kube-apiserver does.

Set `KUBE32_SIM_API_SEEDS` to a comma-separated list of numbers to generate other requests.
"""

import os
from concurrent.futures import ThreadPoolExecutor

import pytest

from tests.conformance.apiserver.known_differences import PROTOCOL_DIFFERENCES
from tests.conformance.apiserver.pair import ServerPair
from tests.conformance.apiserver.protocol.scenario import Scenario, check_exchanges, kinds_for
from tests.conformance.apiserver.protocol.templates import TEMPLATES
from tests.conformance.apiserver.protocol.webhook import running_webhook

pytestmark = pytest.mark.slow

SEEDS = os.environ.get("KUBE32_SIM_API_SEEDS", "1").split(",")


def test_generated_requests_get_same_responses_as_from_kube_apiserver(pair: ServerPair) -> None:
    with running_webhook() as variables, ThreadPoolExecutor(32) as pool:
        scenarios = [
            Scenario(pair, template, kind, f"{name} {kind} {seed}", **variables)
            for seed in SEEDS
            for name, template in TEMPLATES.items()
            for kind in kinds_for(name)
        ]
        watches = [pool.submit(scenario.watch) for scenario in scenarios if scenario.play()]
        for watch in watches:
            watch.result()
    check_exchanges(pair, PROTOCOL_DIFFERENCES, complete="1" in SEEDS)
    assert len(watches) > 0.9 * len(scenarios), "too many scenarios ended early at a known difference"
