"""docs/node-failure.md is run as it stands, and prints what it says: on the virtual clock to the letter.

After a change that is meant, `python -m tests.e2e.docs.test_node_failure` writes the page anew.
"""

from __future__ import annotations

import tempfile
from pathlib import Path

import pytest

from tests.e2e.docs.transcripts import parts, played, transcript
from tests.support.documents import timeless
from tests.support.servers import CLONE

pytestmark = pytest.mark.slow

PAGE = CLONE / "docs/node-failure.md"


def test_the_story_on_the_virtual_clock(tmp_path: Path) -> None:
    story, _ = parts(PAGE.read_text(encoding="utf-8"))
    assert len(story.commands) > 25
    assert transcript(played(story, tmp_path / "virtual")) == transcript(story.commands)


def test_the_story_in_real_time(tmp_path: Path) -> None:
    _, story = parts(PAGE.read_text(encoding="utf-8"))
    assert len(story.commands) > 5
    assert timeless(transcript(played(story, tmp_path / "real"))) == timeless(transcript(story.commands))


def write_anew() -> None:
    page, place = PAGE.read_text(encoding="utf-8"), 0
    with tempfile.TemporaryDirectory() as directory:
        for number, part in enumerate(list(parts(page))):
            for before, after in zip(part.commands, played(part, Path(directory, str(number))), strict=True):
                old, new = transcript([before]), transcript([after])
                place = page.index(old, place)
                page = page[:place] + new + page[place + len(old) :]
                place += len(new)
    PAGE.write_text(page, encoding="utf-8")


if __name__ == "__main__":
    write_anew()
