"""Test that a List which is parsed in batches gives the same objects and errors as one that is parsed whole."""

import json
import subprocess
import sys
from collections.abc import Callable
from functools import partial
from pathlib import Path

import pytest
import yaml

from kube32_sim.features.snapshot import large_lists, memory
from kube32_sim.features.snapshot.reader import read_snapshot
from kube32_sim.options import CommandError

DATA = {"script": "items:\n- a && b\n\n", "html": "a &amp; b", "owner": "\U0001f680"}
ITEMS = [
    {"apiVersion": "v1", "data": dict(DATA), "kind": "ConfigMap", "metadata": {"name": f"c{n}", "finalizers": ["a"]}}
    for n in range(100)
]
LIST = {"apiVersion": "v1", "items": ITEMS, "kind": "List"}
to_json = partial(json.dumps, indent=4, ensure_ascii=False)
to_yaml = partial(yaml.safe_dump, allow_unicode=True)


@pytest.fixture(autouse=True)
def small_batches(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(large_lists, "MAX_FILE_BYTES", 1000)
    monkeypatch.setattr(large_lists, "_BATCH_BYTES", 300)


def read(directory: Path, text: str) -> list[object]:
    file = directory / "export"
    file.write_bytes(text.encode())
    return [json.loads(line) for line in read_snapshot([str(file)]).lines]


@pytest.mark.parametrize("newline", ["\n", "\r\n"])
@pytest.mark.parametrize("encode", [to_json, partial(json.dumps, indent=2), to_yaml])
def test_list_is_read_although_it_is_too_large_to_parse_at_once(tmp_path, monkeypatch, encode, newline: str) -> None:
    monkeypatch.setattr(memory, "MAX_PARSING_MEMORY", 100_000)
    assert read(tmp_path, encode(LIST).replace("\n", newline)) == ITEMS


def test_each_of_several_lists_is_read(tmp_path: Path) -> None:
    assert read(tmp_path, f"{to_json(LIST)}\n{to_json(LIST)}\n---\n{to_yaml(LIST)}") == ITEMS * 3


def test_last_string_of_each_batch_keeps_its_line_breaks(tmp_path: Path) -> None:
    text = "apiVersion: v1\nitems:\n" + "  - script: |+\n      a\n\n" * 100 + "kind: PodList\n"
    assert read(tmp_path, text) == [{"apiVersion": "v1", "kind": "Pod", "script": "a\n\n"}] * 100


@pytest.mark.parametrize("end", ["\n    ]", "]"])
def test_list_in_another_layout_is_read(tmp_path: Path, end: str) -> None:
    items = ",\n".join(map(to_json, ITEMS))
    assert read(tmp_path, f'{{\n    "items": [\n{items}{end}, "apiVersion": "v1", "kind": "List"}}') == ITEMS


def test_item_may_refer_to_an_anchor_in_another(tmp_path: Path) -> None:
    items = [item | {"data": DATA} for item in ITEMS]
    assert read(tmp_path, to_yaml(LIST | {"items": items})) == ITEMS


@pytest.mark.parametrize(("encode", "name"), [(to_json, '"c70"'), (to_yaml, "c70")])
def test_syntax_error_names_its_line_in_the_file(tmp_path: Path, encode: Callable[[object], str], name: str) -> None:
    text = encode(LIST).replace(name, "@")
    line = text.count("\n", 0, text.index("@")) + 1
    with pytest.raises(CommandError, match=f"line {line}: "):
        read(tmp_path, text)


@pytest.mark.parametrize(("encode", "message"), [(to_json, "invalid JSON"), (to_yaml, "it may have been cut off")])
def test_list_that_was_cut_off_is_refused(tmp_path: Path, encode: Callable[[object], str], message: str) -> None:
    with pytest.raises(CommandError, match=message):
        read(tmp_path, encode(LIST).partition("c70")[0])


@pytest.mark.skipif(sys.platform != "linux", reason="only Linux enforces a limit on addresses")
def test_parsing_stops_with_an_error_before_memory_runs_out() -> None:
    script = (
        "import orjson; from kube32_sim.features.snapshot.memory import check_headroom\n"
        "line = orjson.dumps([[[]]] * 1000)\n"
        "values = [orjson.loads(piece) for piece in check_headroom([line] * 100_000)]"
    )
    command = ["prlimit", "--as=200000000", sys.executable, "-c", script]
    result = subprocess.run(command, capture_output=True, text=True, check=False)
    assert result.returncode == 1
    assert "in check_headroom" in result.stderr
