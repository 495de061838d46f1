"""Sending objects to a simulator: in parts that a request can hold, all under one name."""

from __future__ import annotations

import asyncio
import re
from collections.abc import Awaitable, Callable, Iterator, Sequence
from dataclasses import dataclass, field
from itertools import count
from typing import NamedTuple

from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.sim import API_VERSION, GROUP, VERSION
from kube32_sim.features.snapshot.reader import MAX_ERRORS, SnapshotContents
from kube32_sim.features.snapshot.save import RestClient
from kube32_sim.options import CommandError

MAX_PART_BYTES = 2_500_000
"""Bytes of a part, as JSON has them: a body may have some more."""
CONFLICT_HINT = "--on-conflict skip leaves what is there, --on-conflict replace takes the snapshot's instead"
_LINE_PATH_PATTERN = re.compile(r"spec\.lines\[(\d+)\](?:\.(.*))?", re.DOTALL)
_PATH = f"/apis/{GROUP}/{VERSION}/snapshots"


@dataclass(frozen=True, slots=True)
class LoadOptions:
    on_conflict: str = "Fail"
    strict: bool = False
    leave_nodes: bool = False
    dry_run: bool = False


@dataclass(slots=True)
class LoadResult:
    loaded: int = 0
    replaced: int = 0
    notes: list[str] = field(default_factory=list)


async def load(
    client: RestClient, name: str, objects: SnapshotContents, options: LoadOptions, progress: Callable[[int], None]
) -> LoadResult:
    """name: under which the parts belong together.  progress: told how many objects more were sent.

    Raises CommandError, which tells of every object with a problem, ApiError and Unreachable.
    """
    problems: list[str] = []
    advice = ""
    answer: JsonObject = {}
    parts = _split_parts(objects, options)
    part = next(parts, None)
    while part is not None:
        spec = part.spec | {"more": part.spec["more"] or bool(problems)}
        body = {"apiVersion": API_VERSION, "kind": "Snapshot", "metadata": {"name": name}, "spec": spec}
        asking = client.ask("POST", _PATH, {"dryRun": "All"} if options.dry_run else None, body=body)
        # while the simulator looks at a part the next one is made
        outcome, following = await asyncio.gather(_result_or_error(asking), asyncio.to_thread(next, parts, None))
        if isinstance(outcome, ApiError):
            found = list(_format_errors(outcome, objects))
            if not found:
                raise outcome
            problems += found
            if outcome.code != 422:
                advice = f"; {CONFLICT_HINT}" if outcome.code == 409 else ""
                break
        else:
            answer = outcome
        progress(part.lines)
        part = following
    if problems:
        more = len(problems) - MAX_ERRORS
        told = [*problems[:MAX_ERRORS], *([f"and {more} more"] if more > 0 else []), f"nothing was loaded{advice}"]
        raise CommandError("\n".join(told))
    status = answer["status"]
    return LoadResult(status.get("loaded", 0), status.get("replaced", 0), list(status.get("notes") or ()))


class _Part(NamedTuple):
    """lines: how many are in it."""

    spec: JsonObject
    lines: int


def _split_parts(objects: SnapshotContents, options: LoadOptions) -> Iterator[_Part]:
    """At least one.  Each is made when it is asked for, in a thread: it is much that has to be gone through."""
    ends = _part_boundaries(objects.lines)
    start, end = 0, next(ends)
    for number in count():
        following = next(ends, None)
        lines = b"\n".join(objects.lines[start:end]).decode()
        spec: JsonObject = {"part": number, "more": following is not None, "lines": lines}
        if following is None:
            yield _Part(spec | _final_part_spec(objects, options), end - start)
            return
        yield _Part(spec, end - start)
        start, end = end, following


def _final_part_spec(objects: SnapshotContents, options: LoadOptions) -> JsonObject:
    """What the last part says of all of them."""
    return {
        "time": objects.time,
        "complete": objects.complete,
        "foreign": objects.foreign,
        "onConflict": options.on_conflict,
        "strict": options.strict,
        "leaveNodes": options.leave_nodes,
    }


def _part_boundaries(lines: Sequence[bytes]) -> Iterator[int]:
    """Up to which line the parts go."""
    size = 0
    for number, line in enumerate(lines):
        room = len(line) + line.count(b'"') + line.count(b"\\") + 2  # as a text within JSON
        if size and size + room > MAX_PART_BYTES:
            yield number
            size = 0
        size += room
    yield len(lines)


async def _result_or_error(asking: Awaitable[JsonObject]) -> JsonObject | ApiError:
    try:
        return await asking
    except ApiError as error:
        return error


def _format_errors(error: ApiError, objects: SnapshotContents) -> Iterator[str]:
    """What is wrong with which objects, by where they stand in their files."""
    for cause in (error.details or {}).get("causes") or ():
        place = _LINE_PATH_PATTERN.fullmatch(cause.get("field", ""))
        message = cause.get("message", "")
        if place is None:
            yield message
        elif int(place[1]) < len(objects.sources):
            path = f": {place[2]}" if place[2] else ""
            yield f"{objects.sources[int(place[1])]}{path}: {message}"
