"""Test that pipes, devices and symlinks given as file arguments are not replaced and cause no hang."""

import os
import stat
import subprocess
import sys
import threading
from collections.abc import Iterator
from pathlib import Path

import pytest

from kube32_sim.apimachinery.util import special_files
from kube32_sim.apiserver.authentication.authenticator import read_tokens
from kube32_sim.client.kubeconfig import Access, KubeconfigError, write_kubeconfig
from kube32_sim.features.snapshot.files import is_stream, open_writer
from kube32_sim.options import CommandError, OptionError

ACCESS = Access("http://127.0.0.1:1")
TOKENS = b'root,admin,1,"system:masters"\n'


@pytest.fixture
def fifo(tmp_path: Path) -> Path:
    path = tmp_path / "fifo"
    os.mkfifo(path)
    return path


@pytest.fixture
def terminal(tmp_path: Path) -> Iterator[Path]:
    """Yield a symlink to a private pseudo-terminal."""
    master, slave = os.openpty()
    path = tmp_path / "terminal"
    path.symlink_to(os.ttyname(slave))
    yield path
    os.close(master)
    os.close(slave)


def test_kubeconfig_must_be_regular_file(fifo: Path, terminal: Path, tmp_path: Path) -> None:
    link = tmp_path / "link"
    link.symlink_to(fifo)
    for path, kind in ((fifo, "a pipe"), (link, "a pipe"), (terminal, "a device"), (tmp_path, "a directory")):
        with pytest.raises(KubeconfigError, match=f"the kubeconfig {path} is {kind}; specify a regular file"):
            write_kubeconfig(path, ACCESS)
    assert stat.S_ISFIFO(fifo.lstat().st_mode)
    assert link.is_symlink()
    assert terminal.is_symlink()


def test_writing_through_symlink_preserves_link(tmp_path: Path) -> None:
    (tmp_path / "folder").mkdir()
    for name in ("config", "state.jsonl"):
        (tmp_path / name).symlink_to(tmp_path / "folder" / name)
    write_kubeconfig(tmp_path / "config", ACCESS)
    with open_writer(str(tmp_path / "state.jsonl")) as writer:
        writer.write({"a": 1})
    assert (tmp_path / "folder" / "state.jsonl").read_bytes() == b'{"a":1}\n'
    assert (tmp_path / "folder" / "config").exists()
    assert all((tmp_path / name).is_symlink() for name in ("config", "state.jsonl"))


def test_snapshot_can_be_written_to_fifo(fifo: Path) -> None:
    reader = os.open(fifo, os.O_RDONLY | os.O_NONBLOCK)
    assert is_stream(str(fifo))
    with open_writer(str(fifo)) as writer:
        writer.write({"a": 1})
    assert os.read(reader, 100) == b'{"a":1}\n'
    os.close(reader)
    assert stat.S_ISFIFO(fifo.lstat().st_mode)


def test_fifo_without_reader_is_reported(fifo: Path) -> None:
    with pytest.raises(CommandError, match="fifo: the pipe has no reader"), open_writer(str(fifo)):
        pass
    assert [path.name for path in fifo.parent.iterdir()] == ["fifo"]


SAVE_SCRIPT = """
import sys
from kube32_sim.features.snapshot.files import open_writer
with open_writer(sys.argv[1]) as writer:
    writer.write({"a": 1})
"""


@pytest.mark.parametrize("target", ["file", "pipe"])
def test_writing_to_stdout_path_preserves_existing_output(tmp_path: Path, target: str) -> None:
    """The private symlink stands in for /dev/stdout, which a bug could otherwise replace."""
    link = tmp_path / "stdout"
    link.symlink_to("/proc/self/fd/1")
    command = [sys.executable, "-c", SAVE_SCRIPT, str(link)]
    if target == "pipe":
        assert subprocess.run(command, capture_output=True, check=True).stdout == b'{"a":1}\n'
        return
    path = tmp_path / "out"
    path.write_bytes(b"before\n")
    with path.open("ab") as opened:
        subprocess.run(command, stdout=opened, check=True)
    assert path.read_bytes() == b'before\n{"a":1}\n'
    assert link.is_symlink()


def test_token_file_can_be_pipe_with_slow_writer(tmp_path: Path) -> None:
    """Shell process substitution, `<(...)`, produces such a pipe."""
    read_fd, write_fd = os.pipe()

    def write() -> None:
        with os.fdopen(write_fd, "wb") as file:
            file.write(TOKENS)

    timer = threading.Timer(0.05, write)
    timer.start()
    assert set(read_tokens(Path(f"/dev/fd/{read_fd}"))) == {b"root"}
    timer.join()
    os.close(read_fd)


def test_token_fifo_without_writer_times_out(fifo: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(special_files, "TIMEOUT_SECONDS", 0.05)
    with pytest.raises(OptionError, match=f"--token-file {fifo}: no data received"):
        read_tokens(fifo)
