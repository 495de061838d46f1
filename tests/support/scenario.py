"""A scenario that exercises most features and records all store events, for comparing runs.

`python -m tests.support.scenario DRIVER SEED` prints the record, using the same event loop as `serve`.
"""

import asyncio
import sys
from collections.abc import Awaitable, Callable
from typing import Any

from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.util.event_loops import create_event_loop
from kube32_sim.client import (
    BUDGETS,
    CLOCKS,
    DAEMONSETS,
    DEPLOYMENTS,
    ENDPOINT_SLICES,
    ENDPOINTS,
    JOBS,
    NAMESPACES,
    NODES,
    PODS,
    SERVICES,
    Client,
)
from kube32_sim.client.http import HttpClient
from kube32_sim.cluster.engine import Engine
from kube32_sim.storage.objects import Event
from tests.support.objects import job, pod, pod_spec, service

Advance = Callable[[str], Awaitable[object]]

FAULT = "sim.kube32.io/fault"
FINISHES = {"sim.kube32.io/run-seconds": "3"}


def template(app: str, image: str = "i", annotations: JsonObject | None = None, **spec: Any) -> JsonObject:
    """Build a pod template with several labels, to expose any dependence on label order."""
    labels = {"app": app, "tier": "back", "team": "blue"}
    return {
        "metadata": {"labels": labels, **({"annotations": annotations} if annotations else {})},
        "spec": pod_spec(**spec) | {"containers": [{"name": "c", "image": image}]},
    }


def workload(name: str, template: JsonObject, **spec: Any) -> JsonObject:
    labels = template["metadata"]["labels"]
    return {"metadata": {"name": name}, "spec": {"selector": {"matchLabels": labels}, "template": template, **spec}}


async def create_workloads(client: Client, advance: Advance) -> None:
    await client.create(NAMESPACES, "", {"metadata": {"name": "shop"}})
    for app in ("web", "agent"):
        await client.create(SERVICES, "shop", service(app, {"app": app, "team": "blue"}))
    await client.create(DEPLOYMENTS, "shop", workload("web", template("web"), replicas=5))
    await client.create(DAEMONSETS, "shop", workload("agent", template("agent")))
    batch = template("batch", annotations=FINISHES, restartPolicy="Never")
    await client.create(JOBS, "shop", job("batch", batch, completions=5, parallelism=2))
    budget = {"minAvailable": 1, "selector": {"matchLabels": {"app": "web"}}}
    await client.create(BUDGETS, "shop", {"metadata": {"name": "web"}, "spec": budget})
    for number in range(3):
        await client.create(PODS, "default", pod(f"lone-{number}"))
    await client.create(PODS, "default", pod("nowhere", spec={"nodeSelector": {"no": "where"}}))
    await advance("60s")
    for resource in (ENDPOINTS, ENDPOINT_SLICES):
        await client.list(resource)


async def fail_and_recover_nodes(client: Client, advance: Advance) -> None:
    """Fail two nodes in turn during a rollout, and then recover both."""
    await client.patch(NODES, "", "esp32-node-02", {"metadata": {"annotations": {FAULT: "stopped"}}})
    new = {"spec": {"replicas": 7, "template": template("web", "j")}}
    await client.patch(DEPLOYMENTS, "shop", "web", new)
    await advance("17s")
    await client.patch(NODES, "", "esp32-node-04", {"metadata": {"annotations": {FAULT: "partitioned"}}})
    await advance("400s")
    for node in ("esp32-node-02", "esp32-node-04"):
        await client.patch(NODES, "", node, {"metadata": {"annotations": {FAULT: None}}})
    await advance("1m")


async def tear_down(client: Client, advance: Advance) -> None:
    await client.patch(DEPLOYMENTS, "shop", "web", {"spec": {"replicas": 2}}, subresource="scale")
    await advance("10s")
    await client.delete(JOBS, "shop", "batch", options={"propagationPolicy": "Foreground"})
    await client.delete(PODS, "default", "lone-1")
    await client.delete(NODES, "", "esp32-node-03")
    await advance("500ms")
    await client.list(ENDPOINTS)
    await client.delete(NAMESPACES, "", "shop")
    await advance("1h")


async def run_phases(client: Client, advance: Advance) -> None:
    for phase in (create_workloads, fail_and_recover_nodes, tear_down):
        await phase(client, advance)


async def in_process(cluster: Engine) -> None:
    await run_phases(cluster.client, cluster.advance)
    await cluster.settle()


async def over_http(cluster: Engine) -> None:
    """Run the scenario with sequential HTTP requests."""
    async with HttpClient(cluster.access) as client:

        async def advance(duration: str) -> None:
            await client.create(CLOCKS, "", {"spec": {"duration": duration}}, subresource="advance", name="cluster")

        await run_phases(client, advance)


DRIVERS = {"in_process": in_process, "over_http": over_http}


async def run(driver: str, seed: int | None) -> list[str]:
    """Run the scenario and return one line per store event, followed by one per remaining object."""
    lines = []

    def record(event: Event) -> None:
        lines.append(f"{event.type} {event.stored.group_resource} {event.stored.key} {event.stored.raw.decode()}")

    async with Engine(nodes=4, board="esp32-s3", clock="virtual", seed=seed) as cluster:
        cluster.store.subscribe(record)
        await DRIVERS[driver](cluster)
        for group_resource in sorted(cluster.store.list_group_resources()):
            lines += [
                f"{group_resource} {stored.key} {stored.raw.decode()}" for stored in cluster.store.list(group_resource)
            ]
        # The `kubernetes` Service and its endpoints contain the server's random port.
        for before, after in (('"targetPort":', "}"), ('"port":', ',"protocol":"TCP"}')):
            free, fixed = f"{before}{cluster.port}{after}", f"{before}6443{after}"
            lines = [line.replace(free, fixed) for line in lines]
        return lines


if __name__ == "__main__":
    with asyncio.Runner(loop_factory=create_event_loop) as runner:
        print("\n".join(runner.run(run(sys.argv[1], int(sys.argv[2])))))
