"""Fill the imports and schema caches of the process from which crashing servers are forked. Do not import this."""

import asyncio
import gc

import kube32_sim.storage.etcd.store
import kube32_sim.storage.sqlite.store  # noqa: F401
from kube32_sim.cluster.engine import Engine
from tests.stress.crash.rollouts import ROLLOUTS


async def warm_up() -> None:
    for profile, rollouts_class in ROLLOUTS.items():
        # The setup waits for pods to run, and does not advance the clock.
        async with Engine(profile=profile, clock="virtual", pod_start_latency=0) as cluster:
            rollouts = rollouts_class()
            rollouts.client, rollouts.url = cluster.client, cluster.url
            await rollouts.set_up()
            for number in range(5):
                await rollouts.change(number)
                await cluster.advance(2)


asyncio.run(warm_up())
gc.collect()
gc.freeze()
