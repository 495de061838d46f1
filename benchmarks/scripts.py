"""Benchmark containers that run scripts in the simulated shell."""

import json
from typing import Any

from benchmarks.bodies import PODS, encode_create_request
from benchmarks.clock import DEPLOYMENTS, advance, build_deployment
from benchmarks.load import encode_request, send_request
from benchmarks.measurement import Bench, Measurement

LOGGING_SCRIPT = "while true; do date; sleep 5; done"
SLEEPING_SCRIPT = "echo started; sleep 3600; echo done"


def build_script_deployment(replicas: int, script: str) -> dict[str, Any]:
    deployment: dict[str, Any] = build_deployment(replicas)
    deployment["spec"]["template"]["spec"]["containers"][0] |= {"image": "busybox", "command": ["sh", "-c", script]}
    return deployment


async def measure_scripts(bench: Bench) -> list[Measurement]:
    return [await _measure_logging_pods(bench), await _measure_sleeping_scripts(bench)]


async def _measure_sleeping_scripts(bench: Bench) -> Measurement:
    """Measure how much more memory a pod takes with a sleeping script than with a command that is not run."""
    count = bench.scale_count(1000)
    growth = []
    for deployment in (build_deployment(count), build_script_deployment(count, SLEEPING_SCRIPT)):
        async with bench.run_server("--clock=virtual", "--profile=kubernetes", "--nodes=10") as server:
            # The first script imports the shell.
            warm_up = build_script_deployment(1, SLEEPING_SCRIPT) | {"metadata": {"name": "warm-up"}}
            await send_request(server.port, encode_create_request(DEPLOYMENTS, warm_up))
            await advance(server, 10)
            initial_memory, _ = server.read_memory()
            await send_request(server.port, encode_create_request(DEPLOYMENTS, deployment))
            await advance(server, 10)
            growth.append(server.read_memory()[0] - initial_memory)
    return Measurement("scripts", "Memory for a sleeping script", 1024 * (growth[1] - growth[0]) / count, "KB", 50)


async def _measure_logging_pods(bench: Bench) -> Measurement:
    """Measure the CPU time for a simulated minute of 1,000 pods that log every five seconds."""
    count = bench.scale_count(1000)
    async with bench.run_server("--clock=virtual", "--profile=kubernetes", "--nodes=10") as server:
        initial_memory, _ = server.read_memory()
        deployment = build_script_deployment(count, LOGGING_SCRIPT)
        await send_request(server.port, encode_create_request(DEPLOYMENTS, deployment))
        await advance(server, 10)
        before = server.read_cpu_seconds()
        await advance(server, 60)
        cpu = server.read_cpu_seconds() - before
        memory, _ = server.read_memory()
        last_pod = json.loads(await send_request(server.port, encode_request("GET", PODS)))["items"][-1]
        log = await send_request(server.port, encode_request("GET", f"{PODS}/{last_pod['metadata']['name']}/log"))
        if log.count(b"UTC") < 12:
            raise RuntimeError(f"the pods did not log every five seconds: {log[:200]!r}")
    title = f"CPU for a minute of {count:,} pods that log every 5 s"
    note = f"{1024 * (memory - initial_memory) / count:.0f} KB per pod"
    return Measurement("scripts", title, cpu, "s", 5 * count / 1000, note=note)
