"""Test the arguments, output and signal handling of `kube32-sim check-kubelet`."""

import json
import re
import signal
import socket
import subprocess
import sys
from contextlib import ExitStack
from subprocess import PIPE
from unittest.mock import AsyncMock, Mock

import psutil
import pytest

from kube32_sim.testing.kubelet_checks.checks import CHECKS
from kube32_sim.testing.kubelet_checks.runner import BoardRunner, CheckResult
from tests.support.documents import Page
from tests.support.servers import CLONE
from tests.support.waiting import NEVER, WAIT_TIMEOUT, until

CHECK_KUBELET = [sys.executable, "-m", "kube32_sim", "check-kubelet"]
FLAWED_KUBELET = [sys.executable, "-IS", str(CLONE / "tests/support/flawed_kubelet.py"), "{url}"]


def run_command(*arguments):
    return subprocess.run([*CHECK_KUBELET, *arguments], capture_output=True, text=True, check=False)


def test_json_lists_the_selected_checks_and_progress_goes_to_stderr():
    result = run_command("--only=daemonset,pod,lease", "--skip=lease", "-o", "json", "--", *FLAWED_KUBELET)
    assert json.loads(result.stdout)["checks"] == [
        {"name": "lease", "result": "Skipped", "message": ""},
        {"name": "pod", "result": "Passed", "message": ""},
        {"name": "daemonset", "result": "Passed", "message": ""},
    ]
    assert "1/2 done, waiting for" in result.stderr
    assert result.returncode == 0


@pytest.mark.slow
def test_script_that_exits_at_once_is_reported_once_with_its_output_escaped():
    result = run_command("--only=pod,job", "--", "sh", "-c", r"printf 'no \033[2J wifi'; exit 3", "{url}")
    lines = result.stdout.splitlines()
    assert lines[0] == "CHECK   RESULT    MESSAGE"
    assert lines[1].startswith("pod     Failed    the script exited with status 3")
    assert lines[2] == "job     Skipped"
    assert lines[-3] == r"    no \x1b[2J wifi"
    assert lines[-1].endswith("add --strict.")
    assert result.returncode == 1


@pytest.mark.slow
def test_command_without_a_url_can_read_its_kubeconfig():
    script = 'exec "$@" "$(grep -o "http://[0-9.:]*" "$KUBECONFIG")"'
    result = run_command("--only=pod,job", "--", "sh", "-c", script, "sh", *FLAWED_KUBELET[:-1])
    assert result.returncode == 0, result.stdout + result.stderr


@pytest.mark.slow
def test_command_without_a_url_that_does_not_register_runs_once_and_is_told_about_the_url(tmp_path):
    result = run_command("--", "sh", "-c", 'echo started >>"$0"', str(tmp_path / "starts"))
    assert "add {url} to the command" in result.stdout
    assert (tmp_path / "starts").read_text() == "started\n"
    assert result.returncode == 1


@pytest.mark.slow
@pytest.mark.parametrize(("number", "exit_code"), [(signal.SIGINT, 130), (signal.SIGKILL, -9)])
def test_script_that_ignores_signals_and_its_daemon_end_with_the_command(tmp_path, number, exit_code):
    script = f"trap '' TERM INT; (setsid sleep {NEVER} & echo $$ $! >new); mv new pids; exec sleep {NEVER}"
    command = [*CHECK_KUBELET, "--only=pod", f"--timeout={NEVER}", "--", "sh", "-c", script, "{url}"]
    with subprocess.Popen(command, cwd=tmp_path) as process:
        try:
            until((tmp_path / "pids").exists, "the script starts")
        finally:
            process.send_signal(number)
    assert process.returncode == exit_code
    pids = [int(pid) for pid in (tmp_path / "pids").read_text().split()]
    until(lambda: not any(map(psutil.pid_exists, pids)), "the processes end")


@pytest.mark.slow
def test_board_passes_checks_in_turn_on_one_address_and_reboot_is_skipped():
    command = [*CHECK_KUBELET, "--listen=127.0.0.1:0", "--strict", "--only=pod,reboot,endpoints", f"--timeout={NEVER}"]
    with ExitStack() as cleanup:
        checker = cleanup.enter_context(subprocess.Popen(command, stdout=PIPE, stderr=PIPE, text=True))
        cleanup.callback(checker.kill)
        assert "accept any client as an administrator, and run no local program" in checker.stderr.readline()
        url = checker.stderr.readline().split()[-1]
        board = cleanup.enter_context(subprocess.Popen([*FLAWED_KUBELET[:-1], url]))
        cleanup.callback(board.kill)
        stdout, _ = checker.communicate(timeout=WAIT_TIMEOUT)
    assert stdout.splitlines()[1:] == ["pod         Passed", "endpoints   Passed", "reboot      Skipped"]
    assert checker.returncode == 0


@pytest.mark.parametrize(("options", "is_sent"), [([], False), (["--only=pod,firmware"], True)])
def test_board_gets_the_firmware_check_only_if_that_is_named(run_cli, monkeypatch, options, is_sent):
    run = AsyncMock(side_effect=lambda names: [CheckResult(name, "Passed") for name in names])
    monkeypatch.setattr(BoardRunner, "run", run)
    monkeypatch.setattr("logging.disable", Mock())  # It would silence the log for later tests.
    result = run_cli("check-kubelet", "--listen=127.0.0.1:0", *options)
    assert ("firmware" in run.call_args.args[0]) == is_sent
    assert ("its image cannot boot; pass --only firmware" in result.stdout) != is_sent


@pytest.mark.slow
def test_firmware_option_selects_the_rules_of_the_clusters():
    result = run_command("--firmware=0.2", "--only=pods", "--", *FLAWED_KUBELET)
    assert "Skipped   node shelf has no PSRAM and only 32Ki, but eight pods take 167Ki" in result.stdout
    assert result.returncode == 0


@pytest.mark.slow
def test_address_that_is_in_use_is_one_line_of_error():
    with socket.create_server(("127.0.0.1", 0)) as listener:
        address = f"127.0.0.1:{listener.getsockname()[1]}"
        result = run_command("--listen", address)
    assert f"cannot listen on {address}: Address already in use" in result.stderr.splitlines()[-1]
    assert result.returncode == 1


def test_help_and_reference_list_every_check():
    assert ", ".join(CHECKS) in Page("docs/reference/commands.md").text.replace("\n", " ")
    assert re.findall(r"^\| `([a-z-]+)` \|", Page("docs/how-to/external-kubelet.md").text, re.M) == list(CHECKS)
