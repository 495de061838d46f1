"""Test which Python run.py chooses. Shell scripts play the interpreters and the version managers."""

import os
import shlex
import sys
from pathlib import Path

import pytest

import run


@pytest.fixture(autouse=True)
def machine(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Let the clone want Python 3.99, on a machine whose PATH has the empty directories `first` and `second`."""
    monkeypatch.setattr(run, "CLONE", str(tmp_path))
    monkeypatch.setattr(run, "execute", sys.exit)
    monkeypatch.setattr(sys, "argv", ["run.py", "serve"])
    monkeypatch.setenv("PATH", os.pathsep.join([str(tmp_path / "first"), str(tmp_path / "second")]))
    monkeypatch.delenv(run.PYTHON_OVERRIDE, raising=False)
    (tmp_path / ".python-version").write_text("3.99\n")


def write_script(path: Path, script: str) -> None:
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text(f"#!/bin/sh\n{script}\n")
    path.chmod(0o755)


def write_python(path: Path, version: str = "3.99") -> str:
    write_script(path, f"echo {version} {shlex.quote(str(path))}")
    return str(path)


def switch() -> object:
    """Return the command with which run.py starts again, or the message with which it exits."""
    with pytest.raises(SystemExit) as raised:
        run.switch_python()
    return raised.value.code


def test_python_on_path_is_used(tmp_path: Path) -> None:
    python = write_python(tmp_path / "second/python3.99")
    assert switch() == [python, "run.py", "serve"]


@pytest.mark.parametrize("script", ["exit 127", "echo 3.98 /python", "echo 3.99t /python"])
def test_program_that_is_not_the_python_of_its_name_is_passed_over(script: str, tmp_path: Path) -> None:
    write_script(tmp_path / "first/python3.99", script)
    python = write_python(tmp_path / "second/python3.99")
    assert switch() == [python, "run.py", "serve"]


def test_python_of_pyenv_is_used(tmp_path: Path) -> None:
    python = write_python(tmp_path / "my versions/3.99.1/bin/python3")
    write_script(tmp_path / "first/pyenv", f"""[ "$*" = "prefix 3.99" ] && echo '{tmp_path}/my versions/3.99.1'""")
    assert switch() == [python, "run.py", "serve"]


def test_python_of_uv_is_used(tmp_path: Path) -> None:
    python = write_python(tmp_path / "uv/python")
    write_script(tmp_path / "first/pyenv", "exit 1")
    write_script(tmp_path / "first/uv", f"""[ "$*" = "python find --system 3.99" ] && echo '{python}'""")
    assert switch() == [python, "run.py", "serve"]


def test_real_python_is_recognized(tmp_path: Path) -> None:
    version = f"3.{sys.version_info.minor}{sys.abiflags}"
    write_script(tmp_path / f"first/python{version}", f'exec {shlex.quote(sys.executable)} "$@"')
    assert run.find_python(version) == sys.executable


@pytest.mark.parametrize("content", [b"3.99\r\n", b"\xef\xbb\xbf3.99\r\n", b"3.99.1\n", b"3.99\n3.100\n"])
def test_version_file_may_be_rewritten_by_an_editor_or_a_version_manager(content: bytes, tmp_path: Path) -> None:
    (tmp_path / ".python-version").write_bytes(content)
    python = write_python(tmp_path / "first/python3.99")
    assert switch() == [python, "run.py", "serve"]


def test_version_file_without_a_version_is_an_error(tmp_path: Path) -> None:
    (tmp_path / ".python-version").write_text("system\n")
    assert switch() == "run.py: .python-version names no version; run `git restore .python-version` in the clone"


def test_older_python_says_what_to_install() -> None:
    message = switch()
    assert "Python 3.99 or newer is required" in message
    assert "`uv python install 3.99`" in message


def test_newer_python_goes_on_only_while_the_wanted_one_is_missing(tmp_path: Path) -> None:
    (tmp_path / ".python-version").write_text("3.2\n")
    run.switch_python()
    python = write_python(tmp_path / "first/python3.2", "3.2")
    assert switch() == [python, "run.py", "serve"]


def test_variable_overrides_the_file(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    write_python(tmp_path / "first/python3.99")
    python = write_python(tmp_path / "first/python3.100", "3.100")
    monkeypatch.setenv(run.PYTHON_OVERRIDE, "3.100")
    assert switch() == [python, "run.py", "serve"]


@pytest.mark.parametrize(
    ("value", "message"),
    [
        ("3.100", "run.py: KUBE32_SIM_PYTHON selects Python 3.100, which is not installed"),
        ("python3", "run.py: KUBE32_SIM_PYTHON must be a version such as 3.99, not 'python3'"),
    ],
)
def test_variable_that_selects_no_python_is_an_error(
    value: str, message: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    write_python(tmp_path / "first/python3.99")
    monkeypatch.setenv(run.PYTHON_OVERRIDE, value)
    assert switch() == message
