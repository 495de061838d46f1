"""Test when a server on etcd becomes ready."""

import asyncio
from contextlib import closing

from kube32_sim.apis.core.node_state import is_node_ready
from kube32_sim.client import PODS
from kube32_sim.cluster.engine import Engine
from kube32_sim.options import ServeOptions
from tests.support.etcd import Etcd, fresh_prefix
from tests.support.http import Http
from tests.support.objects import pod
from tests.support.replicas import ELECTION


async def test_lone_server_is_ready_only_with_its_boards(etcd: Etcd) -> None:
    async with Engine(store=etcd.url + fresh_prefix(), election=ELECTION) as cluster:
        assert [is_node_ready(node.get_object()) for node in cluster.store.list(("", "nodes"))] == [True, True]
        created = await cluster.client.create(PODS, "default", pod("first"))
    assert created["spec"]["nodeName"] == "esp32-node-01"


async def test_replica_that_loses_the_election_becomes_ready(etcd: Etcd) -> None:
    options = ServeOptions(port=0, store=etcd.url + fresh_prefix(), election=ELECTION, nodes=0)
    async with Engine(options), Engine(options) as follower:
        assert not follower.loops.candidate.elector.is_leader
        with closing(Http(follower.url)) as http:
            status, _ = await asyncio.to_thread(http.request, "GET", "/readyz")
    assert status == 200
