"""Test the options of `kube32-sim preview`, and its replay of Kestrel operations."""

import io
import json
import sys
from pathlib import Path

import pytest

from tests.support.commands import CommandResult
from tests.support.servers import run_python

REPLAY = [["add_node", "n", {"cpu": 5, "mem": 5, "zone": "z"}], ["submit", "p", {"requests": {"cpu": 1, "mem": 1}}]]


@pytest.mark.parametrize(
    ("arguments", "message"),
    [
        ("", "one of -f, --explain, --survive, --drain, --nodes-needed or --operations is required"),
        ("--operations x -f y", "-f cannot be used with --operations"),
        ("--operations x --nodes y", "--nodes cannot be used with --operations"),
        ("--operations x --server y", "--server cannot be used with --operations"),
        ("--operations x --profile kube32", "--profile kube32 cannot be used with --operations"),
        ("--operations x -o wide", "-o wide cannot be used with --operations"),
        ("-f x --nodes y --server z", "not allowed with argument"),
        ("-f x -o xml", 'invalid value "xml" for --output'),
        ("--drain x --strict --profile kestrel --nodes linux=1", "cannot be used with --profile kubernetes"),
        ("--drain x --strict --nodes linux=1", "cannot be used with --profile kubernetes"),
        ("-f", "expected at least one argument"),
        ("-f x --limit -1 -o wide", '"-1" for --limit: must be positive'),
        ("-f x --limit 3", "--limit requires -o wide"),
        ("--operations x --limit 3", "--limit cannot be used with --operations"),
        ("--explain x --operations y", "--explain cannot be used with --operations"),
        ("--how-many --operations y", "--how-many cannot be used with --operations"),
        ("--drain a --drain b", "--drain is given more than once; to drain several nodes, use a selector"),
        ("--survive zone --survive node", "--survive is given more than once"),
        ("--explain a --explain b", "--explain is given more than once"),
        ("--nodes-needed --workers-only", "--workers-only requires --survive"),
        ("-f x --nodes-needed --survive node --how-many", "--how-many cannot be used with --nodes-needed"),
        ("--drain a --survive node", "--survive cannot be used with --drain"),
        ("-f x --explain y --how-many", "--how-many cannot be used with --explain"),
        ("-f x --explain y --survive node", "--survive cannot be used with --explain"),
        ("-f x --count y=3", "--count requires --how-many"),
        ("-f x --how-many --count y=3 --count y=4", "--count: y is given more than once"),
        ("-f x --how-many --count y", 'invalid value "y" for --count: must be NAME=N, such as web=50'),
        ("-f x --how-many --count y=60000", 'invalid value "y=60000" for --count: the count must be at most 50000'),
        ("--how-many", "--how-many requires -f"),
        ("-f x --survive rack", 'invalid value "rack" for --survive'),
        ("-f x --explain /", "--explain requires a pod"),
        ("-f - --how-many --nodes -", "cannot both read from standard input"),
    ],
)
def test_invalid_options_exit_with_2(arguments: str, message: str, run_cli) -> None:
    result = run_cli("preview", *arguments.split())
    assert result.exit_code == 2
    assert message in result.stderr


def test_operations_option_prints_results_as_json(tmp_path: Path, run_cli) -> None:
    (tmp_path / "ops.json").write_text(json.dumps(REPLAY))
    assert run_cli("preview", "--operations", tmp_path / "ops.json") == CommandResult(0, stdout='[true, "n"]\n')


NODE = {"cpu": 1, "mem": 1, "zone": "a"}
POD = {"requests": {"cpu": 2, "mem": 2}}
INVALID_OPERATIONS = {
    "node 'm': cpu: must be an integer of at least 1": (["add_node", "m", NODE | {"cpu": 0}], "invalid node spec"),
    "node 'm': taints[0]: 'effect' is missing": (
        ["add_node", "m", NODE | {"taints": [{"key": "a"}]}],
        "invalid node spec",
    ),
    "pod 'p': requests: unknown key 'memory'; use cpu, mem": (
        ["submit", "p", {"requests": {"memory": 1}}],
        "invalid pod spec",
    ),
    "pod 'p': limits.cpu: must be at least requests.cpu": (
        ["submit", "p", POD | {"limits": {"cpu": 1}}],
        "invalid pod spec",
    ),
    "pod 'p': affinity.pod_affinity[0].topology: must be one of": (
        ["submit", "p", POD | {"affinity": {"pod_affinity": [{"match": {}, "topology": "rack"}]}}],
        "invalid pod spec",
    ),
    "zones: must be an integer of at least 1": (
        ["bulk_nodes", {"prefix": "n", "count": 1, "zones": 0, "cpu": 1, "mem": 1}],
        "invalid arguments",
    ),
    "spec: must be an object with exactly the keys prefix, count, seed": (["bulk_submit", {}], "invalid arguments"),
    "name: must be a non-empty string": (["submit", "", POD], "invalid arguments"),
    "the number of events must be an integer": (["events", -1], "invalid arguments"),
    "the number of arguments of where must be 1, not 0": (["where"], "invalid arguments"),
    "must be a list that starts with a name": ("pending", "invalid arguments"),
    "'add' is not one of add_node, submit": (["add"], "unknown operation"),
}


@pytest.mark.parametrize("problem", INVALID_OPERATIONS)
def test_operations_option_says_what_is_wrong_with_an_invalid_operation(problem: str, tmp_path: Path, run_cli) -> None:
    operation, error = INVALID_OPERATIONS[problem]
    (tmp_path / "ops.json").write_text(json.dumps([["submit", "unplaced", POD], operation]))
    result = run_cli("preview", "--operations", tmp_path / "ops.json")
    assert result.exit_code == 0
    assert result.json() == ["error: unschedulable", f"error: {error}"]
    assert result.stderr.startswith(f"Operation 2 of 2 is invalid: {problem}")


def test_operations_option_reads_stdin_and_prints_yaml(monkeypatch: pytest.MonkeyPatch, run_cli) -> None:
    monkeypatch.setattr(sys, "stdin", io.TextIOWrapper(io.BytesIO(json.dumps(REPLAY).encode()), "latin-1"))
    assert run_cli("preview", "--operations", "-", "-o", "yaml") == CommandResult(0, stdout='- true\n- "n"\n')


def test_operations_option_preserves_huge_integers_and_lone_surrogates(tmp_path: Path, run_cli) -> None:
    huge, odd = 10**5000, "\ud800"
    digits = "1" + "0" * 5000  # str(huge) fails until the command has raised Python's limit.
    capacity = {"cpu": 7, "mem": 7, "zone": "z"}
    text = json.dumps([["add_node", odd, capacity], ["where", odd], ["node_status", odd]]).replace("7", digits)
    text = text.replace('["where"', f'["submit", "p", {{"requests": {{"cpu": {digits}, "mem": 0}}}}], ["where"')
    (tmp_path / "ops.json").write_text(text)
    result = run_cli("preview", "--operations", tmp_path / "ops.json")
    assert result.exit_code == 0
    assert result.json() == [
        True,
        odd,
        "error: no such pod",
        {"cpu_used": huge, "mem_used": 0, "pods": ["p"]},
    ]


@pytest.mark.parametrize(
    ("content", "message"),
    [
        (b"[[1,?]]", "is not valid JSON: Expecting value (line 1, column 5)"),
        (b"{}", 'must be a JSON list of operations, such as [["pending"]]'),
        (b"\xff", "line 1: the text is not UTF-8"),
        (b"[" * 100_000, "is nested too deeply"),
        (b"[[" + b"9" * 100_001 + b"]]", "a number has more than 100000 digits"),
        (None, "No such file or directory"),
    ],
)
def test_invalid_operations_file_exits_with_1(tmp_path: Path, content: bytes | None, message: str, run_cli) -> None:
    path = tmp_path / "ops.json"
    if content is not None:
        path.write_bytes(content)
    result = run_cli("preview", "--operations", str(path))
    assert result.exit_code == 1
    assert result.stdout == ""
    assert result.stderr.startswith("kube32-sim: ")
    assert message in result.stderr
    assert str(path) in result.stderr


@pytest.mark.parametrize("arguments", [("--operations", "-"), ("-f", "-", "--nodes", "1")])
def test_closed_standard_streams_exit_with_1(
    run_cli, tmp_path: Path, arguments: tuple[str, ...], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(sys, "stdin", None)
    monkeypatch.setattr(sys, "stderr", None)
    monkeypatch.setattr(sys, "stdout", None)
    assert run_cli("preview", *arguments).exit_code == 1
    (tmp_path / "ops.json").write_text(json.dumps(REPLAY))
    assert run_cli("preview", "--operations", tmp_path / "ops.json").exit_code == 1, "the output cannot be written"


def test_preview_does_not_import_heavy_modules() -> None:
    code = (
        "import sys, kube32_sim.kestrel, kube32_sim.cli.commands.preview\n"
        "heavy = {'numpy', 'aiohttp', 'asyncio', 'yaml', 'rich'} & set(sys.modules)\n"
        "sys.exit(', '.join(heavy) or None)"
    )
    process = run_python("-c", code)
    assert process.returncode == 0, process.stderr


def test_help_names_no_option_that_only_serve_has(run_cli):
    assert "--scheduler-" not in run_cli("preview", "--help").stdout.replace("--scheduler-config", "")
