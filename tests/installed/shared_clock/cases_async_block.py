"""Test `async with Cluster()` on the shared clock."""

import asyncio
import socket
import time
from pathlib import Path
from urllib.request import urlopen

import pytest

from kube32_sim import Cluster


def test_blocking_client_works_until_a_timeout_cancels_the_block() -> None:
    ports = []

    async def main() -> None:
        async with asyncio.timeout(3600), Cluster(clock="shared") as cluster:
            urlopen(f"{cluster.url}/api/v1/nodes", timeout=30).close()  # noqa: ASYNC210
            ports.append(cluster.port)
            await asyncio.Event().wait()

    with pytest.raises(TimeoutError):
        asyncio.run(main())
    with pytest.raises(ConnectionRefusedError):
        socket.create_connection(("127.0.0.1", ports[0]))


def test_function_can_use_the_callers_loop_while_the_block_stops_it() -> None:
    answers = []

    def program(loop: asyncio.AbstractEventLoop) -> None:
        try:
            time.sleep(3600)
        finally:
            answers.append(asyncio.run_coroutine_threadsafe(asyncio.sleep(1, "bye"), loop).result())

    async def main() -> None:
        async with Cluster(clock="shared") as cluster:
            await cluster.start(program, asyncio.get_running_loop())

    asyncio.run(main())
    assert answers == ["bye"]


def test_end_of_the_block_stops_a_script(tmp_path: Path) -> None:
    script = tmp_path / "sleeper.py"
    script.write_text(
        "import signal, sys, time\nsignal.signal(signal.SIGTERM, lambda *_: sys.exit(7))\ntime.sleep(3600)"
    )

    async def main() -> int:
        async with Cluster(clock="shared") as cluster:
            program = await cluster.start(script)
        return program.wait()

    assert asyncio.run(main()) == 7
