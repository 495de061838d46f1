"""Send the requests of tests/conformance/apis/objects.jsonl.xz to a real kube-apiserver, and replace their responses.

The tool starts its own control plane on loopback. To read the recording, use `xzcat`. To add cases, list them in a
YAML file. A topic is one of `TOPICS` in tests/conformance/apis/recording.py:

    - topic: v1/ConfigMap
      requests:
      - {method: POST, path: /api/v1/namespaces/default/configmaps, body: {metadata: {name: a}, immutable: true}}
      - {method: PUT, path: /api/v1/namespaces/default/configmaps/a, body: {data: {a: b}}}

The body of a PUT is a merge patch for the object that the case last stored or read. Objects are deleted after each
case. Use times in 2001, because recent ones are not compared.

Every response is kept. The tool then plays the case on the simulator. It prints each difference that
object_differences.yaml does not explain, and adds it to tests/conformance/known_gaps.json, where you write its reason.

Most requests are random edits of valid objects. Each was kept because it showed another error, warning, default or
table cell than the others, or because its response changed when a rule of the simulator was broken on purpose.
When they were chosen, about 130 that kube-apiserver answered differently from the simulator were left out. The replay
therefore detects regressions, but does not measure how often the two servers agree.
"""

import argparse
import lzma
import re
import sys
import tempfile
import time
from contextlib import closing
from dataclasses import asdict
from itertools import zip_longest
from pathlib import Path

import orjson
import yaml

from kube32_sim.apimachinery.types import JsonObject
from tests.conformance.apis.recording import (
    RECORDING,
    TOPICS,
    find_differences,
    load_cases,
    name_cases,
    play,
    running_simulator,
)
from tests.conformance.apiserver.comparison import Exchange, Request, Response
from tests.conformance.apiserver.pair import Connection, running_real_server
from tools.known_gaps import update_known_gaps

_WATCHED_PATH = re.compile("/(apiservices|customresourcedefinitions|flowschemas|resourcequotas/.*/status)")
_SETTLE_SECONDS = 0.2


class SettlingConnection(Connection):
    """A connection that gives the controllers and caches inside kube-apiserver time to react to a write."""

    def send(self, request: Request) -> Response:
        response = super().send(request)
        if request.method != "GET" and "dryRun" not in request.path and _WATCHED_PATH.search(request.path):
            time.sleep(_SETTLE_SECONDS)
        return response


def record_case(server: Connection, case: JsonObject) -> None:
    """Replace the responses of a case, and print the changes, which `git diff` cannot show for a compressed file."""
    responses = []
    for (request, new), recorded in zip_longest(play(server, case), case.get("responses", ())):
        old = Response(**recorded) if recorded else new
        changes = Exchange(request, old, new).differences()
        for change in changes:
            print(f"{request.method} {request.path}: {change.path}\n- {change.real}\n+ {change.simulated}")
        # Go reports the errors of a map, such as labels, in random order. Keep the recorded one.
        responses.append(old if all(change.path.endswith(".order") for change in changes) else new)
    case["responses"] = [asdict(response) for response in responses]


def main(arguments: list[str]) -> None:
    parser = argparse.ArgumentParser(
        prog="python -m tools.record_objects", description=__doc__, formatter_class=argparse.RawTextHelpFormatter
    )
    parser.add_argument("file", nargs="?", type=Path, help="Add and record only the cases in this file.")
    file = parser.parse_args(arguments).file
    added = yaml.safe_load(file.read_bytes()) if file else []
    if unknown := {case["topic"] for case in added}.difference(TOPICS):
        parser.error(f"unknown topics {sorted(unknown)}; choose from {', '.join(TOPICS)}")
    cases = name_cases([*load_cases().values(), *added])
    with (
        tempfile.TemporaryDirectory() as directory,
        running_real_server(Path(directory)) as real,
        closing(SettlingConnection(real.url, real.token, real.tls)) as server,
        tempfile.TemporaryDirectory() as simulator_directory,
        running_simulator(Path(simulator_directory)) as simulator,
    ):
        for case_id in list(cases)[-len(added) :] if added else cases:
            record_case(server, cases[case_id])
            update_known_gaps(case_id, find_differences(simulator, cases[case_id]))
    RECORDING.write_bytes(lzma.compress(b"".join(orjson.dumps(case) + b"\n" for case in cases.values())))


if __name__ == "__main__":
    main(sys.argv[1:])
