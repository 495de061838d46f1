"""Tests for reading manifests and reporting their errors."""

import io
import json

import pytest

from kube32_sim.client.manifests import ManifestError, parse_manifests, read_manifests

POD = "apiVersion: v1\nkind: Pod\nmetadata:\n  name: {}\n"


def write(directory, name, text):
    path = directory / name
    path.write_bytes(text if isinstance(text, bytes) else text.encode())
    return str(path)


def problems(*paths, **options):
    with pytest.raises(ManifestError) as caught:
        read_manifests(paths, **options)
    return str(caught.value).splitlines()


def read(tmp_path, text, name="app.yaml"):
    return read_manifests([write(tmp_path, name, text)])


def names(manifests):
    return [manifest.name for manifest in manifests]


def file_errors(tmp_path, text):
    """Return the errors for a file with this content, without the directory prefix."""
    return [line.removeprefix(f"{tmp_path}/") for line in problems(write(tmp_path, "app.yaml", text))]


def test_files_are_read_in_the_order_given(tmp_path):
    paths = [write(tmp_path, name, POD.format(name)) for name in ("b", "a.txt")]
    manifests = read_manifests(paths)
    assert names(manifests) == ["b", "a.txt"]
    assert [manifest.source for manifest in manifests] == [f"{path}, document 1" for path in paths]


def test_directory_expands_to_sorted_manifest_files(tmp_path):
    for name in ("b.yaml", "a.yml", "c.json", "d.txt", "e.yaml.bak"):
        text = json.dumps({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": name}})
        write(tmp_path, name, text)
    (tmp_path / "deeper.yaml").mkdir()
    write(tmp_path / "deeper.yaml", "f.yaml", POD.format("f"))
    assert names(read_manifests([str(tmp_path)])) == ["a.yml", "b.yaml", "c.json"]


def test_a_directory_without_manifests_is_an_error(tmp_path):
    write(tmp_path, "notes.txt", "")
    assert problems(str(tmp_path)) == [
        f"{tmp_path}: no manifests in this directory; expected files ending in .json, .yaml, .yml"
    ]


def test_dash_reads_standard_input_once(monkeypatch, tmp_path):
    monkeypatch.setattr("sys.stdin", io.TextIOWrapper(io.BytesIO(POD.format("a").encode())))
    (manifest,) = read_manifests(["-"])
    assert manifest.source == "standard input, document 1"
    assert problems("-", "-") == ["standard input: can be read only once"]


def test_all_errors_are_reported_together(tmp_path):
    missing, broken = str(tmp_path / "missing.yaml"), write(tmp_path, "broken.yaml", "a: [")
    errors = problems(missing, broken, "https://example.com/app.yaml", "nul\0")
    assert errors[0] == f"{missing}: No such file or directory"
    assert errors[1].startswith(f"{broken}, document 1: yaml: line 1: ")
    assert errors[2].startswith("https://example.com/app.yaml: URLs are not supported; ")
    assert errors[3] == "nul\0: embedded null byte"


def test_suggested_download_command_quotes_the_url():
    [error] = problems("https://example.com/app?a=1&b=2")
    assert "`curl -sSL 'https://example.com/app?a=1&b=2'`" in error


def test_empty_documents_are_skipped(tmp_path):
    text = f"# first\n---\n---\n{POD.format('a')}--- # and more\n\n---\nnull\n---\n{POD.format('b')}---\n"
    assert [(item.name, item.source.rpartition(", ")[2]) for item in read(tmp_path, text)] == [
        ("a", "document 1"),
        ("b", "document 2"),
    ]


def test_yaml_document_markers_split_stream(tmp_path):
    text = (
        "%YAML 1.1\n---\n"
        + POD.format("a")
        + "...\n"
        + POD.format("b")
        + "--- {apiVersion: v1, kind: Pod, metadata: {name: c}}\r\n---\r\n"
        + POD.format("d").replace("\n", "\r\n")
        + 'data: "\n  --- not one"\n'
    )
    assert names(read(tmp_path, text)) == ["a", "b", "c", "d"]


@pytest.mark.parametrize("encoding", ["utf-8-sig", "utf-16"])
def test_byte_order_marks_are_ignored(tmp_path, encoding):
    text = f"{POD.format('a')}---\n{POD.format('b')}"
    assert names(read(tmp_path, text.encode(encoding))) == ["a", "b"]


def test_invalid_document_does_not_hide_later_errors(tmp_path):
    errors = file_errors(tmp_path, f"a: b: c\n---\n{POD.format('a')}---\n\t- x\n---\napiVersion: v1\n")
    assert errors[0] == "app.yaml, document 1: yaml: line 1: mapping values are not allowed in this context"
    assert errors[1].startswith("app.yaml, document 3: yaml: line 8: ")
    assert errors[2:] == ["app.yaml, document 4: kind not set"]


def test_concatenated_json_objects_are_read(tmp_path):
    pods = [json.dumps({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": name}}, indent=1) for name in "ab"]
    assert names(read(tmp_path, "\n".join(pods), "app.json")) == ["a", "b"]


def test_overflowing_json_number_is_rejected(tmp_path):
    (error,) = file_errors(tmp_path, '{"apiVersion": "v1", "kind": "Pod", "spec": {"priority": 1e999}}')
    assert error.endswith("json: cannot unmarshal number 1e999 into Go value of type float64")


def test_yaml_flow_mapping_is_not_mistaken_for_json(tmp_path):
    assert names(read(tmp_path, "{apiVersion: v1, kind: Pod, metadata: {name: a}}\n")) == ["a"]


def test_yaml_values_are_converted_to_json_types(tmp_path):
    text = POD.format("a") + "spec:\n  day: 2024-01-01\n  time: 1:30\n  1: yes\n  set: !!set {a, b}\n"
    (manifest,) = read(tmp_path, text)
    assert manifest.obj["spec"] == {"day": "2024-01-01", "time": "1:30", "1": True, "set": {"a": None, "b": None}}


def test_yaml_alias_bomb_is_rejected(tmp_path):
    lines = ["a0: &a0 [x, x, x, x, x, x, x, x, x, x]"]
    lines += [f"a{n}: &a{n} [{', '.join([f'*a{n - 1}'] * 10)}]" for n in range(1, 12)]
    assert file_errors(tmp_path, "\n".join(lines)) == [
        "app.yaml, document 1: yaml: line 5: document contains excessive aliasing: "
        "aliases expand to more than 100580 nodes"
    ]


@pytest.mark.parametrize("text", ["[" * 100_000, '{"a":' * 100_000, "a: " + "{b: " * 5_000])
def test_nesting_depth_is_limited(tmp_path, text):
    (error,) = file_errors(tmp_path, text)
    assert "nested more than 250 levels" in error or "exceeded max depth" in error


def test_duplicate_keys_produce_warnings(tmp_path):
    (first, manifest) = read(tmp_path, f"{POD.format('a')}---\n{POD.format('b')}kind: Pod\n")
    assert first.warnings == ()
    assert manifest.warnings == ('line 10: key "kind" already set in map; the last value is used',)
    text = '{"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "a", "name": "b"}}'
    (manifest,) = read(tmp_path, text, "app.json")
    assert (manifest.name, manifest.warnings) == ("b", ('duplicate field "metadata.name"; the last value is used',))


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("- 1", ["must be an object, not an array"]),
        ("[[]]", ["must be an object, not an array"]),
        ("apiVersion: 1\nkind: Pod", ["apiVersion must be a string, not a number"]),
        ("apiVersion: kustomize.toolkit.fluxcd.io/v1\nkind: Kustomization", ["metadata.name not set"]),
        ("just words", ["must be an object, not a string"]),
        ("a: b", ["apiVersion not set", "kind not set"]),
        ("apiVersion: ''\nkind: [Pod]", ["apiVersion not set", "kind must be a string, not an array"]),
        ("apiVersion: a/b/c\nkind: Pod\nmetadata: {name: x}", ["apiVersion: unexpected GroupVersion string: a/b/c"]),
        ("apiVersion: v1\nkind: Pod", ["metadata.name not set"]),
        ("apiVersion: v1\nkind: Pod\nmetadata: x", ["metadata must be an object, not a string"]),
        ("apiVersion: v1\nkind: Pod\nmetadata: {name: 7}", ["metadata.name must be a string, not a number"]),
        (
            "apiVersion: v1\nkind: Pod\nmetadata: {name: a, namespace: {}}",
            ["metadata.namespace must be a string, not an object"],
        ),
        ("apiVersion: v1\nkind: List\nitems: x", ["items must be an array, not a string"]),
        (
            "apiVersion: kustomize.config.k8s.io/v1beta1\nkind: Kustomization",
            ["a Kustomization is not a manifest; pipe the output of `kubectl kustomize DIRECTORY` to -f -"],
        ),
    ],
)
def test_invalid_objects_are_rejected(tmp_path, text, expected):
    assert file_errors(tmp_path, text) == [f"app.yaml, document 1: {item}" for item in expected]


def test_generate_name_substitutes_for_name(tmp_path):
    (manifest,) = read(tmp_path, "apiVersion: v1\nkind: Pod\nmetadata: {generateName: a-}")
    assert manifest.display_name == f"{tmp_path}/app.yaml, document 1 (Pod a-)"


def test_missing_namespace_uses_default(tmp_path):
    text = "apiVersion: v1\nkind: Pod\nmetadata: {{name: {}, namespace: {}}}\n---\n"
    path = write(tmp_path, "app.yaml", text.format("a", "mine") + text.format("b", "''") + POD.format("c"))
    assert [item.namespace for item in read_manifests([path], "other")] == ["mine", "other", "other"]
    assert read_manifests([path])[2].namespace == "default"


def test_lists_are_flattened(tmp_path):
    pod = {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "a"}}
    inner = {"apiVersion": "v1", "kind": "List", "items": [{**pod, "metadata": {"name": "b"}}]}
    text = json.dumps({"apiVersion": "v1", "kind": "List", "metadata": {}, "items": [pod, inner]})
    assert [(item.name, item.source.partition(", ")[2]) for item in read(tmp_path, text)] == [
        ("a", "document 1, items[0]"),
        ("b", "document 1, items[1], items[0]"),
    ]
    assert names(read(tmp_path, f"apiVersion: v1\nkind: List\nitems:\n---\n{json.dumps(pod)}")) == ["a"]


def test_typed_list_items_inherit_kind(tmp_path):
    text = "apiVersion: apps/v1\nkind: DeploymentList\nitems: [{metadata: {name: a}}, {kind: Pod, metadata: {name: b}}]"
    assert file_errors(tmp_path, text) == ["app.yaml, document 1, items[1]: apiVersion not set"]
    (manifest,) = read(tmp_path, text.partition(", {kind")[0] + "]")
    assert (manifest.kind, manifest.group, manifest.version) == ("Deployment", "apps", "v1")


def test_kind_ending_in_list_without_items_is_an_object(tmp_path):
    (manifest,) = read(tmp_path, "apiVersion: example.com/v1\nkind: ToDoList\nmetadata: {name: a}")
    assert (manifest.kind, manifest.name) == ("ToDoList", "a")


def test_manifests_from_memory_are_validated_too():
    with pytest.raises(ManifestError, match="a: this is a list of Kestrel operations"):
        parse_manifests([([["add_node"]], "a")])
    with pytest.raises(ManifestError, match="a: must be an object, not null"):
        parse_manifests([(None, "a")])
