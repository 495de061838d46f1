"""Upload a snapshot to a simulator, split into parts that fit the request size limit."""

import asyncio
import re
from collections.abc import Awaitable, Callable, Iterator, Sequence
from dataclasses import dataclass, field
from itertools import count
from typing import NamedTuple

from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.sim import API_VERSION, GROUP, VERSION
from kube32_sim.features.snapshot import CONFLICT_HINT
from kube32_sim.features.snapshot.reader import MAX_ERRORS, SnapshotContents
from kube32_sim.features.snapshot.save import RestClient
from kube32_sim.options import CommandError

MAX_PART_BYTES = 2_500_000  # after JSON escaping; leaves room for the rest of the request body
_LINE_PATH_PATTERN = re.compile(r"spec\.lines\[(\d+)\](?:\.(.*))?", re.DOTALL)
_PATH = f"/apis/{GROUP}/{VERSION}/snapshots"


@dataclass(frozen=True, slots=True)
class LoadOptions:
    """Options of `snapshot load`."""

    on_conflict: str = "Fail"
    strict: bool = False
    leave_nodes: bool = False
    dry_run: bool = False


@dataclass(slots=True)
class LoadResult:
    """Object counts and notes that the server reports for an import."""

    loaded: int = 0
    replaced: int = 0
    notes: list[str] = field(default_factory=list)


async def load(
    client: RestClient, name: str, objects: SnapshotContents, options: LoadOptions, progress: Callable[[int], None]
) -> LoadResult:
    """Upload and import a snapshot under `name`, calling `progress` with each part's object count.

    Raises:
        CommandError: Objects are invalid or conflict, in which case the message lists their source locations.
        ApiError: The server rejected the request for another reason.
        UnreachableError: The server cannot be reached.
    """
    problems: list[str] = []
    hint = ""
    response: JsonObject = {}
    parts = _split_parts(objects, options)
    part = next(parts, None)
    while part is not None:
        spec = part.spec | {"more": part.spec["more"] or bool(problems)}
        body = {"apiVersion": API_VERSION, "kind": "Snapshot", "metadata": {"name": name}, "spec": spec}
        request = client.request("POST", _PATH, {"dryRun": "All"} if options.dry_run else None, body=body)
        # Build the next part while the server validates this one.
        outcome, next_part = await asyncio.gather(_await_result_or_error(request), asyncio.to_thread(next, parts, None))
        if isinstance(outcome, ApiError):
            messages = list_problems(outcome, objects)
            if not messages:
                raise outcome
            problems += messages
            if outcome.code != 422:
                hint = f"; {CONFLICT_HINT}" if outcome.code == 409 else ""
                break
        else:
            response = outcome
        progress(part.lines)
        part = next_part
    if problems:
        raise CommandError(format_problems(problems) + hint)
    status = response["status"]
    notes = [*list_gaps(objects), *(status.get("notes") or ())]
    return LoadResult(status.get("loaded", 0), status.get("replaced", 0), notes)


def format_problems(problems: Sequence[str]) -> str:
    """Return the message for a refused snapshot, which has a line for each of the first problems."""
    omitted = len(problems) - MAX_ERRORS
    return "\n".join([*problems[:MAX_ERRORS], *([f"and {omitted} more"] if omitted > 0 else []), "nothing was loaded"])


def list_gaps(objects: SnapshotContents) -> list[str]:
    """Describe what was left out when the files were saved."""
    hidden = "the Secrets have placeholders for values, because the snapshot was saved without --with-secrets"
    return [*objects.left_out, *([hidden] if objects.header.get("hiddenSecrets") else [])]


class _UploadPart(NamedTuple):
    """The spec of one request and the number of objects in it."""

    spec: JsonObject
    lines: int


def _split_parts(objects: SnapshotContents, options: LoadOptions) -> Iterator[_UploadPart]:
    """Yield the parts in which a snapshot is uploaded. An empty snapshot has one empty part."""
    ends = _iter_part_boundaries(objects.lines)
    start = 0
    end = next(ends)
    for number in count():
        next_end = next(ends, None)
        lines = b"\n".join(objects.lines[start:end]).decode()
        spec: JsonObject = {"part": number, "more": next_end is not None, "lines": lines}
        if next_end is None:
            yield _UploadPart(spec | build_import_spec(objects, options), end - start)
            return
        yield _UploadPart(spec, end - start)
        start = end
        end = next_end


def build_import_spec(objects: SnapshotContents, options: LoadOptions) -> JsonObject:
    """Return the spec fields that apply to the whole import, which are sent with the last part."""
    return {
        "time": objects.time,
        "profile": objects.profile,
        **{name: objects.header[name] for name in ("scheduler", "firmware") if name in objects.header},
        "complete": objects.is_complete,
        "foreign": objects.needs_conversion,
        "onConflict": options.on_conflict,
        "strict": options.strict,
        "leaveNodes": options.leave_nodes,
    }


def _iter_part_boundaries(lines: Sequence[bytes]) -> Iterator[int]:
    """Yield the exclusive end index of each part."""
    size = 0
    for number, line in enumerate(lines):
        escaped_size = len(line) + line.count(b'"') + line.count(b"\\") + 2  # JSON escapes quotes and backslashes.
        if size and size + escaped_size > MAX_PART_BYTES:
            yield number
            size = 0
        size += escaped_size
    yield len(lines)


async def _await_result_or_error(request: Awaitable[JsonObject]) -> JsonObject | ApiError:
    try:
        return await request
    except ApiError as error:
        return error


def list_problems(error: ApiError, objects: SnapshotContents) -> list[str]:
    """Return a message for each cause of an error, prefixed with a source location if it names an object."""
    problems = []
    for cause in (error.details or {}).get("causes") or ():
        match = _LINE_PATH_PATTERN.fullmatch(cause.get("field", ""))
        message = cause.get("message", "")
        if match is None:
            problems.append(message)
        elif int(match[1]) < len(objects.sources):
            path = f": {match[2]}" if match[2] else ""
            problems.append(f"{objects.sources[int(match[1])]}{path}: {message}")
    return problems
