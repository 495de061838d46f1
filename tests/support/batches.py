"""Check that large sets of objects are decoded in batches."""

import asyncio

import pytest

from kube32_sim.apimachinery.util.tasks import yield_to_loop
from kube32_sim.client import PODS
from kube32_sim.storage.objects import StoredObject

MAX_PER_ITERATION = 400


async def run_in_small_steps(cluster, work, wait=0, resource=PODS):
    """Await `work` and the reactions to it, check the objects decoded per iteration, and return its result."""

    async def run():
        result = await work
        await cluster.advance(wait)
        return result

    decoded, decode, most = set(), StoredObject.get_object, 0
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(StoredObject, "get_object", lambda stored: decoded.add(stored) or decode(stored))
        task = asyncio.ensure_future(run())
        while not task.done():
            await yield_to_loop()
            most = max(most, sum(stored.group_resource == (resource.group, resource.plural) for stored in decoded))
            decoded.clear()
    assert most < MAX_PER_ITERATION
    return task.result()
