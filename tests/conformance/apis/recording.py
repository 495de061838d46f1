"""Read and play the cases that `tools/record_objects.py` records and describes."""

import lzma
from collections.abc import Iterable, Iterator
from contextlib import ExitStack, closing, contextmanager
from dataclasses import replace
from pathlib import Path

import orjson

from kube32_sim import Cluster
from kube32_sim.apimachinery.patch import apply_merge_patch
from kube32_sim.apimachinery.types import JsonObject
from tests.conformance.apiserver.comparison import Exchange, Request, Response
from tests.conformance.apiserver.known_differences import unexplained_differences
from tests.conformance.apiserver.pair import NEWER_ADMISSION, Connection, write_token_file
from tests.conformance.apiserver.samples import SAMPLES
from tests.support.apiserver import bare_cluster
from tests.support.servers import ADMIN_TOKEN

RECORDING = Path(__file__).with_name("objects.jsonl.xz")
TOPICS = (*SAMPLES, "custom-resources", "reviews")


def load_cases() -> dict[str, JsonObject]:
    return name_cases(map(orjson.loads, lzma.decompress(RECORDING.read_bytes()).splitlines()))


def name_cases(cases: Iterable[JsonObject]) -> dict[str, JsonObject]:
    """Return the cases by their ID in `known_gaps.json`, which is `objects/` and their line in the recording."""
    return {f"objects/{number}": case for number, case in enumerate(cases, 1)}


@contextmanager
def running_simulator(directory: Path) -> Iterator[Connection]:
    tokens = write_token_file(directory)
    options = bare_cluster(clock="virtual", token_file=tokens, disable_admission_plugins=NEWER_ADMISSION).options
    with (
        Cluster(options) as cluster,
        closing(Connection(cluster.url, ADMIN_TOKEN)) as connection,
    ):
        yield connection


def find_differences(simulator: Connection, case: JsonObject) -> dict[str, list[str]]:
    """Replay a case, and return by request number the differences that `object_differences.yaml` does not explain."""
    differing = {}
    answers = zip(play(simulator, case), case["responses"], strict=True)
    for number, ((request, response), recorded) in enumerate(answers, 1):
        if differences := unexplained_differences(Exchange(request, Response(**recorded), response)):
            differing[str(number)] = [f"step {number} {request}", *map(str, differences)]
    return differing


def play(server: Connection, case: JsonObject) -> Iterator[tuple[Request, Response]]:
    """Yield each request as sent and its response, without managedFields. Then delete the case's objects."""
    current: JsonObject = {}
    with ExitStack() as cleanup:
        for fields in case["requests"]:
            request = Request(**fields)
            if request.method == "PUT":
                request = replace(request, body=apply_merge_patch(current, request.body))
            response = server.send(request)
            metadata = response.body.get("metadata", {})
            metadata.pop("managedFields", None)
            if "uid" in metadata and "dryRun" not in request.path:
                current = response.body
                if response.code == 201:
                    cleanup.callback(server.delete, f"{request.path}/{metadata['name']}")
            yield request, response
