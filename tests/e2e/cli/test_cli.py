"""Test the command line's help, usage errors and exit codes."""

import re
import socket
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from kube32_sim.cli.arguments import COMMANDS, PROGRAM_ENV_VAR, Parser, build_parser
from kube32_sim.cli.failures import MAX_ERROR_LINES
from kube32_sim.cluster.controller_table import CONTROLLERS
from kube32_sim.version import VERSION
from tests.support.commands import RunCommand
from tests.support.servers import run_python

COMMAND_LIST = ", ".join(COMMANDS)


def run_invalid(run_cli: RunCommand, arguments: str) -> str:
    """Run a command in process, assert exit code 2, and return stderr."""
    result = run_cli(*arguments.split())
    assert result.exit_code == 2
    assert result.stdout == ""
    return result.stderr


def usage_error(run_cli: RunCommand, arguments: str) -> str:
    """Return a command's usage error without the program name."""
    return run_invalid(run_cli, arguments).splitlines()[-1].partition("error: ")[2]


@pytest.mark.parametrize(
    ("typed", "problem"),
    [
        (
            "servee",
            f'invalid value "servee" for COMMAND: must be one of {COMMAND_LIST}; did you mean "serve"?',
        ),
        (
            "tests",
            f'invalid value "tests" for COMMAND: must be one of {COMMAND_LIST}',
        ),
        ("clock status", 'invalid value "status" for ACTION: must be one of show, advance; did you mean "show"?'),
        (
            "clock advanc 1s",
            'invalid value "advanc" for ACTION: must be one of show, advance; did you mean "advance"?',
        ),
        (
            "preview -f x --profile kestral",
            'invalid value "kestral" for --profile: must be one of kube32, kestrel, kubernetes; '
            'did you mean "kestrel"?',
        ),
        ("--context dev why", "--context must follow `why`"),
        ("clock --kubeconfig=file show", "--kubeconfig must follow `show`"),
        ("clock --kubeconfig=file", "--kubeconfig must follow one of `show`, `advance`"),
        ("-ojson clock show", "-o must follow `clock show`"),
        ("--port=7000", "--port must follow `serve`"),
        ("--port 7000 serve", "--port must follow `serve`"),
        ("--port 7000 why", "--port must follow `serve`"),
        ("--verion", "unrecognized arguments: --verion; did you mean --version?"),
        ("clock show -o wide", 'invalid value "wide" for --output: must be one of json, yaml'),
    ],
)
def test_usage_error_suggests_correction(
    typed: str, problem: str, monkeypatch: pytest.MonkeyPatch, run_cli: RunCommand
) -> None:
    monkeypatch.delenv(PROGRAM_ENV_VAR, raising=False)
    assert usage_error(run_cli, typed) == problem


@pytest.mark.parametrize(
    ("typed", "start"),
    [
        ("--ingress-port 8080 --pod-port 17000", "--ingress-port is an option of kube32's own simulator."),
        ("--port=7000 --pod-port 17000", "--pod-port is an option of kube32's own simulator."),
        ("serve --port 0 --pod-port 17000", "--pod-port is an option of kube32's own simulator."),
    ],
)
def test_arguments_for_kube32s_own_simulator_explain_the_two_programs(
    typed: str, start: str, run_cli: RunCommand
) -> None:
    problem = usage_error(run_cli, typed)
    assert problem.startswith(f"{start} Two programs are named kube32-sim")
    assert "`kube32-sim serve`" in problem


def test_missing_command_lists_the_commands_and_mentions_kube32_sim_separately(
    monkeypatch: pytest.MonkeyPatch, run_cli: RunCommand
) -> None:
    monkeypatch.delenv(PROGRAM_ENV_VAR, raising=False)
    *_, problem, note = run_invalid(run_cli, "").splitlines()
    assert problem == f"kube32-sim: error: the following arguments are required: COMMAND ({COMMAND_LIST})"
    assert note.startswith("If you meant `kube32 sim`, ")


def test_misplaced_option_works_where_the_error_says(run_cli: RunCommand) -> None:
    command = usage_error(run_cli, "--port 7000").split("`")[1]
    assert build_parser().parse_args([command, "--port", "7000"]).port == 7000


def iter_options(parser: Parser, command: str = "") -> Iterator[tuple[str, str]]:
    """Yield each subcommand with each of its options, except for those that every command has."""
    for subparser in parser._get_subcommands().values():
        name = f"{command} {subparser.prog.split()[-1]}".strip()
        yield from ((name, option) for option in subparser._option_string_actions if option not in ("-h", "--help"))
        yield from iter_options(subparser, name)


def test_every_option_before_its_command_is_sent_after_it(capsys: pytest.CaptureFixture[str]) -> None:
    parser = build_parser()
    for command, option in iter_options(parser):
        with pytest.raises(SystemExit):
            parser.parse_known_args([option, "1", *command.split()])
        assert capsys.readouterr().err.endswith(f"error: {option} must follow `{command}`\n")


@pytest.mark.parametrize(("typed", "suggestion"), [("server", "serve"), ("tests", "test"), ("start", "serve")])
def test_suggestions_include_run_py_commands(
    typed: str, suggestion: str, monkeypatch: pytest.MonkeyPatch, run_cli: RunCommand
) -> None:
    monkeypatch.setenv(PROGRAM_ENV_VAR, "python3 run.py")
    problem = f'invalid value "{typed}" for COMMAND: must be one of {COMMAND_LIST}, kubectl, test'
    assert usage_error(run_cli, typed) == f'{problem}; did you mean "{suggestion}"?'


@pytest.fixture
def no_name_server(monkeypatch: pytest.MonkeyPatch) -> None:
    """Fail lookups of names that start with `no.` without using the network."""
    look_up = socket.getaddrinfo

    def fake_getaddrinfo(host: str, *rest: Any, **kwargs: Any) -> Any:
        if host.startswith("no."):
            raise socket.gaierror(socket.EAI_NONAME, "Name or service not known")
        return look_up(host, *rest, **kwargs)

    monkeypatch.setattr(socket, "getaddrinfo", fake_getaddrinfo)


def test_version_and_help_do_not_import_server() -> None:
    code = (
        "import sys; from kube32_sim.cli.main import main\n"
        "try: main([sys.argv[1]])\n"
        "finally: print(sorted({'aiohttp', 'yaml', 'kube32_sim.cluster', 'kube32_sim.apis'} & set(sys.modules)))"
    )
    for argument, text in (("--version", f"kube32-sim {VERSION}"), ("--help", "commands:")):
        result = run_python("-c", code, argument)
        assert result.returncode == 0
        assert text in result.stdout
        assert result.stdout.endswith("[]\n")


@pytest.mark.parametrize(
    ("command", "board"),
    [
        ("serve", "generic for the first node and cardputer for the others, or linux for all"),
        ("kubelet", "generic, or linux"),
    ],
)
def test_command_help_shows_defaults_and_examples(command: str, board: str, run_cli: RunCommand) -> None:
    result = run_cli(command, "--help")
    assert result.exit_code == 0
    assert "examples:" in result.stdout
    assert f"(default: {board} with --profile kubernetes)" in " ".join(result.stdout.split())


@pytest.mark.parametrize(
    ("arguments", "message"),
    [
        ("bake", 'invalid value "bake" for COMMAND: must be one of serve, '),
        ("serve --bake", "unrecognized arguments: --bake"),
        ("serve --nod 3", "unrecognized arguments: --nod; did you mean --nodes?"),
        ("serve --profle=kubernetes", "unrecognized arguments: --profle=kubernetes; did you mean --profile?"),
        ("--verison", "unrecognized arguments: --verison; did you mean --version?"),
        ("serve --nodes esp32=1 --board esp32", "--board cannot be used when --nodes lists node types (esp32=1)"),
        (
            "serve --controllers -job",
            'argument --controllers: expected one argument (use OPTION=VALUE if the value starts with "-")',
        ),
        (
            "serve --eviction-timeout=-1s",
            'invalid value "-1s" for --eviction-timeout: must be a non-negative duration such as 500ms, 15s or 1m30s, '
            "or a number of milliseconds",
        ),
        (
            "serve --node-status-update-frequency 1ms",
            'invalid value "0.001s" for --node-status-update-frequency: must be at least 100ms',
        ),
        ("serve --etcd-cafile x", "--etcd-cafile requires --store etcd://HOST:PORT, not memory"),
        (
            "serve --host 0.0.0.0",
            "--host 0.0.0.0 would give other machines administrator access without authentication",
        ),
        ("serve --host no.such.name", "--host: cannot resolve 'no.such.name': Name or service not known"),
        (f"serve --host {'a' * 64}.example", ".example': not a valid hostname"),
        ("serve --tls-cert x.pem", "--tls-cert and --tls-key must be used together"),
        ("clock", "the following arguments are required: ACTION (show, advance)"),
        ("clock stop", 'invalid value "stop" for ACTION'),
        ("clock advance", "the following arguments are required: DURATION"),
        ("clock advance soon", 'invalid value "soon" for DURATION: must be a non-negative duration'),
        ("clock advance -5", 'invalid value "-5" for DURATION: must be a non-negative duration'),
        ("clock advance -5s", 'invalid value "-5s" for DURATION: must be a non-negative duration'),
        ("clock show 5s", "unrecognized arguments: 5s"),
        ("clock show --servr x", "unrecognized arguments: --servr; did you mean --server?"),
        ("clock show --server x --kubeconfig y", "not allowed with argument --server"),
        ("check-kubelet --only pod,jobs -- kubelet {url}", 'did you mean "job"?'),
        ("check-kubelet --skip x -- kubelet {url}", "no-response"),
        ("check-kubelet --only pod --skip pod -- kubelet {url}", "no check to run"),
        ("check-kubelet", "name a command"),
        ("check-kubelet --listen 127.0.0.1:0 -- kubelet {url}", "a board instead of a command"),
        ("check-kubelet --listen 6443", "must be HOST:PORT"),
        ("check-kubelet --listen 127.0.0.1:0 --jobs 2", "leave out --jobs"),
        ("check-kubelet --listen 127.0.0.1:0 --only reboot", "no check to run"),
        ("check-kubelet --jobs 0 -- kubelet {url}", "must be greater than 0"),
        ("check-kubelet --timeout 0s -- kubelet {url}", "must be greater than 0"),
        ("completion fihs", 'did you mean "fish"?'),
        ("kubelet", "the following arguments are required: --name"),
        ("kubelet --name a --server http://x --kubeconfig y", "not allowed with argument --server"),
    ],
)
@pytest.mark.usefixtures("no_name_server")
def test_invalid_option_prints_usage_and_error(arguments: str, message: str, run_cli: RunCommand) -> None:
    usage, last = run_invalid(run_cli, arguments).splitlines()
    command = arguments.split()[:1] if arguments.startswith(tuple(COMMANDS)) else []
    assert usage.startswith(" ".join(["usage: kube32-sim", *command]))
    assert re.match(" ".join(["kube32-sim", *command]) + "( show| advance)?: error: ", last)
    assert message in last


@pytest.mark.parametrize(
    ("arguments", "requirement"),
    [
        ("serve --port many", "an integer"),
        ("serve --port 70000", "between 0 and 65535"),
        ("serve --nodes -1", "between 0 and 32768"),
        ("serve --nodes many", "a number or a list such as esp32-s3=20,esp32-c3=5"),
        ("serve --board arduino", "one of generic, "),
        (
            "serve --eviction-timeout soon",
            "a non-negative duration such as 500ms, 15s or 1m30s, or a number of milliseconds",
        ),
        ("serve --node-lease-duration-seconds 0", "between 1 and 2147483647"),
        ("kubelet --name a --node-lease-duration-seconds 0", "between 1 and 2147483647"),
        ("serve --controllers everything", "one of assumed-secrets, "),
        ("serve --store file:x", "memory, sqlite:PATH or etcd://HOST:PORT[,HOST:PORT...][/PREFIX]"),
        ("serve --clock wall", "one of real, virtual"),
        ("kubelet --name a --count 0", "at least 1"),
        ("kubelet --name a --board x", "one of generic, "),
        ("kubelet --name Not_A_Name", "a lowercase RFC 1123 subdomain such as node-1"),
    ],
)
def test_invalid_value_is_named_with_its_flag(arguments: str, requirement: str, run_cli: RunCommand) -> None:
    command, *_, flag, value = arguments.split()
    usage, error = run_invalid(run_cli, arguments).splitlines()
    assert usage.startswith(f"usage: kube32-sim {command}")
    assert error.startswith(f'kube32-sim {command}: error: invalid value "{value}" for {flag}: must be {requirement}')


@pytest.mark.parametrize("command", [[], ["serve"], ["kubelet"]])
def test_usage_shows_invoked_program_name(
    command: list[str], monkeypatch: pytest.MonkeyPatch, run_cli: RunCommand
) -> None:
    monkeypatch.setenv(PROGRAM_ENV_VAR, "python3 run.py")
    text = run_cli(*command, "--help").stdout
    assert text.startswith(" ".join(["usage: python3 run.py", *command]))
    assert "kube32-sim serve" not in text
    assert "kube32-sim COMMAND" not in text
    assert ("  python3 run.py serve --port 0" in text) == (command == ["serve"])


@pytest.mark.slow
def test_unusable_files_produce_short_errors(tmp_path: Path) -> None:
    missing, empty, foreign = tmp_path / "none", tmp_path / "empty", tmp_path / "foreign"
    empty.touch()
    foreign.write_text("clusters: [{name: prod, cluster: {server: 'https://prod'}}]")
    serve = ("serve", "--port", "0", "--kubeconfig", str(tmp_path / "new"))
    for arguments, code, message in (
        ((*serve, "--token-file", missing), 2, f"--token-file {missing}: No such file"),
        ((*serve, "--token-file", empty), 2, "the file contains no tokens"),
        ((*serve, "--tls-cert", missing, "--tls-key", missing), 2, f"--tls-cert {missing}: No such file or directory"),
        (("serve", "--port", "0", "--kubeconfig", foreign), 1, f"{foreign} contains other clusters (prod)"),
        (("kubelet", "--name", "a", "--kubeconfig", missing), 1, f"cannot read the kubeconfig {missing}"),
    ):
        result = run_python("-m", "kube32_sim", *arguments)
        assert result.returncode == code, result.stderr
        assert message in result.stderr.splitlines()[-1]
        assert len(result.stderr.splitlines()) <= 2
        assert result.stdout == ""


@pytest.mark.slow
def test_port_in_use_error_suggests_alternatives(tmp_path: Path) -> None:
    with socket.create_server(("127.0.0.1", 0)) as taken:
        port = taken.getsockname()[1]
        result = run_python("-m", "kube32_sim", "serve", "--port", str(port), "--kubeconfig", tmp_path / "kubeconfig")
    assert result.returncode == 1
    (line,) = result.stderr.splitlines()
    assert f"127.0.0.1:{port}" in line
    assert "address already in use" in line.lower()
    assert line.endswith("; choose another port with --port N, or a free one with --port 0")
    assert not (tmp_path / "kubeconfig").exists()


def test_invalid_controllers_error_lists_all_controllers(run_cli: RunCommand) -> None:
    text = run_invalid(run_cli, "serve --controllers x")
    assert all(row.name in text for row in CONTROLLERS)


def test_long_error_output_is_truncated(tmp_path: Path, run_cli: RunCommand) -> None:
    file = tmp_path / "many.yaml"
    file.write_text("---\n".join(["apiVersion: v1\nkind: Pod\nmetadata: {}\n"] * 200), encoding="utf-8")
    result = run_cli("preview", "-f", file, "--nodes", file)
    assert result.exit_code == 1
    lines = result.stderr.splitlines()
    assert len(lines) == MAX_ERROR_LINES + 1
    assert lines[-1].startswith("kube32-sim: and ")
