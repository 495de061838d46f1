"""Test that a watch of computed Endpoints or EndpointSlices never hides an outage."""

import json
from itertools import takewhile
from urllib.request import urlopen

import pytest

from kube32_sim import Cluster
from kube32_sim.apimachinery.group_resources import ENDPOINT_SLICES, ENDPOINTS
from tests.conformance.field_cases.helpers import apply_case
from tests.support.handles import get_engine
from tests.support.waiting import until

pytestmark = pytest.mark.parametrize(
    "path", ["/api/v1/endpoints", "/apis/discovery.k8s.io/v1/endpointslices"], ids=["endpoints", "slices"]
)


@pytest.fixture
def cluster():
    with Cluster(clock="virtual", nodes=2) as started:
        apply_case(started, "endpoints-watch-skips-an-outage")
        yield started


def read_version(cluster, path):
    with urlopen(cluster.url + path) as response:
        return json.load(response)["metadata"]["resourceVersion"]


def open_watch(cluster, path, version):
    return urlopen(f"{cluster.url}{path}?watch=1&resourceVersion={version}")


def cause_outage(cluster):
    for replicas in (0, 1):
        cluster.patch("deployment/web", {"spec": {"replicas": replicas}})
        cluster.advance(5)


def list_readiness(cluster, watch):
    """Return whether each event so far has a ready address. The Service is deleted to mark their end."""
    cluster.delete("service/web")
    events = takewhile(lambda event: event["type"] == "MODIFIED", map(json.loads, watch))
    return [has_ready_address(event["object"]) for event in events]


def has_ready_address(obj):
    if obj["kind"] == "Endpoints":
        return any("addresses" in subset for subset in obj.get("subsets", ()))
    return any(endpoint["conditions"]["ready"] for endpoint in obj["endpoints"])


def test_watch_replays_an_outage_since_its_list(cluster, path):
    version = read_version(cluster, path)
    cause_outage(cluster)
    with open_watch(cluster, path, version) as watch:
        assert list_readiness(cluster, watch) == [False, True]


def test_open_watch_sees_an_outage_within_one_advance(cluster, path):
    (pod,) = cluster.list("pods")
    with open_watch(cluster, path, read_version(cluster, path)) as watch:
        cluster.fault(f"node/{pod['spec']['nodeName']}")
        cluster.advance("1h")
        assert list_readiness(cluster, watch)[-2:] == [False, True]


def test_watch_expires_if_an_outage_preceded_the_first_read(cluster, path):
    version = read_version(cluster, "/api/v1/pods")
    cause_outage(cluster)
    with open_watch(cluster, path, version) as watch:
        assert json.loads(watch.readline())["object"]["code"] == 410


def test_watch_expires_if_an_outage_has_left_the_history(cluster, path):
    version = read_version(cluster, path)
    cause_outage(cluster)
    cluster.advance("1h")
    with open_watch(cluster, path, version) as watch:
        assert json.loads(watch.readline())["object"]["code"] == 410


def count_writes_during_outage(cluster, path):
    """Cause an outage, and return how often Endpoints or EndpointSlices were stored meanwhile."""
    events = []
    get_engine(cluster).store.subscribe(events.append, [ENDPOINT_SLICES if "slices" in path else ENDPOINTS])
    cause_outage(cluster)
    return len(events)


def outlast_history(cluster):
    """Change the endpoints, and let that change leave the history."""
    cause_outage(cluster)
    cluster.advance("1h")


def test_changes_are_not_stored_once_the_last_read_has_left_the_history(cluster, path):
    read_version(cluster, path)
    outlast_history(cluster)
    assert count_writes_during_outage(cluster, path) == 0


def test_watch_expires_if_an_outage_was_not_stored(cluster, path):
    read_version(cluster, path)
    outlast_history(cluster)
    version = read_version(cluster, "/api/v1/pods")
    cause_outage(cluster)
    with open_watch(cluster, path, version) as watch:
        assert json.loads(watch.readline())["object"]["code"] == 410


def test_another_read_lets_watches_replay_again(cluster, path):
    read_version(cluster, path)
    outlast_history(cluster)
    cause_outage(cluster)
    version = read_version(cluster, path)
    cause_outage(cluster)
    with open_watch(cluster, path, version) as watch:
        assert list_readiness(cluster, watch) == [False, True]


def test_open_watch_outlasts_the_history(cluster, path):
    with open_watch(cluster, path, read_version(cluster, path)) as watch:
        outlast_history(cluster)
        cause_outage(cluster)
        assert list_readiness(cluster, watch) == [False, True, False, True]


def test_long_watch_replays_the_outage_that_it_missed_while_reconnecting(cluster, path):
    with open_watch(cluster, path, read_version(cluster, path)) as watch:
        outlast_history(cluster)
        watch.readline()
        version = json.loads(watch.readline())["object"]["metadata"]["resourceVersion"]
    until(lambda: get_engine(cluster).watchers() == 0, "the server has noticed the end of the watch")
    cause_outage(cluster)
    with open_watch(cluster, path, version) as watch:
        assert list_readiness(cluster, watch) == [False, True]


def test_changes_are_not_stored_long_after_a_read_even_if_none_came_between(cluster, path):
    read_version(cluster, path)
    cluster.advance("1h")
    assert count_writes_during_outage(cluster, path) == 0


def test_long_watch_without_events_replays_the_outage_that_it_missed_while_reconnecting(cluster, path):
    version = read_version(cluster, path)
    with open_watch(cluster, path, version):
        cluster.advance("1h")
    until(lambda: get_engine(cluster).watchers() == 0, "the server has noticed the end of the watch")
    cause_outage(cluster)
    with open_watch(cluster, path, version) as watch:
        assert list_readiness(cluster, watch) == [False, True]
