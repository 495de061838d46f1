"""Tests of time, signals, streams and terminals. The language is compared with real shells in tests/conformance."""

import pytest

from kube32_sim.shell import SIGNALS, NotSimulated, Session, StartError
from tests.support.shell import START, advance, create_container, run, start


def send_sigterm(script: str, image: str = "ash", after: float = 2.5) -> Session:
    session = start(script, image, is_main=True)
    advance(session, after)
    session.send_signal(SIGNALS["TERM"])
    session.run(START + after)
    return session


def type_keys(session: Session, keys: bytes) -> bytes:
    session.write_input(keys)
    return advance(session, until=0).stdout


def test_sleep_takes_simulated_time() -> None:
    assert run("echo a; sleep 10m; exit 3") == (3, b"a\n", b"", 600)


@pytest.mark.parametrize(
    ("script", "output"),
    [
        ("sleep 1h 2; echo $SECONDS $EPOCHSECONDS; SECONDS=0; sleep 3; echo $SECONDS", b"3602 1800003602\n3\n"),
        ("touch f; sleep 5; cp -p f g; touch f; stat -c %Y f g", b"1800000005\n1800000000\n"),
        ("touch f; tar cf t f; sleep 5; for o in xf xmf; do tar $o t; stat -c %Y f; done", b"1800000000\n1800000005\n"),
        ("hostname; echo $HOSTNAME; id; id -G", b"pod\npod\nuid=0(root) gid=0(root) groups=0(root)\n0\n"),
    ],
)
def test_script_sees_the_simulated_clock_and_host(script: str, output: bytes) -> None:
    assert run(script, "bash").stdout == output


def test_late_run_catches_up_and_dates_output_by_its_own_time() -> None:
    session = start("while sleep 5; do echo x; done")
    assert not session.run(START + 12)
    assert [output.time - START for output in session.read_output()] == [5, 10]
    assert session.wake_time == START + 15


def test_result_does_not_depend_on_slice_size() -> None:
    script = "for i in 1 2 3; do (seq 30000 | tail -n 1; echo $i $RANDOM >>f) & done; seq 30000; wait; cat f"
    assert advance(start(script), steps=1) == advance(start(script), steps=1_000_000)


def test_process_1_ignores_signal_without_trap() -> None:
    assert advance(send_sigterm("sleep 30")).seconds == 30


def test_trap_waits_for_foreground_command() -> None:
    result = advance(send_sigterm("trap 'stop=1' TERM; until [ $stop ]; do sleep 2; done; echo saved"))
    assert result == (0, b"saved\n", b"", 4)


def test_trap_interrupts_wait() -> None:
    assert advance(send_sigterm("trap 'exit 7' TERM; sleep 3600 & wait")) == (7, b"", b"", 2.5)


def test_signal_is_not_simulated_if_it_matters_whether_the_shell_replaced_itself() -> None:
    script = """sh -c 'trap "exit 0" TERM; sleep 9 & wait'"""
    assert send_sigterm(script, "ash").result == 0
    assert send_sigterm(script, "dash").result is None
    assert isinstance(send_sigterm(script, "unknown").result, NotSimulated)


@pytest.mark.parametrize("image", ["ash", "dash"])
@pytest.mark.parametrize(("option", "status", "seconds"), [("-k 5", 137, 15), ("-k 0", None, 60), ("", None, 60)])
def test_timeout_kills_command_that_ignores_its_signal(
    image: str, option: str, status: int | None, seconds: int
) -> None:
    result = run(f"""timeout {option} 10 sh -c 'trap "" TERM; while :; do sleep 1; done'; exit""", image, until=60)
    assert (result.status, result.seconds) == (status, seconds)


def test_gnu_timeout_kills_command_after_a_forwarded_signal() -> None:
    session = send_sigterm("""exec timeout -k 5 60 sh -c 'trap "" TERM; sleep 30'""", "dash")
    assert advance(session) == (137, b"", b"", 7.5)


def test_exit_of_process_1_kills_other_sessions() -> None:
    container = create_container()
    main = start("trap 'exit 0' TERM; sleep 99 & wait", container, is_main=True)
    advance(main, 0)
    hook = start("echo stopping >/proc/1/fd/1; kill 1; sleep 5", container)
    advance(hook, 0)
    assert advance(main)[:2] == (0, b"stopping\n")
    assert hook.result == 137


def test_pgrep_finds_process_1_and_its_own_shell() -> None:
    container = create_container()
    main = start('trap "exit 0" INT; while true; do sleep 1; done', container, is_main=True)
    advance(main, 0)
    assert run("pgrep -f s''leep_other", container)[:2] == (1, b"")

    shell = Session(container, ["sh"], START, has_input=True)
    assert type_keys(shell, b"pgrep -f sh; echo $$\n") == b"1\n7\n7\n"
    type_keys(shell, b"kill -2 $(pgrep -u $(id -u) -f sh)\n")
    assert advance(main, 5).status == 0


@pytest.mark.parametrize("script", ["pgrep -f sleep", "pgrep -f pgrep | cat", "pgrep -f 'a.*'", "pgrep -u 5 -f x"])
def test_pgrep_is_not_simulated_if_its_result_is_uncertain(script: str) -> None:
    container = create_container()
    advance(start("while true; do sleep 1; done", container, is_main=True), 0)
    assert isinstance(run(script, container).status, NotSimulated)


def test_pgrep_is_not_simulated_without_process_1() -> None:
    assert isinstance(run("pgrep -f nginx").status, NotSimulated)


@pytest.mark.parametrize(
    ("command", "message"),
    [
        (["echo hi"], 'exec: "echo hi": executable file not found in $PATH'),
        (["/work/run"], 'exec: "/work/run": stat /work/run: no such file or directory'),
        (["/work"], 'exec: "/work": permission denied'),
        (["/app/run now"], 'exec: "/app/run now": stat /app/run now: no such file or directory'),
        (["-c"], 'exec: "-c": executable file not found in $PATH'),
        (["exit"], 'exec: "exit": executable file not found in $PATH'),
    ],
)
def test_command_that_cannot_start_has_runc_message(command: list[str], message: str) -> None:
    status = advance(Session(create_container("unknown"), command, START)).status
    assert isinstance(status, StartError)
    assert str(status) == message


def test_unread_output_blocks_the_writer() -> None:
    session = start("yes")
    while session.run(START):
        pass
    assert session.result is None
    assert sum(len(output.data) for output in session.read_output()) < 128 << 10


def test_unread_input_is_bounded() -> None:
    session = start("sleep 9", has_input=True)
    accepted = 0
    for _ in range(10):
        accepted += session.write_input(bytes(50_000))
        session.run(START)
    assert accepted < 200_000


@pytest.mark.parametrize(
    ("script", "expected"), [("test -e f", True), ("touch f", False), ("date", False), ("sleep 1", False)]
)
def test_only_command_without_effects_or_time_is_repeatable(script: str, expected: bool) -> None:
    session = start(script)
    advance(session)
    assert session.is_repeatable == expected


@pytest.fixture
def terminal() -> Session:
    session = Session(create_container(), ["sh"], START, has_input=True, has_terminal=True)
    assert advance(session).stdout == b"/work # "
    return session


@pytest.mark.parametrize(
    ("keys", "screen"),
    [
        pytest.param("echo aé\x7fb\r", "echo aé\b \bb\r\nab\r\n", id="backspace"),
        pytest.param("no\x15echo a\r", "no\b \b\b \becho a\r\na\r\n", id="Ctrl-U"),
        pytest.param("echo\ta\x1b[1;5D\x01b\r", "echo\tab\r\nab\r\n", id="other keys"),
        pytest.param("touch a b; ls; ls -1\r", "touch a b; ls; ls -1\r\na  b\r\na\r\nb\r\n", id="columns"),
        pytest.param("[ -t 0 ] && : ${a?no}\r", "[ -t 0 ] && : ${a?no}\r\nsh: a: no\r\n", id="error"),
    ],
)
def test_terminal_shows_the_edited_line_its_output_and_a_prompt(terminal: Session, keys: str, screen: str) -> None:
    assert type_keys(terminal, keys.encode()).decode() == f"{screen}/work # "


def test_ctrl_c_ends_command_line_but_not_shell(terminal: Session) -> None:
    type_keys(terminal, b"while sleep 100; do :; done; echo no\r")
    assert type_keys(terminal, b"\x03") == b"^C\r\n/work # "
    assert b"\n130\r" in type_keys(terminal, b"echo $?\r")


def test_ctrl_d_ends_input_of_command_and_then_shell(terminal: Session) -> None:
    type_keys(terminal, b"wc -l\ra\r")
    assert type_keys(terminal, b"\x04") == b"1\r\n/work # "
    type_keys(terminal, b"\x04")
    assert terminal.result == 0


def test_interactive_shell_asks_for_rest_of_command(terminal: Session) -> None:
    assert type_keys(terminal, b"if true\r").endswith(b"> ")
    assert b"\nyes\r" in type_keys(terminal, b"then echo yes; fi\r")


@pytest.mark.parametrize("command", [b"curl db | cat", b"cat /etc/passwd", b"echo $LINENO", b"select x"])
def test_interactive_shell_reports_what_is_not_simulated_and_continues(terminal: Session, command: bytes) -> None:
    assert b"is not run, because" in type_keys(terminal, command + b"\r")
    assert b"\n127\r" in type_keys(terminal, b"echo $?\r")


@pytest.mark.parametrize("job", ["sleep 99", "(sleep 99; :)", "{ sleep 99; :; }"])
def test_background_job_with_redirected_output_does_not_delay_substitution(job: str) -> None:
    assert advance(start(f"pid=$({job} >/dev/null & echo $!)", is_main=True)).seconds == 0


def test_kill_reaches_redirected_background_subshell() -> None:
    assert run("(sleep 2; echo late) >f & sleep 1; kill $!; sleep 2; cat f").stdout == b""


def test_syntax_error_at_a_non_ascii_character_is_reported() -> None:
    result = run("(true) é")
    assert result.status == 2
    assert "syntax error" in result.stderr.decode()


def test_closing_the_input_ends_a_command_that_reads_it() -> None:
    session = start("wc -c", has_input=True)
    assert type_keys(session, b"abc") == b""
    session.close_input()
    assert advance(session).stdout == b"3\n"
