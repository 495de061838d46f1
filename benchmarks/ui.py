"""Benchmark the web UI with 500 to 5,000 nodes: load time, update and input latency, and CPU time.

Requires chromium and chromedriver on PATH (`apt-get install chromium chromium-driver`). The browser has no GPU, so its
CPU time includes rendering.
"""

import asyncio
import json
import os
import re
import statistics
import time
from collections.abc import Awaitable, Callable
from pathlib import Path
from typing import TYPE_CHECKING

from benchmarks.clock import ADVANCE, DEPLOYMENTS, NODES, build_deployment
from benchmarks.load import encode_request, send_request
from benchmarks.measurement import Bench, Measurement
from benchmarks.processes import Process

if TYPE_CHECKING:
    from tests.support.browser import Browser

BOARD_COUNTS = (500, 5000)
CHANGES = 20
IDLE_SECONDS = 30.0
SETTLE_SECONDS = 15.0  # lets the burst of activity at startup spread out
CATCH_UP_SECONDS = 3.0  # lets the page receive and draw what has changed
_TICKS_PER_SECOND = os.sysconf("SC_CLK_TCK")
PAINT_OBSERVER_SCRIPT = """
    const [name] = arguments;
    const cell = document.querySelector(`#map [data-name="${name}"]`);
    window.seen = new Promise((resolve) => new MutationObserver((_, observer) => {
        observer.disconnect();
        requestAnimationFrame(() => setTimeout(() => resolve(performance.timeOrigin + performance.now())));
    }).observe(cell, { attributeFilter: ["data-shade"] }));"""
INTERACTION_SCRIPT = """
    const painted = () => new Promise((resolve) => requestAnimationFrame(() => setTimeout(resolve)));
    const enter = (id, value) => {
        document.getElementById(id).value = value;
        document.getElementById(id).dispatchEvent(new Event("input"));
    };
    const actions = {
        "select": () => document.querySelector("#map a:last-child").click(),
        "close": () => document.getElementById("close-details").click(),
        "filter": () => enter("filter", "node-1"),
        "clear": () => enter("filter", ""),
        "recolor": () => enter("color", "usage"),
    };
    const milliseconds = {};
    for (const [name, action] of Object.entries(actions)) {
        await painted();
        const started = performance.now();
        action();
        await painted();
        milliseconds[name] = performance.now() - started;
    }
    return milliseconds;"""


def classify_processes(pid: int) -> dict[int, str]:
    """Map a process and its descendants to their role: `renderer`, `browser` or `rest`."""
    parents, roles = {}, {}
    for path in Path("/proc").glob("[0-9]*/stat"):
        try:
            text = path.read_text()
            parents[int(path.parent.name)] = int(text.rpartition(")")[2].split()[1])
        except OSError:
            continue
    tree = {pid}
    while children := {child for child, parent in parents.items() if parent in tree} - tree:
        tree |= children
    for member in tree:
        try:
            line = Path(f"/proc/{member}/cmdline").read_bytes().decode(errors="replace")
        except OSError:
            continue
        kind = re.search(r"--type=(\w+)", line)
        roles[member] = "renderer" if kind and kind[1] == "renderer" else "rest" if kind else "browser"
    return roles


def sum_cpu_seconds(pids: list[int]) -> float:
    """Return the total CPU seconds that the processes have used."""
    total = 0
    for pid in pids:
        try:
            fields = Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()
        except OSError:
            continue
        total += int(fields[11]) + int(fields[12])
    return total / _TICKS_PER_SECOND


def measure_load_time(browser: Browser, url: str) -> float:
    """Return the seconds until the page is live and shows nodes."""
    started = time.perf_counter()
    browser.get(url)
    browser.wait("document.body.dataset.connection === 'live' && document.querySelector('#map a')")
    return time.perf_counter() - started


async def measure_updates(bench: Bench, server: Process, browser: Browser) -> list[float]:
    """Return the milliseconds from each of several writes until the change is painted."""
    latencies = []
    for number in range(3 if bench.quick else CHANGES):
        name = f"esp32-node-{number % 2 + 1:02}"
        browser.run(PAINT_OBSERVER_SCRIPT, name)
        body = b'{"spec":{"unschedulable":%s}}' % (b"null" if number % 4 > 1 else b"true")
        path = f"/api/v1/nodes/{name}"
        started = time.time()
        await send_request(server.port, encode_request("PATCH", path, body, "application/merge-patch+json"))
        latencies.append(await asyncio.to_thread(browser.run, "return await window.seen") - 1000 * started)
    return latencies


async def measure_idle_cpu(bench: Bench, server: Process, kinds: dict[int, str]) -> tuple[float, dict[str, float]]:
    """Return the idle CPU usage in cores of the server, and of the browser processes by role."""
    groups = {kind: [pid for pid, role in kinds.items() if role == kind] for kind in sorted(set(kinds.values()))}
    seconds = 3.0 if bench.quick else IDLE_SECONDS
    before, server_cpu = {kind: sum_cpu_seconds(pids) for kind, pids in groups.items()}, server.read_cpu_seconds()
    await asyncio.sleep(seconds)
    usage = {kind: (sum_cpu_seconds(pids) - before[kind]) / seconds for kind, pids in groups.items()}
    return (server.read_cpu_seconds() - server_cpu) / seconds, usage


async def advance(server: Process, duration: str) -> None:
    body = json.dumps({"spec": {"duration": duration}}).encode()
    await send_request(server.port, encode_request("POST", ADVANCE, body))


async def create_outage(server: Process, replicas: int) -> None:
    """Create a Deployment and its Service, and then power off one board."""
    service = {"metadata": {"name": "web"}, "spec": {"selector": {"app": "web"}, "ports": [{"port": 80}]}}
    for path, body in ((DEPLOYMENTS, build_deployment(replicas)), ("/api/v1/namespaces/default/services", service)):
        await send_request(server.port, encode_request("POST", path, json.dumps(body).encode()))
    await advance(server, "2m")
    fault = b'{"metadata":{"annotations":{"sim.kube32.io/fault":"stopped"}}}'
    request = encode_request("PATCH", f"{NODES}/esp32-node-02", fault, "application/merge-patch+json")
    await send_request(server.port, request)


async def measure_cpu(bench: Bench) -> list[Measurement]:
    """Measure the CPU time of the page of 1,000 boards during a failure: to open it, to advance an hour, and idle."""
    from tests.support.browser import start_browser

    count = 20 if bench.quick else 1000
    async with bench.run_server("--board", "esp32-s3", "--nodes", str(count), "--clock", "virtual") as server:
        await create_outage(server, count // 2)
        with start_browser(1440, 1000) as browser:

            def read_cpu_seconds() -> tuple[float, float]:
                return server.read_cpu_seconds(), sum_cpu_seconds(list(classify_processes(browser.service.process.pid)))

            url = f"http://127.0.0.1:{server.port}/ui/?view=map"
            await asyncio.to_thread(measure_load_time, browser, url)
            await bench.settle(SETTLE_SECONDS)
            steps: dict[str, Callable[[], Awaitable[object]]] = {
                "open": lambda: asyncio.to_thread(measure_load_time, browser, url),
                "hour": lambda: advance(server, "1h"),
                "idle": lambda: bench.settle(CATCH_UP_SECONDS),
            }
            results = []
            for name, step in steps.items():
                before = read_cpu_seconds()
                for _ in range(bench.runs):
                    await step()
                    await bench.settle(CATCH_UP_SECONDS)
                in_server, in_browser = (
                    (end - start) / bench.runs for start, end in zip(before, read_cpu_seconds(), strict=True)
                )
                title = f"page of {count} boards, {name}, CPU time"
                results.append(Measurement(f"ui-cpu-{name}", title, in_server + in_browser, "s"))
                results.append(Measurement(f"ui-cpu-{name}-server", f"{title} of the server", in_server, "s"))
    return results


async def measure_ui(bench: Bench) -> list[Measurement]:
    """Run all web UI measurements."""
    counts = (20,) if bench.quick else BOARD_COUNTS
    return [measurement for count in counts for measurement in await measure_page(bench, count)]


async def measure_page(bench: Bench, count: int) -> list[Measurement]:
    """Measure the page of a cluster with `count` boards."""
    from tests.support.browser import start_browser

    suffix = f"-{count}" if count > BOARD_COUNTS[0] else ""
    async with bench.run_server("--board", "esp32-s3", "--nodes", str(count)) as server:
        await bench.settle(SETTLE_SECONDS)
        alone, _ = await measure_idle_cpu(bench, server, {})
        with start_browser(1440, 1000) as browser:
            url = f"http://127.0.0.1:{server.port}/ui/?view=map"
            load_times = [await asyncio.to_thread(measure_load_time, browser, url) for _ in range(bench.runs)]
            await bench.settle(SETTLE_SECONDS)
            server_cpu, browser_cpu = await measure_idle_cpu(
                bench, server, classify_processes(browser.service.process.pid)
            )
            latencies = await measure_updates(bench, server, browser)
            inputs = await asyncio.to_thread(browser.run, INTERACTION_SCRIPT)
    details = ", ".join(f"{kind} {cores:.3f}" for kind, cores in browser_cpu.items())
    note = f"server {server_cpu:.3f} (alone {alone:.3f}), {details}"
    title = f"page of {count} boards"
    spread = f"median of {len(latencies)}; max {max(latencies):.0f} ms"
    by_input = ", ".join(f"{name} {milliseconds:.0f}" for name, milliseconds in inputs.items())
    latency = statistics.median(latencies)
    idle = server_cpu + sum(browser_cpu.values())
    # The server's own heartbeats grow with the cluster, so the idle target applies only to the smaller one.
    idle_target = None if suffix else 0.1
    return [
        Measurement(f"ui-open{suffix}", f"{title}, load time", min(load_times), "s"),
        Measurement(f"ui-change{suffix}", f"{title}, update latency", latency, "ms", 200.0, note=spread),
        Measurement(f"ui-input{suffix}", f"{title}, slowest input", max(inputs.values()), "ms", note=by_input),
        Measurement(f"ui-rest{suffix}", f"{title}, idle", idle, "cores", idle_target, note=note),
    ]
