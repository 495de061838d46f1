"""Check that repeated requests do not repeat work or leave garbage."""

import gc
from unittest.mock import patch

from kube32_sim.apimachinery import options
from kube32_sim.apiserver.server.connections import Connection
from kube32_sim.client import CONFIG_MAPS
from kube32_sim.cluster.engine import Engine
from kube32_sim.storage.gc_pause import pause_gc
from tests.integration.apiserver.server.helpers import MAPS
from tests.support.objects import config_map
from tests.support.waiting import eventually
from tests.support.wire import RawConnection, connected


async def test_polled_list_is_parsed_once_and_shows_new_objects(wire: RawConnection, bare: Engine) -> None:
    url = f"{MAPS}?fieldSelector=metadata.name%3Dsettings"
    with patch.object(options, "parse_list_options", wraps=options.parse_list_options) as parse:
        before = await wire("GET", url)
        await bare.client.create(CONFIG_MAPS, "default", config_map("settings"))
        after = await wire("GET", url)
    assert len(before.json()["items"]) == 0
    assert len(after.json()["items"]) == 1
    assert parse.call_count == 1


async def test_closed_connection_is_freed_without_the_garbage_collector(bare: Engine) -> None:
    def count_new_connections() -> int:
        return sum(type(each) is Connection for each in gc.get_objects(generation=0))

    with pause_gc():
        gc.collect(generation=0)  # This moves the connections of earlier tests to an older generation.
        async with connected(bare.port) as wire:
            assert (await wire("POST", MAPS, config_map("settings"))).status == 201
            assert count_new_connections() == 1
        await eventually(lambda: count_new_connections() == 0, "the connection to be freed")
