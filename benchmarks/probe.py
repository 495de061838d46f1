"""Measure latency from a separate process by requesting one path repeatedly.

`python -m benchmarks.probe PORT SECONDS PATH` prints p50 and p99 in seconds, and the number of requests.
"""

import sys
import time

import uvloop

from benchmarks.load import LoadResult, connect, encode_request


async def probe(port: int, seconds: float, path: str) -> LoadResult:
    end = time.perf_counter() + seconds
    raw_request = encode_request("GET", path)
    return await (await connect(port, [lambda _: raw_request if time.perf_counter() < end else None])).run()


def main(port: str, seconds: str, path: str) -> None:
    load = uvloop.run(probe(int(port), float(seconds), path))
    print(load.get_latency_quantile(0.5), load.get_latency_quantile(0.99), load.count)


if __name__ == "__main__":
    main(*sys.argv[1:])
