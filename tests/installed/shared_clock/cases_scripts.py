"""Test how `kube32.start` runs a script in a process that shares the clock."""

import json
import os
import pdb
import signal
import socket
import sys
import textwrap
import threading
import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Any
from urllib.request import urlopen

import pytest

from kube32_sim.apimachinery.clock import process, shared
from kube32_sim.cluster.python_api.handle import get_running_cluster
from kube32_sim.testing import Kube32, Kube32Factory
from kube32_sim.testing.shared_clock import driver

CLOCK: Any = process.installed
MARGIN = 500  # seconds; far more than a busy machine adds in real time
PRELUDE = """
import json, os, signal, socket, sys, threading, time

def note(value):
    with open("notes", "a") as file:
        file.write(json.dumps(value) + "\\n")
"""
posix_only = pytest.mark.skipif(sys.platform == "win32", reason="Windows has no such signals")


@pytest.fixture(autouse=True)
def directory(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    Path("notes").touch()


def write(text: str, name: str = "script.py") -> str:
    Path(name).parent.mkdir(exist_ok=True)
    Path(name).write_text(PRELUDE + textwrap.dedent(text))
    return name


def read_notes() -> list[Any]:
    return [json.loads(line) for line in Path("notes").read_text().splitlines()]


def near(seconds: float) -> object:
    return pytest.approx(seconds, abs=MARGIN)


@contextmanager
def expect_failure(pattern: str) -> Iterator[None]:
    with pytest.raises(pytest.fail.Exception, match=pattern):
        yield
    CLOCK.plugin._programs[-1].failure = None  # A failure that a test has caught would be reported again.


def test_scripts_have_their_own_arguments_variables_and_modules(kube32: Kube32) -> None:
    write("NAME = os.environ['BOARD']", "board/settings.py")
    write("raise AssertionError('it replaced the standard module')", "queue.py")
    script = write("import settings; note([__name__, sys.argv[1:], settings.NAME]); time.sleep(1000)", "board/main.py")
    kube32.start(script, 1, env={"BOARD": "desk"})
    kube32.start(Path(script), "two words", env={"BOARD": "shelf"})
    assert read_notes() == [["__main__", ["1"], "desk"], ["__main__", ["two words"], "shelf"]]
    assert "BOARD" not in os.environ


def test_script_has_no_input_no_uvloop_and_no_pytest(kube32: Kube32) -> None:
    text = """
        from importlib.util import find_spec
        note([sys.stdin.read(), find_spec("uvloop"), "pytest" in sys.modules, find_spec("pytest").name])
    """
    kube32.start(write(text))
    assert read_notes() == [["", None, False, "pytest"]]


@pytest.mark.parametrize(
    "text",
    [
        "import uvloop",
        "from uvloop import run",
        "import uvloop.loop",
        "import helper",
        "try: import uvloop\nexcept ImportError: sys.exit('install uvloop')",
        "threading.Thread(target=__import__, args=['uvloop']).start()",
    ],
)
def test_failed_import_of_uvloop_says_that_it_is_hidden(kube32: Kube32, text: str) -> None:
    write("import uvloop", "helper.py")
    with expect_failure(r"hint: kube32\.start hides uvloop.*asyncio.*ticking"):
        kube32.start(write(text))


def test_script_can_fall_back_from_uvloop_to_asyncio(kube32: Kube32) -> None:
    text = """
        import asyncio
        try:
            from uvloop import run
        except ImportError:
            from asyncio import run
        note(run(asyncio.sleep(1000, "awake")))
    """
    kube32.start(write(text))
    kube32.advance(2000)
    assert read_notes() == ["awake"]


def test_package_runs_as_a_module_and_other_spellings_name_that(kube32: Kube32) -> None:
    write("", "sweeper/__init__.py")
    write("note(sys.argv[1:])", "sweeper/loop.py")
    write("from . import loop", "sweeper/__main__.py")
    kube32.start("-m", "sweeper", "--all")
    assert read_notes() == [["--all"]]
    with pytest.raises(ValueError, match=r'start\("-m", "sweeper"\)'):
        kube32.start("sweeper", "--all")
    with expect_failure(r'start\("-m", "sweeper"\)'):
        kube32.start("sweeper/__main__.py", "--all")


@pytest.mark.parametrize(
    ("arguments", "message"),
    [
        (["absent.py"], r"cannot start absent\.py: there is no script at .* or .*shared_clock.absent\.py$"),
        (["-m", "absent"], "cannot start -m absent: No module named absent"),
        (["-m"], '"-m" and then the name of a module'),
        (["-c", "pass"], "pass the path of a script"),
    ],
)
def test_missing_program_is_one_error(kube32: Kube32, arguments: list[str], message: str) -> None:
    with pytest.raises(ValueError, match=message):
        kube32.start(*arguments)


def test_ambiguous_script_is_refused(kube32: Kube32) -> None:
    with pytest.raises(ValueError, match="differ; pass an absolute path"):
        kube32.start(write("", "cases_scripts.py"))


@pytest.mark.parametrize(
    "call",
    [
        "sys.exit()",
        "sys.exit(0)",
        "os._exit(0)",
        pytest.param("os.wait() if os.fork() else sys.exit(3)", marks=posix_only),
    ],
)
def test_successful_exit_is_no_failure(kube32: Kube32, call: str) -> None:
    kube32.start(write(call))
    kube32.advance("1h")


@pytest.mark.parametrize(
    ("statement", "message"),
    [
        ("raise KeyboardInterrupt", "KeyboardInterrupt"),
        ("threading.excepthook = id; threading.Thread(target=int, args='x').start(); time.sleep(1e6)", "ValueError"),
        ("os.execl(sys.executable, 'python', '-V')", r"use kill\(\) and start\(\)"),
        pytest.param("os.kill(os.getpid(), 9)", "ended by signal 9", marks=posix_only),
    ],
)
def test_late_failure_ends_the_tests_wait_at_its_time(kube32: Kube32, statement: str, message: str) -> None:
    kube32.start(write(f"time.sleep(1000); {statement}"))
    start = time.time()
    with expect_failure(message):
        time.sleep(10_000)
    assert time.time() - start == near(1000)


@pytest.mark.parametrize(
    ("statement", "message"),
    [("os._exit(3)", "it exited with status 3"), ("sys.exit('no sensor')", "SystemExit: no sensor")],
)
def test_exit_status_ends_an_endless_wait_at_once(kube32: Kube32, statement: str, message: str) -> None:
    kube32.start(write(f"time.sleep(1000); {statement}"))
    start = time.time()
    with expect_failure(message):
        threading.Event().wait()
    assert time.time() - start == near(1000)


@pytest.mark.parametrize(
    ("statement", "status"),
    [
        ("pass", 0),
        ("sys.exit('election lost')", 1),
        ("os._exit(3)", 3),
        pytest.param("os.kill(os.getpid(), 9)", -9, marks=posix_only),
    ],
)
def test_wait_returns_the_exit_status_at_its_time(kube32: Kube32, statement: str, status: int) -> None:
    program = kube32.start(write(f"time.sleep(5000); {statement}"), check=False)
    start = time.time()
    with pytest.raises(TimeoutError, match=r"script\.py is still running after 10m"):
        program.wait()
    assert program.wait(timeout="2h") == status
    assert time.time() - start == near(5000)
    kube32.advance("2h")


@pytest.mark.parametrize("seconds", [0, 60])
def test_wait_returns_an_exit_that_has_happened_already(kube32: Kube32, seconds: int) -> None:
    program = kube32.start(write(f"time.sleep({seconds}); sys.exit(2)"), check=False)
    kube32.advance("10m")
    assert program.wait() == 2


@pytest.mark.parametrize(
    "statement", ["int('x')", "threading.Timer(10, int, 'x').start(); sys.exit(1)"], ids=["main", "after the exit"]
)
def test_exception_fails_an_unchecked_script(kube32: Kube32, statement: str) -> None:
    program = kube32.start(write(f"time.sleep(100); {statement}"), check=False)
    with expect_failure("ValueError"):
        program.wait()


@pytest.mark.parametrize("statement", ["sys.exit(1)", pytest.param("os.kill(os.getpid(), 9)", marks=posix_only)])
def test_wait_does_not_excuse_an_exit(kube32: Kube32, statement: str) -> None:
    program = kube32.start(write(f"time.sleep(100); {statement}"))
    with expect_failure("pass check=False"):
        program.wait()


def test_wait_refuses_a_function(kube32: Kube32) -> None:
    with pytest.raises(ValueError, match="start it as a script"):
        kube32.start(int).wait()


@pytest.mark.kube32(start_time="2031-01-01T00:00:00Z")
def test_threads_and_tasks_read_the_clusters_time(kube32: Kube32) -> None:
    text = """
        import _thread, asyncio, datetime
        start = time.monotonic()
        def read_clocks():
            note([time.monotonic() - start, datetime.datetime.now(datetime.UTC).isoformat()[:13]])
        threading.Timer(3600, read_clocks).start()
        _thread.start_new_thread(lambda: time.sleep(7200) or read_clocks(), ())
        asyncio.run(asyncio.sleep(10_800))
        read_clocks()
    """
    kube32.start(write(text))
    kube32.advance("5h")
    assert read_notes() == [
        [near(3600), "2031-01-01T01"],
        [near(7200), "2031-01-01T02"],
        [near(10_800), "2031-01-01T03"],
    ]


def test_script_ends_when_only_daemon_threads_are_left(kube32: Kube32) -> None:
    text = """
        import atexit, concurrent.futures
        def renew():
            while True:
                time.sleep(1000)
                note("renewal")
        threading.Thread(target=renew, daemon=True).start()
        threading.Thread(target=lambda: threading.main_thread().join() or time.sleep(2500)).start()
        pool = concurrent.futures.ThreadPoolExecutor()
        pool.submit(int)
        atexit.register(note, "exit")
    """
    kube32.start(write(text))
    kube32.advance(10_000)
    assert read_notes() == ["renewal", "renewal", "exit"]


def test_script_uses_tls_and_sqlite_before_start_returns(kube32_factory: Kube32Factory, tmp_path: Path) -> None:
    cluster = kube32_factory(tls_self_signed=True, store=f"sqlite:{tmp_path / 'db'}")
    text = """
        import ssl, urllib.request
        context = ssl.create_default_context(cadata=os.environ["CA"])
        headers = {"Authorization": f"Bearer {sys.argv[2]}", "Content-Type": "application/json"}
        request = urllib.request.Request(sys.argv[1], b'{"metadata": {"generateName": "a"}}', headers)
        while True:
            urllib.request.urlopen(request, context=context, timeout=500).close()
            time.sleep(1000)
    """
    access = get_running_cluster(cluster).engine.access
    cluster.start(
        write(text), f"{cluster.url}/api/v1/namespaces/default/secrets", access.token, env={"CA": access.ca.decode()}
    )
    assert len(cluster.list("secrets")) == 1
    cluster.advance(3500)
    assert len(cluster.list("secrets")) == 4


def test_waits_for_a_scripts_port_skip_time(kube32: Kube32) -> None:
    text = """
        listener = socket.create_server(("127.0.0.1", 0))
        note(listener.getsockname()[1])
        while True:
            with listener.accept()[0] as connection:
                connection.recv(4096)
                time.sleep(1000)
                connection.sendall(b"HTTP/1.0 200 OK\\r\\n\\r\\nok")
    """
    kube32.start(write(text))
    url = f"http://127.0.0.1:{read_notes()[0]}"
    assert urlopen(url, timeout=2000).read() == b"ok"
    kube32.start(write("from urllib.request import urlopen; note(urlopen(sys.argv[1], timeout=2000).status)"), url)
    kube32.advance(5000)
    assert read_notes()[1:] == [200]


@pytest.mark.parametrize("wait", ["time.sleep(1e6)", pytest.param("signal.pause()", marks=posix_only)])
def test_stop_calls_the_handler_and_skips_its_waits(kube32: Kube32, wait: str) -> None:
    text = f"""
        def handle(*_):
            note(time.time())
            time.sleep(10)
            sys.exit(143)
        signal.signal(signal.SIGTERM, handle)
        assert signal.getsignal(signal.SIGTERM) is handle
        try:
            {wait}
        finally:
            note("finally")
    """
    program = kube32.start(write(text))
    kube32.advance("1h")
    lead = CLOCK.lead
    program.stop()
    assert read_notes() == [near(time.time()), "finally"]
    assert 0 < CLOCK.lead - lead <= 10


def test_stop_kills_a_script_after_30_seconds(kube32: Kube32) -> None:
    program = kube32.start(write("signal.signal(signal.SIGTERM, signal.SIG_IGN); time.sleep(1000); note('alive')"))
    start, lead = time.time(), CLOCK.lead
    program.stop()
    assert time.time() - start >= 30
    assert 0 < CLOCK.lead - lead <= 30
    kube32.advance("1h")
    assert read_notes() == []


def test_kill_calls_no_handler_and_ends_the_scripts_children(kube32: Kube32) -> None:
    write("connection = socket.create_connection(('127.0.0.1', sys.argv[1])); connection.recv(1)", "child.py")
    text = """
        import subprocess
        signal.signal(signal.SIGTERM, lambda *_: note("handler"))
        subprocess.Popen([sys.executable, "child.py", sys.argv[1]])
        time.sleep(1e6)
    """
    with socket.create_server(("127.0.0.1", 0)) as listener:
        program = kube32.start(write(text), listener.getsockname()[1])
        with listener.accept()[0] as connection, suppress(ConnectionResetError):
            program.kill()
            connection.settimeout(60)
            assert connection.recv(1) == b""
    program.kill()
    assert read_notes() == []


@pytest.mark.parametrize("end", ["stop", "kill", "wait"])
def test_child_with_a_session_of_its_own_ends_with_the_script(kube32: Kube32, end: str) -> None:
    write("connection = socket.create_connection(('127.0.0.1', sys.argv[1])); connection.recv(1)", "child.py")
    text = """
        import subprocess
        subprocess.Popen([sys.executable, "child.py", sys.argv[1]], start_new_session=True)
        while not os.path.exists("exit"):
            time.sleep(0.05)
    """
    with socket.create_server(("127.0.0.1", 0)) as listener:
        program = kube32.start(write(text), listener.getsockname()[1])
        with listener.accept()[0] as connection, suppress(ConnectionResetError):
            if end == "wait":
                Path("exit").touch()
            getattr(program, end)()
            connection.settimeout(60)
            assert connection.recv(1) == b""


HOLDS = {
    "while True: pass": "is computing",
    "lock = threading.Lock(); lock.acquire(); lock.acquire()": "a bare lock",
    "import subprocess; subprocess.Popen([sys.executable, '-c', 'import time; time.sleep(600)'])": "has child process",
    "udp = socket.socket(type=socket.SOCK_DGRAM); udp.bind(('127.0.0.1', 0)); udp.recv(1)": "waits on a socket",
}


@pytest.mark.parametrize("statement", HOLDS, ids=HOLDS.values())
def test_script_that_holds_the_clock_is_named(kube32: Kube32, statement: str, monkeypatch: pytest.MonkeyPatch) -> None:
    program = kube32.start(write(f"time.sleep(1000)\n{statement}\ntime.sleep(1e6)"))
    start = time.time()
    monkeypatch.setattr(shared, "MAX_HELD_SECONDS", 0.3)
    for _ in range(100):  # On a busy machine, the script may not have reached its wait yet.
        with pytest.raises(TimeoutError) as caught:
            kube32.advance("1h")
        if HOLDS[statement] in str(caught.value) and time.time() - start > MARGIN:
            break
    caught.match(rf"the program script\.py \(process \d+\), which .*{HOLDS[statement]}")
    assert time.time() - start == near(1000)
    program.kill()


@posix_only
def test_holder_is_shown_with_the_stacks_of_its_threads(kube32: Kube32, monkeypatch: pytest.MonkeyPatch) -> None:
    text = """
        def write_logs():
            os.read(os.pipe()[0], 1)
        def renew():
            time.sleep(1000)
            threading.Thread(target=write_logs, daemon=True).start()
            time.sleep(1e6)
        renew()
    """
    kube32.start(write(text))
    monkeypatch.setattr(shared, "MAX_HELD_SECONDS", 0.3)
    for _ in range(100):  # On a busy machine, the thread may not have reached its wait yet.
        with pytest.raises(TimeoutError) as caught:
            kube32.advance("1h")
        if "write_logs" in str(caught.value):
            break
    thread = r'\n  a thread of the program \(most recent call first\):\n    File ".*script.py", line \d+ in '
    caught.match(f'clock="ticking"\\){thread}write_logs{thread}renew\n.*script.py.*<module>$')


class SlowTypist:
    """The input of a debugger. It takes real time over each command, and records how far the clocks move meanwhile."""

    def __init__(self, cluster: Kube32, *commands: str) -> None:
        self.movements: list[list[float]] = []
        self._cluster = cluster
        self._commands = list(commands)

    def readline(self) -> str:
        before = self._read_clocks()
        time.sleep(0.3)
        self.movements.append([now - then for now, then in zip(self._read_clocks(), before, strict=True)])
        return self._commands.pop(0)

    def _read_clocks(self) -> list[float]:
        return [time.monotonic(), time.time(), self._cluster.now.timestamp()]


def test_time_stands_still_at_a_prompt_but_passes_during_commands(kube32: Kube32) -> None:
    kube32.start(write("time.sleep(5000); note([time.monotonic(), time.time()])"))
    start, date = time.monotonic(), time.time()
    typist: Any = SlowTypist(kube32, "!kube32.advance(2000)", "next", "continue")
    pdb.Pdb(stdin=typist, stdout=sys.stdout, nosigint=True, readrc=False).runcall(
        lambda kube32: time.sleep(4000), kube32
    )
    assert typist.movements == [[0, 0, 0]] * 3
    assert time.monotonic() - start == near(6000)
    [[script_time, script_date]] = read_notes()
    assert script_time - start == near(5000)
    # The pauses add up to 0.9 seconds. A date that had run on would be that far ahead of the monotonic clock.
    assert script_date - date == pytest.approx(script_time - start, abs=0.5)
    assert time.time() - date == pytest.approx(time.monotonic() - start, abs=0.5)


def test_prompt_neither_wakes_a_script_nor_holds_the_clock(
    kube32: Kube32, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    kube32.start(write("while True: time.sleep(0.05); note(time.monotonic())"))
    caplog.clear()  # On a busy machine, the script's start alone can take long enough for a notice.
    typist: Any = SlowTypist(kube32, "continue")
    readings = []
    read_line = typist.readline

    def read_line_with_short_notice() -> Any:
        readings.append(time.monotonic())
        CLOCK._slow_since = (CLOCK.get_active_time(), CLOCK.lead)
        with monkeypatch.context() as patch:
            patch.setattr(driver, "NOTICE_SECONDS", 0.1)
            line = read_line()
        readings.extend(read_notes())
        return line

    typist.readline = read_line_with_short_notice
    pdb.Pdb(stdin=typist, stdout=sys.stdout, nosigint=True, readrc=False).runcall(lambda: None)
    assert max(readings) == pytest.approx(readings[0], abs=0.04)
    assert "held to real speed" not in caplog.text


def sleep_after_last_moment(monkeypatch: pytest.MonkeyPatch, action: Any, seconds: float = 10_000) -> float:
    """Sleep, and call `action` when the scripts have been found idle, and are about to be asked once more."""
    confirm_idle, actions = driver.confirm_idle, [action]

    def confirm_after_action(*args: Any) -> bool:
        if actions and confirm_idle(*args):
            actions.pop()()
        return not actions and confirm_idle(*args)

    start = time.time()
    with monkeypatch.context() as patch:
        patch.setattr(driver, "confirm_idle", confirm_after_action)
        while actions:
            time.sleep(seconds)
    return start


@posix_only
@pytest.mark.kube32(nodes=0, controllers="none")  # Without timers, the first skip is a long one.
def test_clock_does_not_jump_before_a_signal_is_handled(kube32: Kube32, monkeypatch: pytest.MonkeyPatch) -> None:
    text = "signal.signal(signal.SIGUSR1, lambda *_: None); note(os.getpid()); signal.pause(); note(time.time())"
    kube32.start(write(text))
    start = sleep_after_last_moment(monkeypatch, lambda: os.kill(read_notes()[0], signal.SIGUSR1))
    assert read_notes()[1] == near(start)


@pytest.mark.kube32(nodes=0, controllers="none")
def test_clock_does_not_jump_while_a_script_exits(kube32: Kube32, monkeypatch: pytest.MonkeyPatch) -> None:
    kube32.start(write("note(os.getpid()); time.sleep(1e6)"))
    start = time.time()
    with expect_failure("(signal|status) 15"):
        sleep_after_last_moment(monkeypatch, lambda: os.kill(read_notes()[0], signal.SIGTERM))
    assert time.time() == near(start)


@pytest.mark.kube32(nodes=0, controllers="none")
def test_clock_does_not_jump_while_scripts_pass_data_on(kube32: Kube32, monkeypatch: pytest.MonkeyPatch) -> None:
    """The receiver has answered that it is idle by the time that the relay sends to it, and no deadline changes."""
    text = """
        listener = socket.create_server(("127.0.0.1", 0))
        note(listener.getsockname()[1])
        peers = [socket.create_connection(("127.0.0.1", port)) for port in sys.argv[1:]]
        connection = listener.accept()[0]

        from kube32_sim.testing.shared_clock.sockets import SocketWait, Wait
        block = SocketWait.block
        SocketWait.block = lambda *args: block(*args) and not Wait().block(0.1)  # The thread is slow to wake up.

        def pass_on():
            while connection.recv(1):
                for peer in peers:
                    peer.send(b"x")
                note(time.monotonic())

        threading.Thread(target=pass_on, daemon=True).start()
        time.sleep(1e6)
    """
    kube32.start(write(text))
    kube32.start(write(text), read_notes()[0])
    start = time.monotonic()
    with socket.create_connection(("127.0.0.1", read_notes()[1])) as relay:
        # The cluster's thread sends. If a stopped cluster had this port, the guard would refuse a blocking socket.
        relay.setblocking(False)
        sleep_after_last_moment(monkeypatch, lambda: relay.send(b"x"))
    assert read_notes()[2:] == [near(start), near(start)]


@posix_only
def test_frozen_script_holds_the_clock_but_not_the_server(kube32: Kube32, monkeypatch: pytest.MonkeyPatch) -> None:
    kube32.start(write("note(os.getpid()); time.sleep(1000); note('awake')"))
    (pid,), lead = read_notes(), CLOCK.lead
    sleep_after_last_moment(monkeypatch, lambda: os.kill(pid, signal.SIGSTOP), 0.3)
    assert urlopen(f"{kube32.url}/readyz").read() == b"ok"
    assert CLOCK.lead == lead
    os.kill(pid, signal.SIGCONT)
    kube32.advance("1h")
    assert read_notes() == [pid, "awake"]
