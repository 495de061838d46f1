"""Test the warning for a client that may use a Lease as a lock, which it is not on a board."""

import yaml

from kube32_sim import Cluster
from kube32_sim.cluster.engine import Engine
from tests.conformance.field_cases.helpers import find_case
from tests.support.handles import get_engine
from tests.support.kube32_api import also_strict
from tests.support.wire import request_once

LEASES = "/apis/coordination.k8s.io/v1/namespaces/default/leases"
LEASE = yaml.safe_load(find_case("lease-is-a-lock-only-here").read_text(encoding="utf-8"))
NO_LOCK = "on real boards it is no lock, and several clients can win"


@also_strict
async def test_winner_and_loser_are_both_warned(api):
    first = await api("POST", LEASES, LEASE)
    assert first.status == 201
    assert NO_LOCK in first.header("Warning")
    second = await api("POST", LEASES, LEASE)
    assert second.status == 409
    assert NO_LOCK in second.header("Warning")


@also_strict
async def test_update_is_warned_only_if_it_creates_the_lease(api):
    created = await api("PUT", f"{LEASES}/valve-owner", LEASE)
    assert created.status == 201
    assert NO_LOCK in created.header("Warning")
    renewed = await api("PUT", f"{LEASES}/valve-owner", created.json())
    assert renewed.status == 200
    assert renewed.header("Warning") == ""


async def test_server_side_apply_that_creates_the_lease_is_warned(cluster, api):
    log = cluster.history.log_requests()
    path = f"{LEASES}/valve-owner?fieldManager=test"
    response = await api("PATCH", path, LEASE, Content_Type="application/apply-patch+yaml")
    assert response.status == 201
    assert any(NO_LOCK in warning for warning in log.pop_warnings())


async def test_invalid_lease_is_not_warned(api):
    response = await api("POST", LEASES, {**LEASE, "spec": {"leaseDurationSeconds": -1}})
    assert response.status == 422
    assert response.header("Warning") == ""


@also_strict
async def test_lease_of_a_node_is_not_warned(api):
    response = await api("POST", LEASES.replace("default", "kube-node-lease"), LEASE)
    assert response.status == 201
    assert response.header("Warning") == ""


async def test_simulators_own_client_is_not_warned(api):
    response = await api("POST", LEASES, LEASE, User_Agent="kubelet (kube32-sim)")
    assert response.status == 201
    assert response.header("Warning") == ""


def test_handle_is_not_warned():
    with Cluster(clock="virtual") as cluster:
        log = get_engine(cluster).history.log_requests()
        cluster.create(LEASE)
        assert log.pop_warnings() == []


async def test_advised_profile_has_a_lock_and_no_warning(api):
    assert "--profile kubernetes" in (await api("POST", LEASES, LEASE)).header("Warning")
    async with Engine(profile="kubernetes", clock="virtual") as linux:
        responses = [await request_once(linux.port, "POST", LEASES, LEASE) for _ in range(2)]
    assert [response.status for response in responses] == [201, 409]
    assert [response.header("Warning") for response in responses] == ["", ""]
