"""Tests that hostile and random input ends with an exit code or NotSimulated, and gives its resources back."""

import io
import tarfile
from random import Random

import pytest

from kube32_sim.shell import Budget, Mount, NotSimulated, Volume
from kube32_sim.shell.system import meter
from tests.conformance.shell.generator import generate_script
from tests.support.seeds import choose_size, seeds
from tests.support.shell import IMAGES, advance, create_container, run, start

_FRAGMENTS = [*"\"'`$(){}[]<>|&;\\\n #*?!=-%:/,.~09é", "${", "$((", "<<", "[[ ", " -", "9" * 30, "''", "{1..9}"]


@pytest.mark.parametrize(
    "script",
    [
        "[ `seq -s' -o ' 30000` ]",
        "f() { f; }; f",
        "f() { f | f; }; f",
        "x='eval $x'; eval $x",
        "f() { echo $((" + "(" * 55 + "1" + ")" * 55 + ")); eval 'if :; then f; fi'; }; f",
        "echo '#!/work/s' >s; chmod +x s; ./s",
        "x=a; while :; do x=$x$x; done",
        "(" * 5000,
        "echo " + "${x:-" * 5000,
        "echo $((" + "-" * 5000 + "1))",
        "echo $((9 ** 9 ** 9))",
        "printf %999999999s",
        "grep -E '((a{200}){200}){200}' /dev/null",
        "while mkdir d; do cd d; done",
        "ln -s a a; cat a",
        "cat /dev/zero | sort",
        "while :; do sleep 1 & done",
        "head -c 65536 /dev/zero | tr '\\0' a | sed -E 's/" + "(a*)" * 120 + "/b/'",
        "touch {1..99}; x=$(printf %9999s); : */${x// /aaaaaaaaaa}",
        "IFS=$(seq 99); x=a; echo $x",
        "x=$(printf %9999s 1); echo $((x))",
    ],
    ids=lambda script: script[:30],
)
def test_runaway_script_is_not_simulated(script: str) -> None:
    budget = Budget()
    assert isinstance(run(script, create_container("bash", budget=budget)).status, NotSimulated)
    assert budget.memory.used == 0


@pytest.mark.parametrize(
    "script",
    [
        "while :; do :; done",
        "yes",
        "yes >f",
        "echo {1..999999999}",
        "seq 99999999999 | wc",
        "while sleep .001; do :; done",
    ],
)
def test_endless_script_exceeds_limit_on_steps(script: str, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(meter, "MAX_BURST_STEPS", 4000)
    assert "steps" in str(run(script, "bash").status)


def count_steps(setup: str, command: str) -> int:
    """Return the steps that a command takes after `setup`. /many has 4,000 files."""
    many = Volume(Budget())
    for number in range(4000):
        many.add_file(str(number), b"")
    session = start(f"{setup}; sleep 1; {command}", create_container("bash", mounts=[Mount("/many", many)]))
    advance(session, 0)
    before = session.steps
    assert isinstance(advance(session).status, int)
    return session.steps - before


def repeat(text: str, doublings: int) -> str:
    return f"x='{text}'; for i in {{1..{doublings}}}; do x=$x$x; done"


@pytest.mark.parametrize(
    ("setup", "command", "minimum"),
    [
        (repeat("a", 10), "[[ $x =~ " + "(a*)" * 120 + " ]]", 2000),
        (repeat("a", 20), ": ${x//a/}", 1000),
        (repeat("\\n", 13), 'echo -e "$x" >/dev/null', 1000),
        (repeat("\\n", 13), 'printf %b "$x" >/dev/null', 1000),
        (repeat("\n", 14), 'eval "$x"', 2000),
        (repeat("/sbin:", 13), "PATH=$x/bin sync", 500),
        (repeat("a", 15) + "; touch f", "chmod $x+x f", 500),
        ("a=({1..4000})", "declare -a a", 200),
        ("set -- {1..10000}", ": " + "${#@} " * 10, 300),
        ("mkdir d; ln -s $(printf 'd/../%.0s' {1..100})d l", "[ -e l/../l/../l/../l ]", 60),
        (":", ": /many/x[a]", 4300),
    ],
    ids=lambda value: str(value)[:20],
)
def test_work_that_grows_with_the_input_is_charged(setup: str, command: str, minimum: int) -> None:
    assert count_steps(setup, command) >= minimum


@pytest.mark.slow
def test_loop_of_50000_iterations_runs_between_two_waits() -> None:
    assert run("sleep 1; i=0; while [ $i -lt 50000 ]; do i=$((i + 1)); done; sleep 1; echo $i").stdout == b"50000\n"


def test_scripts_share_cluster_budget_but_small_ones_still_run() -> None:
    budget = Budget()
    budget.steps.capacity = budget.memory.limit = budget.files.limit = 0
    for script in ("while :; do :; done", "x=$(seq 99999)", "echo a >f"):
        assert "all " in str(run(script, create_container(budget=budget)).status)
    assert run("for i in 1 2 3; do date | cat; sleep 1; done", create_container(budget=budget)).status == 0


def test_deeply_nested_archive_is_not_simulated() -> None:
    archive = io.BytesIO()
    with tarfile.open(fileobj=archive, mode="w") as writer:
        writer.addfile(tarfile.TarInfo("d/" * 2000 + "f"))
    session = start("tar xf -", has_input=True)
    session.write_input(archive.getvalue())
    assert isinstance(advance(session).status, NotSimulated)


@pytest.mark.parametrize("seed", seeds(range(choose_size(10, long=500))))
def test_damaged_scripts_raise_no_other_exception(seed: int) -> None:
    random = Random(seed)
    for _ in range(100):
        script = generate_script(random)
        for _ in range(random.randint(1, 3)):
            position = len(script) - random.randrange(80)
            script = script[:position] + random.choice(_FRAGMENTS) + script[position + random.randrange(3) :]
        budget = Budget()
        budget.steps.capacity = 20_000
        run(script, create_container(random.choice(list(IMAGES)), budget=budget))
