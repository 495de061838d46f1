"""Test that flags, keyword arguments and settings follow the declarations of the options."""

import math
import subprocess
import sys
from collections.abc import Callable
from datetime import timedelta
from pathlib import Path
from typing import Any, get_args, get_type_hints

import pytest

from kube32_sim import Cluster
from kube32_sim.cli import main
from kube32_sim.cli.arguments import build_parser
from kube32_sim.cli.arguments.serve import build_serve_options
from kube32_sim.cluster.copy_options import derive_copy_options
from kube32_sim.cluster.engine import Engine
from kube32_sim.options import (
    SERVE_OPTIONS,
    EtcdTlsOptions,
    LeaderElectionOptions,
    Limits,
    OptionError,
    OptionKeywords,
    ServeOptions,
)
from kube32_sim.options.declaration import Option, get_options
from kube32_sim.options.serve import DurationLike, PathLike
from kube32_sim.options.values import Boolean, Choice, ConfigFile, CountsOrFile, Duration, File, Group
from kube32_sim.testing.cluster_options import build_options

ALL_OPTIONS = [
    pytest.param(options_class, name, option, id=name)
    for options_class in (ServeOptions, Limits, LeaderElectionOptions, EtcdTlsOptions)
    for name, option in get_options(options_class).items()
]
FLAGS = [case.values[2] for case in ALL_OPTIONS if not isinstance(case.values[2].type, Group)]
ROOT = Path(__file__).parents[3]


def parse_flags(*arguments: str) -> ServeOptions:
    return build_serve_options(build_parser().parse_args(["serve", *arguments]))


def test_flags_and_keywords_have_the_same_defaults_except_for_the_port() -> None:
    assert parse_flags() == ServeOptions(port=6443)


def test_defaults_are_valid_and_need_no_conversion() -> None:
    for case in ALL_OPTIONS:
        _, name, option = case.values
        assert repr(option.resolve(option.default)) == repr(option.default), name


def test_flags_and_keywords_select_the_same_values() -> None:
    flags = "--strict --seed 3 --faults f.yaml --allowed-host a --allowed-host b --leader-elect=false --max-watches 4"
    assert parse_flags(*flags.split()) == ServeOptions(
        port=6443,
        strict=True,
        seed=3,
        faults="f.yaml",
        allowed_hosts=["a", "b"],
        election=LeaderElectionOptions(leader_elect=False),
        limits=Limits(max_watches=4),
    )


@pytest.mark.parametrize(("options_class", "name", "option"), ALL_OPTIONS)
def test_value_of_the_wrong_type_is_rejected(options_class: type, name: str, option: Option) -> None:
    values: list[object] = [object(), b"1", [1], math.nan, math.inf, -1.5]
    values += ["false", 0, 1] if isinstance(option.type, Boolean) else [True, False]
    if option.default is not None:
        values.append(None)
    if isinstance(option.type, Duration):
        values += [-1, 10**400, "-1s", "nan", "soon", "", timedelta(seconds=-1)]
    for value in values:
        with pytest.raises(OptionError, match=f"^invalid value .* for {option.flag}: must be "):
            options_class(**{name: value})


@pytest.mark.parametrize("value", ["1.5s", "1500ms", 1.5, timedelta(seconds=1.5)])
def test_duration_is_stored_in_seconds(value: Any) -> None:
    assert Engine(reconcile_interval=value).options.reconcile_interval == 1.5


def test_duration_string_needs_no_unit_if_its_flag_takes_seconds() -> None:
    assert ServeOptions(lease_check_interval="5").lease_check_interval == 5


@pytest.mark.parametrize(
    ("name", "hint"),
    [
        ("node", "did you mean nodes?"),
        ("max_watches", "did you mean limits=Limits(max_watches=...)?"),
        ("xyz", "valid options: host, port, "),
    ],
)
@pytest.mark.parametrize("error_type", [OptionError, TypeError])
def test_unknown_keyword_gets_a_suggestion(name: str, hint: str, error_type: type[Exception]) -> None:
    with pytest.raises(error_type) as caught:
        Engine(**{name: 1})
    assert str(caught.value).startswith(f"unknown option {name}; {hint}")


def test_pytest_settings_are_parsed_by_type(tmp_path: Path) -> None:
    settings = {"strict": "false", "seed": "3", "lease_interval": "2s", "allowed_hosts": "a b", "faults": "f.yaml"}
    options = build_options(settings, [], tmp_path)
    assert (options.strict, options.seed, options.lease_interval) == (False, 3, 2)
    assert (options.allowed_hosts, options.faults) == (("a", "b"), Path("f.yaml"))


@pytest.mark.parametrize("name", ["lease_interval", "not_ready_timeout", "eviction_timeout", "reconcile_interval"])
@pytest.mark.parametrize("text", ["5000", "0.5"])
def test_pytest_setting_needs_a_unit_if_its_flag_takes_milliseconds(name: str, text: str, tmp_path: Path) -> None:
    with pytest.raises(OptionError, match=f"kube32_{name}: .*add a unit, as in {text}s or {text}ms"):
        build_options({name: text}, [], tmp_path)


@pytest.mark.parametrize("name", ["lease_interval", "not_ready_timeout", "eviction_timeout", "reconcile_interval"])
@pytest.mark.parametrize("source", ["ServeOptions", "Cluster", "marker", "copy"])
def test_python_string_needs_a_unit_if_its_flag_takes_milliseconds(name: str, source: str, tmp_path: Path) -> None:
    builders: dict[str, Callable[[Any], ServeOptions]] = {
        "ServeOptions": lambda fields: ServeOptions(**fields),
        "Cluster": lambda fields: Cluster(**fields)._options,
        "marker": lambda fields: build_options({}, [fields], tmp_path),
        "copy": lambda fields: derive_copy_options(ServeOptions(), fields),
    }
    build = builders[source]
    with pytest.raises(OptionError, match="add a unit, as in 300s or 300ms"):
        build({name: "300"})
    assert getattr(build({name: "300s"}), name) == 300
    assert getattr(build({name: 300}), name) == 300


def test_python_string_of_zero_needs_no_unit() -> None:
    fields: Any = {"eviction_timeout": "0"}
    assert ServeOptions(**fields).eviction_timeout == 0


def test_flag_without_a_unit_takes_milliseconds_but_refuses_a_small_number(capsys: pytest.CaptureFixture[str]) -> None:
    assert parse_flags("--reconcile-interval", "100").reconcile_interval == 0.1
    with pytest.raises(SystemExit):
        parse_flags("--reconcile-interval", "99")
    assert "a bare number means milliseconds" in capsys.readouterr().err


def test_pytest_setting_of_zero_needs_no_unit(tmp_path: Path) -> None:
    assert build_options({"eviction_timeout": "0"}, [], tmp_path).eviction_timeout == 0


def test_option_keywords_list_every_option_with_its_type() -> None:
    keywords = get_type_hints(OptionKeywords)
    assert keywords.keys() == SERVE_OPTIONS.keys()
    for name, stored in get_type_hints(ServeOptions).items():
        option = SERVE_OPTIONS[name]
        if isinstance(option.type, ConfigFile):  # also accepts the file's content
            assert keywords[name] == PathLike | dict[str, Any] | None, name
        elif isinstance(option.type, Duration | File):
            accepted = DurationLike if isinstance(option.type, Duration) else PathLike
            assert keywords[name] == (accepted | None if option.default is None else accepted), name
        elif isinstance(option.type, CountsOrFile):
            assert keywords[name] == int | PathLike | None, name
        elif isinstance(option.type, Choice):
            literal = get_args(keywords[name])[0] if option.default is None else keywords[name]
            assert get_args(literal) == option.type.choices, name
        else:
            assert keywords[name] | stored == keywords[name], name  # accepts at least the stored type


TYPED_PROGRAM = """\
from datetime import timedelta
from kube32_sim import Cluster, ServeOptions
Cluster(nodes=3, reconcile_interval="1s", lease_interval=timedelta(seconds=2), faults="f.yaml")
Cluster(ServeOptions(reconcile_interval="1s"), strict=True)
Cluster(nodez=3)
Cluster(strict="false")
ServeOptions(nodez=3)
Cluster(profile="k8s")
Cluster(profile="kubernetes", clock="virtual")
from kube32_sim.testing import Kube32, Kube32Factory
async def test(kube32: Kube32, kube32_factory: Kube32Factory) -> None:
    kube32_factory(clock="virtal")
    kube32_factory(scheduler_profile="kestral")
    kube32_factory(on_unsimulated="fial")
    kube32.requests("post")
    kube32.run_locally(image="i", network="isolate")
    await kube32.aio.api_fault("craete", "pods", 500)
    kube32_factory(clock="virtual").requests("create")
    kube32.api_fault("*", "pods", 500)
"""


@pytest.mark.slow
def test_mypy_reports_misspelled_and_mistyped_keywords(tmp_path: Path) -> None:
    program = tmp_path / "program.py"
    program.write_text(TYPED_PROGRAM)
    # With any other option, mypy would discard the cache of the project's own type check and analyze everything again.
    command = [sys.executable, "-m", "mypy", str(program)]
    output = subprocess.run(command, cwd=ROOT, capture_output=True, text=True, check=False).stdout
    errors = [line.partition("program.py:")[2] for line in output.splitlines() if ": error: " in line]
    assert [int(error.partition(":")[0]) for error in errors] == [*range(5, 9), *range(12, 18)], output
    assert 'did you mean "nodes"?' in errors[0]


def list_flags_in_help(argument: str, capsys: pytest.CaptureFixture[str]) -> set[str]:
    with pytest.raises(SystemExit, match="0"):
        main.run(["serve", argument])
    return {line.split()[0] for line in capsys.readouterr().out.splitlines() if line.startswith("  --")}


def test_help_shows_the_common_options_and_help_all_the_rest(capsys: pytest.CaptureFixture[str]) -> None:
    common = list_flags_in_help("--help", capsys)
    assert {"--help-all", "--port", "--nodes", "--profile"} <= common
    assert {"--reconcile-interval", "--lease-interval", "--not-ready-timeout", "--eviction-timeout"} <= common
    assert len(common) <= 20
    assert list_flags_in_help("--help-all", capsys) == {"--help-all", *(option.flag for option in FLAGS)}


@pytest.mark.parametrize("shell", ["bash", "zsh"])
def test_completion_knows_every_flag(shell: str, capfd: pytest.CaptureFixture[str]) -> None:
    assert main.run(["completion", shell]) == 0
    script = capfd.readouterr().out
    assert [option.flag for option in FLAGS if option.flag not in script] == []
