"""Test that the web UI, which words each fault by hand, agrees with the table of faults."""

import re
from importlib.resources import files

import pytest

from kube32_sim.fault_kinds import SILENCING_FAULT_KINDS


@pytest.mark.parametrize(
    ("module", "constant", "pattern"),
    [("health.js", "OUTAGES", r'\["(.*?)"'), ("faults.js", "FAULT_ACTIONS", r'fault: "(.*?)"')],
)
def test_ui_names_exactly_the_faults_that_silence_a_node(module: str, constant: str, pattern: str) -> None:
    source = files("kube32_sim.apiserver.ui").joinpath(module).read_text(encoding="utf-8")
    definition = source.partition(f"const {constant} = ")[2].partition(";\n")[0]
    names = set(re.findall(pattern, definition)) - {"bad-firmware"}  # It has a button, but silences no node.
    assert sorted(names) == sorted(SILENCING_FAULT_KINDS)
