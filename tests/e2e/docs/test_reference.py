"""Check the generated reference pages and tables against the code."""

import re
from collections.abc import Iterable

import pytest

from kube32_sim.apis.kube32.node_files import CARD_RESOURCE
from kube32_sim.apis.kube32.peripherals import PERIPHERALS, ROUTED_PERIPHERALS
from kube32_sim.apis.sim.annotations import KNOWN_ANNOTATIONS
from kube32_sim.cli.arguments import PROGRAM_ENV_VAR
from kube32_sim.cluster.controller_table import CONTROLLERS, UNSIMULATED_CONTROLLERS
from kube32_sim.fault_kinds import NODE_FAULTS, POD_FAULTS
from kube32_sim.kubelet.node.objects import build_node_labels, format_amounts
from kube32_sim.kubelet.node_types import KIB, load_board_types, load_machine_types
from kube32_sim.options import KUBE32_TRAITS, KUBERNETES_TRAITS
from kube32_sim.options.admission import DEFAULT_PLUGINS, OPTIONAL_PLUGINS, UNSIMULATED_PLUGINS
from kube32_sim.scheduler.kubernetes.profiles import PLUGINS
from kube32_sim.version import KUBERNETES_RELEASE
from tests.conformance.compatibility import describe_score, list_compatibility_tables
from tests.e2e.docs.generators import describe_api_types, list_field_tables, render_api_types, render_commands
from tests.e2e.docs.python_api import render_python_api
from tests.support.documents import Page, blocks

BOARDS_PAGE = Page("docs/reference/boards.md")
DIFFERENCES_PAGE = Page("docs/reference/differences.md")


def format_names(names: Iterable[str]) -> str:
    return ", ".join(f"`{name}`" for name in names)


def format_ranges(numbers: Iterable[int]) -> str:
    """Format 0, 1, 2, 3, 7 as `0-3, 7`."""
    runs: list[list[int]] = []
    for number in sorted(numbers):
        if runs and number == runs[-1][-1] + 1:
            runs[-1].append(number)
        else:
            runs.append([number])
    return ", ".join(str(run[0]) if len(run) == 1 else f"{run[0]}-{run[-1]}" for run in runs)


def test_commands_page_is_up_to_date(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.delenv(PROGRAM_ENV_VAR, raising=False)
    Page("docs/reference/commands.md").check_text(render_commands())


@pytest.mark.parametrize(
    ("flag", "is_provisional"),
    [("--max-watches", True), ("--leader-elect", True), ("--etcd-cafile", True), ("--store", False)],
)
def test_commands_page_marks_provisional_options(flag: str, is_provisional: bool) -> None:
    (row,) = re.findall(rf"(?m)^\| `{flag} .*", Page("docs/reference/commands.md").text)
    assert ("(provisional)" in row) == is_provisional


def test_api_types_page_is_up_to_date() -> None:
    Page("docs/reference/api-types.md").check_text(render_api_types())


def test_python_api_page_is_up_to_date() -> None:
    Page("docs/reference/python-api.md").check_text(render_python_api())


def test_compatibility_tables_are_up_to_date() -> None:
    for header, rows in list_compatibility_tables().items():
        DIFFERENCES_PAGE.check_table(header, rows)


def test_differences_page_states_the_served_release_and_the_score() -> None:
    assert f"resources of Kubernetes {KUBERNETES_RELEASE}." in DIFFERENCES_PAGE.text
    assert describe_score() in DIFFERENCES_PAGE.text


def test_tables_of_fields_are_up_to_date() -> None:
    for header, rows in list_field_tables():
        Page("docs/reference/differences-from-kube32.md").check_table(header, rows)


def test_board_tables_are_up_to_date() -> None:
    peripherals = ("psram", *(peripheral.name for peripheral in PERIPHERALS.values()))
    resources, hardware = [], []
    for name, board in load_board_types().items():
        assert board.chip is not None
        assert board.memory % KIB == 0
        capacity, allocatable = format_amounts(board.compute_capacity()), format_amounts(board.compute_allocatable())
        amounts = [capacity["cpu"], capacity["memory"], allocatable["memory"], capacity.get(CARD_RESOURCE, "0")]
        resources.append([f"`{name}`", *amounts, *(capacity.get(f"esp32.io/{key}", "0") for key in peripherals)])
        chip = board.chip
        defaults = {
            f"{item.name.upper()} {number}" if item.layout == "bus" else item.label: pins
            for resource, item in ROUTED_PERIPHERALS.items()
            for number, pins in chip.default_pins[resource].items()
        }
        text = "; ".join(f"{bus}: {', '.join(map(str, pins))}" for bus, pins in defaults.items() if pins)
        hardware.append([f"`{name}`", format_ranges(chip.pins), text])
    BOARDS_PAGE.check_table(["Board", "CPU", "Memory", "Allocatable", "SD", *map(str.upper, peripherals)], resources)
    BOARDS_PAGE.check_table(["Board", "Pins", "Default pins"], hardware)


def test_linux_node_table_is_up_to_date() -> None:
    (machine,) = load_machine_types().values()
    capacity, allocatable = format_amounts(machine.compute_capacity()), format_amounts(machine.compute_allocatable())
    rows = [[f"`{name}`", amount, allocatable[name]] for name, amount in capacity.items()]
    BOARDS_PAGE.check_table(["Resource", "Capacity", "Allocatable"], rows)


def test_label_table_is_up_to_date() -> None:
    common = ("kube32.io/", "node-role.kubernetes.io/", "kubernetes.io/hostname")
    types_by_labels = {}
    for name, node_type in {**load_board_types(), **load_machine_types()}.items():
        labels = [
            f"`{key}={value}`"
            for key, value in build_node_labels(name, node_type).items()
            if not key.startswith(common)
        ]
        types_by_labels.setdefault(", ".join(labels), []).append(f"`{name}`")
    rows = [[", ".join(names), labels] for labels, names in types_by_labels.items()]
    BOARDS_PAGE.check_table(["Node type", "Labels"], rows)


TRAITS = {"kube32": KUBE32_TRAITS, "kubernetes": KUBERNETES_TRAITS}


def test_controller_table_is_up_to_date() -> None:
    names: dict[str, dict[str, list[str]]] = {}
    for name, row in sorted({row.name: row for row in CONTROLLERS}.items()):
        rows = [other for other in CONTROLLERS if other.name == name]
        profiles = [name for name, traits in TRAITS.items() if any(other.is_present(traits) for other in rows)]
        enabled = f"with `{row.enabled}`" if isinstance(row.enabled, str) else row.enabled.value
        columns = names.setdefault(enabled, {"both": [], "kube32": [], "kubernetes": []})
        columns["both" if len(profiles) > 1 else profiles[0]].append(name)
    rows = [[enabled, *map(format_names, columns.values())] for enabled, columns in sorted(names.items())]
    DIFFERENCES_PAGE.check_table(["Enabled", "Both profiles", "Only `kube32`", "Only `kubernetes`"], rows)


def test_unsimulated_controller_table_is_up_to_date() -> None:
    names: dict[str, list[str]] = {}
    for row in UNSIMULATED_CONTROLLERS:
        names.setdefault(row.reason, []).append(row.name)
    rows = [[format_names(group), reason] for reason, group in names.items()]
    DIFFERENCES_PAGE.check_table(["Controllers", "Why they are not simulated"], rows)


def test_all_scheduler_plugins_are_documented() -> None:
    text = DIFFERENCES_PAGE.text
    assert [name for name in PLUGINS if not re.search(rf"\b{name}\b", text)] == []


def test_admission_plugin_table_is_up_to_date() -> None:
    rows = [
        ["Enabled by default", format_names(sorted(DEFAULT_PLUGINS))],
        ["Optional", format_names(OPTIONAL_PLUGINS)],
        ["Not simulated", format_names(UNSIMULATED_PLUGINS)],
    ]
    DIFFERENCES_PAGE.check_table(["State", "Admission plugins"], rows)


def test_all_annotations_and_faults_are_documented() -> None:
    text = Page("docs/reference/containers.md").text
    documented = re.findall(r"^\| `(sim\.kube32\.io/\S+)` \| (\w+) \|", text, re.M)
    assert documented == [(name, kind) for kind, names in KNOWN_ANNOTATIONS.items() for name in names]
    assert all(f"`{fault}`" in text for fault in NODE_FAULTS | POD_FAULTS)


def test_example_of_a_behavior_shows_each_field() -> None:
    [example] = (text for text in blocks(Page("docs/reference/containers.md").text, "yaml") if "flaky-etl" in text)
    _, rows = describe_api_types()["ContainerBehavior"]
    fields = {path.strip("`").rpartition(".")[2] for path, _, _ in rows}
    assert len(fields) > 20
    assert fields - set(re.findall(r"(\w+):", example)) == set()
