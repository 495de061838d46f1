"""Test reading and writing snapshot files."""

import gzip
import io
import os
import stat
import sys
from collections.abc import Callable
from pathlib import Path
from types import SimpleNamespace

import orjson
import pytest

from kube32_sim.apimachinery.serializer import yamltext
from kube32_sim.features.snapshot.files import open_writer
from kube32_sim.features.snapshot.reader import read_snapshot
from kube32_sim.options import CommandError
from tests.support.objects import namespaced_config_map
from tests.support.snapshots import KIND

A, B = namespaced_config_map("a"), namespaced_config_map("b")
HEADER = {"apiVersion": "sim.kube32.io/v1alpha1", "kind": "Snapshot"}
DEFINITION = {"apiVersion": "apiextensions.k8s.io/v1", "kind": "CustomResourceDefinition", "metadata": {"name": "x"}}


def names(*files: Path | str) -> list[str]:
    return [orjson.loads(line)["metadata"]["name"] for line in read_snapshot([str(file) for file in files]).lines]


def lines(*objects: object) -> bytes:
    return b"\n".join(orjson.dumps(obj) for obj in objects) + b"\n"


def test_json_yaml_list_and_gzip_formats_are_read(tmp_path: Path) -> None:
    generic_list = {"apiVersion": "v1", "kind": "List", "items": [A, B]}
    typed = {"apiVersion": "v1", "kind": "ConfigMapList", "items": [{"metadata": {"name": "a"}}]}
    for name, data in {
        "lines.jsonl": lines(A, B),
        "crlf.jsonl": lines(A, B).replace(b"\n", b"\r\n"),
        "spaced.jsonl": b"\n" + lines(A) + b"\n \n" + lines(B).rstrip(),
        "similar-kinds.jsonl": lines(A | {"kind": "Snapshot", "items": []}, B | {"kind": "AllowList"}),
        "list.json": orjson.dumps(generic_list, option=orjson.OPT_INDENT_2),
        "one-line.json": orjson.dumps(generic_list),
        "two.json": orjson.dumps(A, option=orjson.OPT_INDENT_2) + b"\n" + orjson.dumps(B, option=orjson.OPT_INDENT_2),
        "list.yaml": b"apiVersion: v1\nkind: List\nitems:\n- " + lines(A) + b"- " + lines(B),
        "two.yaml": b"---\n" + lines(A) + b"---\n" + lines(B),
        "between.yaml": lines(A) + b"---\n" + lines(B),
        "ended.yaml": lines(A) + b"...\n---\n# the other\n" + lines(B) + b"...\n",
        "commented.yaml": lines(A) + b"# the other\n---\n" + lines(B).replace(b"\n", b"\r\n"),
        "packed": gzip.compress(lines(A, B)),
    }.items():
        (tmp_path / name).write_bytes(data)
        assert names(tmp_path / name) == ["a", "b"], name
    (tmp_path / "typed.json").write_bytes(orjson.dumps(typed))
    (line,) = read_snapshot([str(tmp_path / "typed.json")]).lines
    assert orjson.loads(line) == {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "a"}}


def test_crds_are_ordered_first(tmp_path: Path) -> None:
    (tmp_path / "one").write_bytes(lines(A))
    (tmp_path / "two").write_bytes(lines(B, DEFINITION))
    assert names(tmp_path / "one", tmp_path / "two") == ["x", "a", "b"]
    assert [str(source) for source in read_snapshot([str(tmp_path / "two")]).sources] == [
        f"{tmp_path}/two, line 2",
        f"{tmp_path}/two, line 1",
    ]


@pytest.mark.parametrize(
    ("data", "message"),
    [
        (lines(A) + b'{"kind":', "line 2: invalid JSON"),
        (lines(A) + b"[]", "document 2: expected an object"),
        (lines(A) + b'{"apiVersion":"v1","kind":"ConfigMap","x":"\xff"}', "line 2: the text is not UTF-8"),
        (lines(A) + b'{"apiVersion":"v1","kind":"List","items":7}', "line 2: items: must be an array"),
        (b"a: [", "document 1: "),
        (b"kind: List\nitems: [7]", "document 1, items[0]: expected an object"),
        (b"---\na: 1\n---\nb: [\n", "document 2: "),
        (b"", "the file is empty"),
        (gzip.compress(lines(A), mtime=0)[:-9], "the gzip data is corrupt"),
    ],
)
def test_corrupt_file_error_includes_path_and_location(tmp_path: Path, data: bytes, message: str) -> None:
    file = tmp_path / "state"
    file.write_bytes(data)
    with pytest.raises(CommandError) as caught:
        read_snapshot([str(file)])
    assert str(caught.value).startswith(f"{file}")
    assert message in str(caught.value)


def test_missing_file_and_repeated_stdin_are_rejected(tmp_path: Path) -> None:
    with pytest.raises(CommandError, match="gone: No such file or directory"):
        read_snapshot([str(tmp_path / "gone")])
    with pytest.raises(CommandError, match="standard input can be read only once"):
        read_snapshot(["-", "-"])


def test_standard_input_is_read(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(sys, "stdin", SimpleNamespace(buffer=io.BytesIO(lines(A, B))))
    objects = read_snapshot(["-"])
    assert [str(source) for source in objects.sources] == ["stdin, line 1", "stdin, line 2"]


def test_time_is_inferred_for_file_without_header() -> None:
    objects = read_snapshot([KIND])
    assert (objects.time, objects.needs_conversion, objects.is_complete) == ("2026-03-02T10:15:03Z", True, False)


def test_combined_snapshots_keep_only_the_latest_time_and_a_common_profile(tmp_path: Path) -> None:
    def write(year: str, profile: str, **fields: str) -> str:
        spec = {"time": f"{year}-01-01T00:00:00Z", "profile": profile, "complete": True, **fields}
        (tmp_path / year).write_bytes(lines({**HEADER, "spec": spec}, A))
        return str(tmp_path / year)

    boards = [write("2026", "kube32"), write("2027", "kube32")]
    assert read_snapshot(boards[:1]).time == "2026-01-01T00:00:00Z"
    assert read_snapshot(boards).header == {"time": "2027-01-01T00:00:00Z", "profile": "kube32"}
    assert not read_snapshot([boards[0], KIND]).is_complete
    with pytest.raises(CommandError, match="different profiles cannot be combined"):
        read_snapshot([*boards, write("2028", "kubernetes")])
    released = write("2029", "kube32", firmware="0.1")
    assert read_snapshot([released, KIND]).header["firmware"] == "0.1"
    with pytest.raises(CommandError, match="different firmwares cannot be combined"):
        read_snapshot([*boards, released])


def write_snapshot(file: Path, *objects: object) -> bytes:
    with open_writer(str(file)) as writer:
        for obj in ({**HEADER, "spec": {"objects": len(objects), "complete": True}}, *objects):
            writer.write(obj)
    return file.read_bytes()


@pytest.mark.parametrize("name", ["state.jsonl", "state.yaml"])
def test_snapshot_that_is_cut_off_at_any_byte_is_refused(tmp_path: Path, name: str) -> None:
    file = tmp_path / name
    data = write_snapshot(file, A, B)
    assert read_snapshot([str(file)]).is_complete
    # A shorter file is not recognizable as a snapshot, and is rejected later as an invalid object.
    for end in range(data.index(b"Snapshot") + len(b"Snapshot"), len(data.rstrip())):
        file.write_bytes(data[:end])
        with pytest.raises(CommandError):
            read_snapshot([str(file)])


@pytest.mark.parametrize(
    ("name", "count", "object_start"),
    [("state.jsonl", b'"objects":2,', b"\n{"), ("state.yaml", b"  objects: 2\n", b"\n---")],
)
def test_cut_off_snapshot_is_read_once_all_of_the_advice_is_followed(
    tmp_path: Path, name: str, count: bytes, object_start: bytes
) -> None:
    file = tmp_path / name
    data = write_snapshot(file, A, B)[:-10]
    file.write_bytes(data)
    with pytest.raises(CommandError, match=r"1 of 2 saved objects.*`objects` from its header, and the unfinished last"):
        read_snapshot([str(file)])

    file.write_bytes(data.replace(count, b""))
    with pytest.raises(CommandError, match="its last object is unfinished"):
        read_snapshot([str(file)])

    file.write_bytes(data.replace(count, b"").rpartition(object_start)[0])
    assert names(file) == ["a"]


@pytest.mark.parametrize("count", ["2", 2.0, [2]])
def test_count_that_is_not_an_integer_does_not_skip_the_check(tmp_path: Path, count: object) -> None:
    file = tmp_path / "state.jsonl"
    file.write_bytes(lines({**HEADER, "spec": {"objects": count}}, A))
    with pytest.raises(CommandError, match=r"line 1: spec\.objects must be an integer"):
        read_snapshot([str(file)])


def test_other_file_does_not_hide_that_a_snapshot_lost_an_object(tmp_path: Path) -> None:
    file = tmp_path / "state.jsonl"
    file.write_bytes(write_snapshot(file, A, B).replace(lines(A), b""))
    with pytest.raises(CommandError, match=r"state.jsonl: the snapshot is incomplete: it has 1 of 2 .* its header$"):
        read_snapshot([KIND, str(file)])


@pytest.mark.parametrize(
    ("name", "edit"),
    [
        ("state.jsonl", bytes.rstrip),
        ("state.yaml", lambda data: data.replace(b"...\n", b"")),
        ("state.yaml", lambda data: data.replace(b"\n", b"\r\n")),
        ("state.yaml", lambda data: data + b"---\n" + lines(namespaced_config_map("c"))),
    ],
)
def test_edited_snapshot_has_lost_nothing(tmp_path: Path, name: str, edit: Callable[[bytes], bytes]) -> None:
    file = tmp_path / name
    file.write_bytes(edit(write_snapshot(file, A, B)))
    assert names(file)[:2] == ["a", "b"]


def test_older_snapshot_without_a_count_is_not_known_to_be_complete(tmp_path: Path) -> None:
    file = tmp_path / "state.jsonl"
    file.write_bytes(lines({**HEADER, "spec": {"complete": True}}, A))
    contents = read_snapshot([str(file)])
    assert not contents.is_complete


@pytest.mark.parametrize("kind", ["AllowList", "List"])
def test_custom_resource_whose_kind_ends_in_list_is_one_object(tmp_path: Path, kind: str) -> None:
    write_snapshot(tmp_path / "state.jsonl", A | {"apiVersion": "example.com/v1", "kind": kind, "items": []})
    assert names(tmp_path / "state.jsonl") == ["a"]


def test_yaml_snapshot_may_have_an_object_that_is_too_large_for_a_request(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(yamltext, "MAX_NODES", 100)
    write_snapshot(tmp_path / "state.yaml", A | {"spec": [0] * 100})
    assert names(tmp_path / "state.yaml") == ["a"]


def test_file_is_written_atomically(tmp_path: Path) -> None:
    file = tmp_path / "state.jsonl"
    with open_writer(str(file)) as writer:
        writer.write(HEADER)
        writer.write(A)
    assert stat.S_IMODE(file.stat().st_mode) == 0o600
    with pytest.raises(TypeError), open_writer(str(file)) as writer:
        writer.write({"it": object()})
    assert names(file) == ["a"]
    assert [path.name for path in tmp_path.iterdir()] == ["state.jsonl"]
    with pytest.raises(CommandError, match="No such file or directory"), open_writer(str(tmp_path / "no" / "where")):
        pass


@pytest.mark.parametrize(
    "content",
    [
        b"apiVersion: v1\nkind: Config\n",
        orjson.dumps(A),
        b"apiVersion: snapshot.storage.k8s.io/v1\nkind: Snapshot\n",
        b"apiVersion: sim.kube32.io/v1alpha1\nkind: FaultScenario\n",
        gzip.compress(b"an archive", mtime=0),
        b"\x1f\x8b damaged",
    ],
)
def test_snapshot_does_not_replace_another_file(tmp_path: Path, content: bytes) -> None:
    (file := tmp_path / "file").write_bytes(content)
    (link := tmp_path / "link").symlink_to(file)
    (indirect_link := tmp_path / "indirect-link").symlink_to("typo/../file")
    for path in (file, link, tmp_path / "typo/../file", tmp_path / "file/../file", indirect_link):
        with pytest.raises(CommandError, match=f"{path} is not a snapshot"), open_writer(str(path)):
            pass
    assert file.read_bytes() == content


def test_snapshot_does_not_replace_a_pipe_behind_a_missing_directory(tmp_path: Path) -> None:
    os.mkfifo(tmp_path / "pipe")
    with pytest.raises(CommandError, match="is a pipe"), open_writer(f"{tmp_path}/typo/../pipe"):
        pass
    assert (tmp_path / "pipe").is_fifo()


def test_snapshot_does_not_replace_a_file_that_appears_meanwhile(tmp_path: Path) -> None:
    notes = tmp_path / "notes.txt"
    with pytest.raises(CommandError, match="is not a snapshot"), open_writer(str(notes)):
        notes.write_text("mine")
    assert notes.read_text() == "mine"
    assert list(tmp_path.iterdir()) == [notes]


def test_snapshot_behind_a_missing_directory_is_created_and_replaced(tmp_path: Path) -> None:
    for obj in (A, B):
        with open_writer(f"{tmp_path}/typo/../state.jsonl") as writer:
            writer.write(HEADER)
            writer.write(obj)
    assert names(tmp_path / "state.jsonl") == ["b"]


def test_decompression_bomb_is_rejected(tmp_path: Path) -> None:
    file = tmp_path / "state.gz"
    file.write_bytes(gzip.compress(b" " * (1 << 20), mtime=0) * 100)
    with pytest.raises(CommandError, match=r"larger than the limit of \d+ MiB"):
        read_snapshot([str(file)])


def test_yaml_documents_share_one_alias_limit(tmp_path: Path) -> None:
    document = f"---\nkind: ConfigMap\ndata: [&a {'x' * 1000}{', *a' * 1000}]\n"
    file = tmp_path / "state.yaml"
    file.write_text(document * 3)
    assert len(read_snapshot([str(file)]).lines) == 3
    file.write_text(document * 4)
    with pytest.raises(CommandError, match=r"document 4: .* aliases expand to more than"):
        read_snapshot([str(file)])


@pytest.mark.parametrize(
    ("suffix", "verb"), [("", "is"), ("-wal", "is part of"), ("-shm", "is part of"), ("-journal", "is part of")]
)
def test_snapshot_does_not_replace_a_file_of_a_database(tmp_path: Path, suffix: str, verb: str) -> None:
    file = tmp_path / f"cluster.db{suffix}"
    file.write_bytes(b"recent writes")
    (tmp_path / "cluster.db").write_bytes(b"SQLite format 3\0pages")
    content = file.read_bytes()
    with pytest.raises(CommandError, match=f"{verb} a SQLite database"), open_writer(str(file)):
        pass
    assert file.read_bytes() == content


@pytest.mark.parametrize("name", ["typo/../cluster.db-wal", "link"])
def test_snapshot_does_not_replace_an_empty_log_under_another_name(tmp_path: Path, name: str) -> None:
    (tmp_path / "cluster.db").write_bytes(b"SQLite format 3\0pages")
    (tmp_path / "cluster.db-wal").touch()
    (tmp_path / "link").symlink_to("cluster.db-wal")
    with pytest.raises(CommandError, match="is part of a SQLite database"), open_writer(str(tmp_path / name)):
        pass


def test_name_selects_the_format_and_destination(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    for name in ("-", str(tmp_path / "state.yaml.gz")):
        with open_writer(name) as writer:
            writer.write({"kind": "Pod"})
    assert capsys.readouterr().out == '{"kind":"Pod"}\n'
    assert gzip.decompress((tmp_path / "state.yaml.gz").read_bytes()) == b"---\nkind: Pod\n...\n"
