"""Read the plugin's settings from each kind of configuration file."""

from pathlib import Path

import pytest

from kube32_sim.options import OptionError, ServeOptions
from kube32_sim.testing.cluster_options import build_options, read_settings
from kube32_sim.testing.options import ISOLATE_SETTING, read_switch

TABLES = ["tool.pytest", "tool.pytest.ini_options"]


def load(pytester: pytest.Pytester, table: str, line: str, *options: str) -> pytest.Config:
    pytester.makepyprojecttoml(f"[{table}]\n{line}")
    return pytester.parseconfig("--disable-plugin-autoload", *options)


def build(config: pytest.Config) -> ServeOptions:
    return build_options(read_settings(config), [], Path("kubeconfig"))


@pytest.mark.parametrize("table", TABLES)
@pytest.mark.parametrize(
    ("name", "native", "text", "expected"),
    [
        ("strict", "true", "true", True),
        ("allow_anonymous", "true", "true", True),
        ("nodes", "3", "3", "3"),
        ("seed", "0", "0", 0),
        ("firmware", "0.2", "0.2", "0.2"),
        ("clock_speed", "2.5", "2.5", 2.5),
        ("pod_start_latency", "2", "2s", 2),
        ("allowed_hosts", '["a", "b"]', "a b", ("a", "b")),
        ("controllers", '["*", "-job"]', "*,-job", "*,-job"),
        ("start_time", "2030-01-01T00:00:00Z", "2030-01-01T00:00:00+00:00", "2030-01-01T00:00:00+00:00"),
    ],
)
def test_setting_works_as_a_toml_value_and_as_text(pytester, table, name, native, text, expected) -> None:
    for value in (native, f'"{text}"'):
        assert getattr(build(load(pytester, table, f"kube32_{name} = {value}")), name) == expected


@pytest.mark.parametrize("table", TABLES)
@pytest.mark.parametrize(
    ("value", "expected"), [("false", False), ('"false"', False), ("true", True), ('"On"', True), ('"auto"', None)]
)
def test_switch_works_as_a_toml_value_and_as_text(pytester, table, value, expected) -> None:
    assert read_switch(load(pytester, table, f"kube32_isolate = {value}"), ISOLATE_SETTING, default=None) is expected


@pytest.mark.parametrize("table", TABLES)
@pytest.mark.parametrize(("value", "expected"), [("[]", ""), ('""', "*")])
def test_empty_array_selects_nothing_and_empty_text_is_the_default(pytester, table, value, expected) -> None:
    assert build(load(pytester, table, f"kube32_controllers = {value}")).controllers == expected


def test_command_line_overrides_the_file(pytester) -> None:
    assert build(load(pytester, "tool.pytest", "kube32_seed = 3", "-o", "kube32_seed=4")).seed == 4


@pytest.mark.parametrize("line", ["kube32_seed = true", "kube32_allowed_hosts = [1]", "kube32_strict = {a = 1}"])
def test_value_of_a_wrong_type_names_the_setting(pytester, line) -> None:
    with pytest.raises(OptionError, match=f"for {line.split()[0]}: must be"):
        build(load(pytester, "tool.pytest", line))


@pytest.mark.parametrize(
    ("settings", "markers", "expected"),
    [
        ({"snapshot": "a"}, [], (Path("a"), None)),
        ({"snapshot": "a"}, [{"nodes": 3}], (None, 3)),
        ({"nodes": "3", "board": "generic"}, [{"snapshot": "b"}], (Path("b"), None)),
        ({}, [{"nodes": 1}, {"snapshot": "b"}], (None, 1)),
        ({"snapshot": "a"}, [{"snapshot": None}], (None, None)),
    ],
)
def test_closest_choice_of_a_snapshot_or_of_nodes_wins(settings, markers, expected) -> None:
    options = build_options(settings, markers, Path("kubeconfig"))
    assert (options.snapshot, options.nodes) == expected


def test_snapshot_and_nodes_in_one_marker_are_an_error() -> None:
    with pytest.raises(OptionError, match="--nodes cannot be used with --snapshot"):
        build_options({}, [{"snapshot": "a", "nodes": 1}], Path("kubeconfig"))
