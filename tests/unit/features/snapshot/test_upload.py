"""Test uploading a snapshot in pipelined parts."""

from collections.abc import Mapping
from typing import Any

import orjson
import pytest

from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.features.snapshot import load as loading
from kube32_sim.features.snapshot.load import LoadOptions, LoadResult, load
from kube32_sim.features.snapshot.reader import SnapshotContents, SourceLocation
from kube32_sim.options import CommandError
from tests.support.objects import namespaced_config_map
from tests.support.waiting import eventually


class Lines(list[bytes]):
    """A list that tracks in `taken` how many lines have been sliced into parts."""

    taken = 0

    def __getitem__(self, index: Any) -> Any:
        if isinstance(index, slice):
            self.taken = index.stop
        return super().__getitem__(index)


class Simulator:
    """A fake server that records each part and rejects the zero-based `invalid_line`."""

    def __init__(self, lines: Lines, invalid_line: int = -1) -> None:
        self.sent: list[JsonObject] = []
        self.ahead: list[int] = []  # lines prepared for the next part during each request
        self._lines, self._invalid_line = lines, invalid_line

    async def request(
        self, method: str, path: str, query: Mapping[str, str] | None = None, *, body: JsonObject | None = None
    ) -> JsonObject:
        assert body is not None
        spec = body["spec"]
        first = sum(len(other["lines"].splitlines()) for other in self.sent)
        self.sent.append(spec)
        after = first + len(spec["lines"].splitlines())
        if after < len(self._lines):
            await eventually(lambda: self._lines.taken > after, "the next part is prepared")
            self.ahead.append(self._lines.taken - after)
        if first <= self._invalid_line < after:
            cause = {"field": f"spec.lines[{self._invalid_line}].data", "message": "is wrong"}
            raise ApiError(422, "Invalid", "", {"causes": [cause]})
        return {"status": {"loaded": after}}


@pytest.fixture
def lines(monkeypatch: pytest.MonkeyPatch) -> Lines:
    """Seven lines, with a size limit that allows three per part."""
    result = Lines(orjson.dumps(namespaced_config_map(f"c-{number}")) for number in range(7))
    monkeypatch.setattr(loading, "MAX_PART_BYTES", 4 * len(result[0]))
    return result


async def send(simulator: Simulator, lines: Lines) -> LoadResult:
    objects = SnapshotContents(
        lines,
        [SourceLocation("a.jsonl", number) for number, _ in enumerate(lines, 1)],
        {"complete": True, "objects": len(lines)},
    )
    return await load(simulator, "test", objects, LoadOptions("Skip"), lambda sent: None)


async def test_next_part_is_prepared_during_current_request(lines: Lines) -> None:
    simulator = Simulator(lines)
    assert (await send(simulator, lines)).loaded == 7
    assert simulator.ahead == [3, 1]
    assert [spec["part"] for spec in simulator.sent] == [0, 1, 2]
    assert [spec["more"] for spec in simulator.sent] == [True, True, False]
    assert "\n".join(spec["lines"] for spec in simulator.sent).encode().split(b"\n") == lines
    *parts, last = simulator.sent
    assert (last["onConflict"], last["complete"]) == ("Skip", True)
    assert all("onConflict" not in part for part in parts)


async def test_load_is_not_committed_after_invalid_part(lines: Lines) -> None:
    simulator = Simulator(lines, invalid_line=4)
    with pytest.raises(CommandError, match=r"a.jsonl, line 5: data: is wrong\nnothing was loaded"):
        await send(simulator, lines)
    assert [spec["more"] for spec in simulator.sent] == [True, True, True]


async def test_empty_snapshot_is_sent_as_one_part() -> None:
    lines = Lines()
    simulator = Simulator(lines)
    assert (await send(simulator, lines)).loaded == 0
    assert [spec["lines"] for spec in simulator.sent] == [""]
