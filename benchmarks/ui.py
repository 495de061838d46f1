"""Benchmark the web UI with 500 nodes: load time, update latency and idle CPU.

Requires chromium and chromedriver on PATH (`apt-get install chromium chromium-driver`). The browser has no GPU, so its
CPU time includes rendering.
"""

from __future__ import annotations

import asyncio
import os
import re
import statistics
import tempfile
import time
from pathlib import Path
from typing import TYPE_CHECKING

from benchmarks.load import encode_request, send_request
from benchmarks.measurement import Bench, Measurement
from benchmarks.processes import Process

if TYPE_CHECKING:
    from tests.support.browser import Browser

BOARDS = 500
CHANGES = 20
IDLE_SECONDS = 30.0
SETTLE_SECONDS = 15.0  # lets the burst of activity at startup spread out
_TICKS_PER_SECOND = os.sysconf("SC_CLK_TCK")
PAINT_OBSERVER_SCRIPT = """
    const [name] = arguments;
    const card = document.getElementById(`board-${name}`).closest(".board");
    window.seen = new Promise((resolve) => new MutationObserver((_, observer) => {
        observer.disconnect();
        requestAnimationFrame(() => setTimeout(() => resolve(performance.timeOrigin + performance.now())));
    }).observe(card, { subtree: true, childList: true, characterData: true, attributes: true }));"""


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
    browser.wait("document.body.dataset.connection === 'live' && document.querySelectorAll('.board').length >= 2")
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


async def measure_ui(bench: Bench) -> list[Measurement]:
    """Run all web UI measurements."""
    from tests.support.browser import start_browser

    count = 20 if bench.quick else BOARDS
    async with bench.run_server("--board", "esp32-s3", "--nodes", str(count)) as server:
        await bench.settle(SETTLE_SECONDS)
        alone, _ = await measure_idle_cpu(bench, server, {})
        with tempfile.TemporaryDirectory() as folder, start_browser(Path(folder) / "profile", 1440, 1000) as browser:
            url = f"http://127.0.0.1:{server.port}/ui/"
            load_times = [await asyncio.to_thread(measure_load_time, browser, url) for _ in range(bench.runs)]
            await bench.settle(SETTLE_SECONDS)
            server_cpu, browser_cpu = await measure_idle_cpu(
                bench, server, classify_processes(browser.service.process.pid)
            )
            latencies = await measure_updates(bench, server, browser)
    details = ", ".join(f"{kind} {cores:.3f}" for kind, cores in browser_cpu.items())
    note = f"server {server_cpu:.3f} (alone {alone:.3f}), {details}"
    title = f"page of {count} boards"
    spread = f"median of {len(latencies)}; max {max(latencies):.0f} ms"
    return [
        Measurement("ui-open", f"{title}, load time", min(load_times), "s"),
        Measurement("ui-change", f"{title}, update latency", statistics.median(latencies), "ms", 200.0, note=spread),
        Measurement("ui-rest", f"{title}, idle", server_cpu + sum(browser_cpu.values()), "cores", 0.1, note=note),
    ]
