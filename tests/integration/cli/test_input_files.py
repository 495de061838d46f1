"""Test that no part of a user's input is dropped silently."""

import gzip
import json
import subprocess
import sys
from collections.abc import Callable
from pathlib import Path
from unittest.mock import Mock

import pytest

from kube32_sim import Cluster
from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.apimachinery.inputs import documents
from kube32_sim.apimachinery.inputs import text as text_input
from kube32_sim.apimachinery.inputs.text import InputError, read_bytes
from kube32_sim.apimachinery.serializer import jsontext
from kube32_sim.apimachinery.serializer.field_validation import format_unknown_field
from kube32_sim.apiserver.authentication.authenticator import read_tokens
from kube32_sim.apiserver.endpoints.responses import build_warning_header
from kube32_sim.client.manifests import ManifestError, load_objects, read_manifests
from kube32_sim.features.snapshot import content, memory, reader
from kube32_sim.options import CommandError, OptionError
from tests.support.commands import CommandResult, RunCommand
from tests.support.file_readers import CONFIG_MAP, NODE, SCENARIO, SNAPSHOT
from tests.support.snapshots import KIND


def write(path: Path, text: str) -> Path:
    path.write_text(text, encoding="utf-8")
    return path


@pytest.mark.parametrize("text", ["", "---\n# Source: chart/empty.yaml\n", "apiVersion: v1\nkind: List\nitems: []\n"])
def test_preview_of_no_object_fails(tmp_path: Path, run_cli: RunCommand, text: str) -> None:
    result = run_cli("preview", "--nodes", "1", "-f", write(tmp_path / "app.yaml", text))
    assert result.exit_code == 1
    assert "no objects found in" in result.stderr


def test_preview_accepts_an_empty_file_among_others(tmp_path: Path, run_cli: RunCommand) -> None:
    files = write(tmp_path / "a.yaml", ""), write(tmp_path / "b.yaml", CONFIG_MAP)
    assert run_cli("preview", "--nodes", "1", "-f", *files).exit_code == 0


@pytest.mark.parametrize("source", ["", "\n", ["# nothing\n", "\n"]])
def test_applying_text_without_an_object_fails(source: str | list[str]) -> None:
    with pytest.raises(ValueError, match="no objects found in the text"):
        list(load_objects(source, ()))


def test_applying_an_empty_file_fails_only_if_it_is_alone(tmp_path: Path) -> None:
    empty = write(tmp_path / "empty.yaml", "")
    assert len(list(load_objects([empty, CONFIG_MAP], ()))) == 1
    with pytest.raises(ValueError, match=r"no objects found in .*empty\.yaml"):
        list(load_objects(empty, ()))


@pytest.mark.parametrize("source", [[], {"apiVersion": "v1", "kind": "List", "items": []}])
def test_applying_an_explicit_empty_list_is_valid(source: object) -> None:
    assert list(load_objects(source, ())) == []


def preview_on(nodes: str, directory: Path, run_cli: RunCommand) -> CommandResult:
    return run_cli("preview", "--nodes", write(directory / "nodes", nodes), "-f", write(directory / "app", CONFIG_MAP))


def test_preview_refuses_a_node_with_a_lowercase_kind(tmp_path: Path, run_cli: RunCommand) -> None:
    result = preview_on(f"{NODE}---\napiVersion: v1\nkind: node\nmetadata: {{name: b}}\n", tmp_path, run_cli)
    assert result.exit_code == 1
    assert 'no matches for kind "node" in version "v1"; did you mean Node in v1?' in result.stderr


@pytest.mark.parametrize("kind", ["node", "Nod", "Machine"])
def test_preview_refuses_an_exported_node_with_a_mistyped_kind(tmp_path: Path, run_cli: RunCommand, kind: str) -> None:
    exported = (
        f"apiVersion: v1\nkind: {kind}\nmetadata: {{name: b, uid: b}}\nstatus: {{allocatable: {{memory: 1Mi}}}}\n"
    )
    result = preview_on(f"{NODE}---\n{exported}", tmp_path, run_cli)
    assert result.exit_code == 1
    assert f'no matches for kind "{kind}"' in result.stderr


def test_preview_accepts_an_exported_kind_of_a_later_kubernetes(tmp_path: Path, run_cli: RunCommand) -> None:
    result = preview_on(
        f"{NODE}---\napiVersion: v1\nkind: NodePool\nmetadata: {{name: b, uid: b}}\n", tmp_path, run_cli
    )
    assert result.exit_code == 0
    assert "NodePool" not in result.stderr


def test_preview_warns_about_another_misspelled_kind(tmp_path: Path, run_cli: RunCommand) -> None:
    result = preview_on(f"{NODE}---\napiVersion: v1\nkind: pod\nmetadata: {{name: b}}\n", tmp_path, run_cli)
    assert 'no matches for kind "pod"' in result.stdout + result.stderr


def test_preview_warns_about_nodes_joined_without_a_separator(tmp_path: Path, run_cli: RunCommand) -> None:
    result = preview_on(NODE + NODE, tmp_path, run_cli)
    assert 'key "metadata" already set' in result.stdout + result.stderr


def test_preview_names_the_broken_line_of_a_snapshot(tmp_path: Path, run_cli: RunCommand) -> None:
    result = preview_on(SNAPSHOT + '{"apiVersion":"v1","kind":"Node",}\n', tmp_path, run_cli)
    assert result.exit_code == 1
    assert "line 3: invalid JSON" in result.stderr


@pytest.mark.parametrize("row", ["token,user,1000", "admin_token,user,uid", "token,alice,alice,admins"])
def test_token_row_that_only_resembles_a_header_is_a_login(tmp_path: Path, row: str) -> None:
    assert list(read_tokens(write(tmp_path / "tokens.csv", row))) == [row.partition(",")[0].encode()]


def test_token_file_with_semicolons_is_refused(tmp_path: Path) -> None:
    with pytest.raises(OptionError, match="line 1: the fields must be separated by commas"):
        read_tokens(write(tmp_path / "tokens.csv", "s3cret;ann;1;dev,ops,qa\n"))


def test_unknown_field_shows_its_no_break_space() -> None:
    # kube-apiserver 1.34 sends this header.
    assert build_warning_header(format_unknown_field("data\u00a0"))[1] == r'299 - "unknown field \"data\\u00a0\""'


def test_other_warnings_escape_unprintable_characters() -> None:
    assert build_warning_header("a\nb")[1] == r'299 - "a\\nb"'


@pytest.mark.parametrize("compress", [bytes, gzip.compress])
def test_only_a_snapshot_may_exceed_the_limit_of_exports(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, compress: Callable[[bytes], bytes]
) -> None:
    monkeypatch.setattr(content, "MAX_EXPORT_BYTES", 1 << 20)
    header, line = SNAPSHOT.encode().splitlines(keepends=True)
    path = tmp_path / "state"
    path.write_bytes(compress(header + line * 30_000))
    assert content.read_content(str(path)) == header + line * 30_000
    path.write_bytes(compress(line * 30_000))
    with pytest.raises(InputError, match="larger than the limit of 1 MiB"):
        content.read_content(str(path))


@pytest.mark.parametrize(("read", "module"), [(read_bytes, text_input), (content.read_content, content)])
def test_file_past_the_limit_is_refused_without_collecting_it(tmp_path, monkeypatch, read, module) -> None:
    monkeypatch.setattr(module, "limit_size", lambda *_: pytest.fail("the content was collected"))
    path = tmp_path / "large"
    with path.open("wb") as file:
        file.truncate(content.MAX_EXPORT_BYTES + 1)
    with pytest.raises(InputError, match="larger than the limit of"):
        read(str(path))


def test_header_of_a_snapshot_does_not_admit_endless_other_text(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(content, "MAX_SAVED_OBJECT_BYTES", 1 << 20)
    with pytest.raises(InputError, match="an object is larger than the limit of 1 MiB"):
        content.read_content(str(write(tmp_path / "state", SNAPSHOT + "y\n" * (2 << 20))))


def test_only_a_snapshot_may_have_an_object_that_is_larger_than_a_manifest(tmp_path, monkeypatch) -> None:
    monkeypatch.setattr(content, "MAX_FILE_BYTES", 1 << 20)
    large = json.dumps({"apiVersion": "v1", "kind": "ConfigMap", "data": {"a": "x" * (3 << 20)}})
    assert content.read_content(str(write(tmp_path / "snapshot", SNAPSHOT + large)))
    with pytest.raises(InputError, match="an object is larger than the limit of 1 MiB"):
        content.read_content(str(write(tmp_path / "export", large)))


@pytest.mark.parametrize("item", ["[[[]]],", '{"":{}},', "- a:\n"])
def test_dense_export_is_refused_by_its_memory_long_before_its_size(tmp_path, monkeypatch, item: str) -> None:
    monkeypatch.setattr(memory, "MAX_PARSING_MEMORY", 20 << 20)
    assert reader.read_snapshot([str(write(tmp_path / "sparse", CONFIG_MAP + " " * (10 << 20)))]).lines
    with pytest.raises(CommandError, match=r"20 MiB of memory; save a snapshot instead"):
        reader.read_snapshot([str(write(tmp_path / "dense", item * 100_000))])


@pytest.mark.parametrize("indent", [None, 4])
def test_export_above_the_limit_of_other_files_is_read_alike(tmp_path, monkeypatch, indent: int | None) -> None:
    items = [{"metadata": {"name": name}, "spec": [1, 2.5, None, "\u00e9"]} for name in "ab"]
    text = json.dumps({"apiVersion": "v1", "kind": "PodList", "items": items}, indent=indent)
    file = str(write(tmp_path / "pods.json", text))
    expected = reader.read_snapshot([file]).lines
    monkeypatch.setattr(documents, "MAX_FILE_BYTES", 10)
    monkeypatch.setattr(reader, "MAX_FILE_BYTES", 10)
    assert reader.read_snapshot([file]).lines == expected
    with pytest.raises(CommandError, match="invalid JSON"):
        reader.read_snapshot([str(write(tmp_path / "cut.json", text[:-5]))])


@pytest.mark.parametrize("item", ["{}", "[ ]", "0", '"a,["'])
def test_manifest_with_too_many_values_is_refused_without_reading_the_rest(monkeypatch, item: str) -> None:
    monkeypatch.setattr(jsontext, "MAX_VALUES", 10)
    (document,) = documents.parse_documents(f"[{f'{item}, ' * 10} the rest")
    assert document.error_message == "line 1: the document contains more than 10 values"


@pytest.mark.parametrize(
    "text",
    [
        json.dumps([{}, []] * 4 + [0]),
        json.dumps({"csv": '",[{' * 20}),
        "[1, 2, 3] " * 10,
        "{csv: '1,2,3,4,5,6,7,8,9,10,11,12'}",
    ],
)
def test_only_the_values_of_one_document_count_for_its_limit(monkeypatch, text: str) -> None:
    monkeypatch.setattr(jsontext, "MAX_VALUES", 10)
    assert {document.error_message for document in documents.parse_documents(text)} == {None}


def test_export_is_refused_by_its_number_of_objects(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(reader, "MAX_EXPORTED_OBJECTS", 10)

    def read(count: int) -> list[bytes]:
        text = json.dumps({"apiVersion": "v1", "kind": "List", "items": [{}] * count})
        return reader.read_snapshot([str(write(tmp_path / "list.json", text))]).lines

    assert len(read(10)) == 10
    with pytest.raises(CommandError, match="more than the limit of 10 objects"):
        read(11)


def test_list_with_too_many_items_is_refused_before_one_is_encoded(tmp_path, monkeypatch) -> None:
    monkeypatch.setattr(reader, "MAX_EXPORTED_OBJECTS", 10)
    monkeypatch.setattr(reader.orjson, "dumps", lambda _: pytest.fail("an item was encoded"))
    with pytest.raises(CommandError, match="more than the limit of 10 objects"):
        reader.read_snapshot([str(write(tmp_path / "list.json", json.dumps({"kind": "List", "items": [{}] * 11})))])


def test_operations_may_be_larger_than_a_manifest(tmp_path: Path, run_cli: RunCommand) -> None:
    file = write(tmp_path / "replay.json", '[["pending"]]' + " " * text_input.MAX_FILE_BYTES)
    assert run_cli("preview", "--operations", file).stdout == "[[]]\n"


def test_operations_are_refused_by_their_memory(tmp_path, run_cli: RunCommand, monkeypatch) -> None:
    monkeypatch.setattr(memory, "MAX_PARSING_MEMORY", 1 << 20)
    result = run_cli("preview", "--operations", write(tmp_path / "dense.json", json.dumps([{}] * 10_000)))
    assert result.exit_code == 1
    assert "more than the limit of 1 MiB of memory; use bulk_nodes" in result.stderr


def test_reading_stops_after_too_many_invalid_documents(tmp_path: Path) -> None:
    with pytest.raises(ManifestError, match=r"document 1002: not read, because there are too many errors$"):
        read_manifests([str(write(tmp_path / "log.json", "[]\n" * 2000))])


def test_command_that_runs_out_of_memory_says_so(run_cli: RunCommand, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(reader, "read_content", Mock(side_effect=MemoryError))
    result = run_cli("snapshot", "load", "state.jsonl", "--server", "http://127.0.0.1:1")
    assert result.exit_code == 1
    assert result.stderr.startswith("kube32-sim: out of memory")


def preview_within_3_gb(*arguments: object) -> subprocess.CompletedProcess[str]:
    command = ["prlimit", "--as=3000000000", sys.executable, "-m", "kube32_sim", "preview", *map(str, arguments)]
    return subprocess.run(command, capture_output=True, text=True, check=False)


@pytest.mark.slow
@pytest.mark.parametrize("item", ["[[[[[[[[[[]]]]]]]]]],", '{"":{"":{"":{}}}},', "{},"])
def test_densest_manifest_below_the_limit_is_refused_within_3_gb(tmp_path: Path, item: str) -> None:
    text = f"[{item * (text_input.MAX_FILE_BYTES // len(item) - 1)}0]"
    result = preview_within_3_gb("--nodes", 2, "-f", write(tmp_path / "dense.json", text))
    assert result.returncode == 1
    assert "contains more than 300000 values" in result.stderr


@pytest.mark.slow
def test_kubectls_export_of_50000_pods_is_previewed_within_3_gb(tmp_path: Path) -> None:
    exported = [json.loads(line) for line in reader.read_snapshot([KIND]).lines]
    node, pod = (next(obj for obj in exported if obj["kind"] == kind) for kind in ("Node", "Pod"))
    # With these variables, a pod has the usual size of one in production, and the file has about 600 MB.
    pod["spec"]["containers"][0]["env"] = [{"name": f"SETTING_{n}", "value": "example"} for n in range(40)]
    pods = [pod | {"metadata": pod["metadata"] | {"name": f"p{n}", "uid": f"u{n}"}} for n in range(50_000)]
    export = json.dumps({"apiVersion": "v1", "items": [node, *pods], "kind": "List"}, indent=4)
    app = write(tmp_path / "app.yaml", "{apiVersion: v1, kind: ConfigMap, metadata: {name: a}}")
    result = preview_within_3_gb("--nodes", write(tmp_path / "pods.json", export), "-f", app)
    assert result.returncode == 0, result.stderr


def test_fault_scenario_with_another_name_is_told_the_right_one(tmp_path: Path, run_cli: RunCommand) -> None:
    file = write(tmp_path / "faults.yaml", SCENARIO + "metadata: {name: flaky}\n")
    result = run_cli("faults", "set", file, "--server", "http://127.0.0.1:1")
    assert result.exit_code == 2
    assert 'metadata.name: Invalid value: "flaky": must be cluster' in result.stderr


@pytest.mark.parametrize("method", ["apply", "create"])
def test_server_tells_the_right_name_of_a_fault_scenario(method: str) -> None:
    scenario = f"apiVersion: sim.kube32.io/v1alpha1\nmetadata: {{name: flaky}}\n{SCENARIO}"
    with Cluster(nodes=0, clock="virtual") as cluster, pytest.raises(ApiError, match="must be cluster"):
        getattr(cluster, method)(scenario)
