"""Every controller and admission plugin that the real programs name is either simulated or listed as unsimulated."""

import re
import subprocess

import pytest

from kube32_sim.cluster.controller_table import CONTROLLERS, UNSIMULATED_CONTROLLERS
from kube32_sim.options import KUBERNETES_TRAITS
from kube32_sim.options.admission import DEFAULT_PLUGINS, OPTIONAL_PLUGINS, UNSIMULATED_PLUGINS
from tests.support.programs import KUBE_APISERVER, KUBE_CONTROLLER_MANAGER, Program

pytestmark = pytest.mark.slow


def read_names_from_help(program: Program, pattern: str) -> set[str]:
    text = subprocess.run([program.path(), "--help"], capture_output=True, text=True, check=True).stdout
    (names,) = re.findall(pattern, text)
    return set(names.split(", "))


def test_every_controller_is_listed() -> None:
    real = read_names_from_help(KUBE_CONTROLLER_MANAGER, r"All controllers: (.*)")
    simulated = {name for row in CONTROLLERS if row.is_present(KUBERNETES_TRAITS) for name in row.aliases}
    assert real - simulated == {row.name for row in UNSIMULATED_CONTROLLERS}


def test_every_admission_plugin_is_listed() -> None:
    # 1.36 has these plugins too (AllOrderedPlugins).
    newer = {
        "JobValidation",
        "NodeDeclaredFeatureValidator",
        "PodGroupProtection",
        "PodGroupWorkloadExists",
        "PodResizeValidator",
    }
    assert read_names_from_help(KUBE_APISERVER, r"default enabled ones \((.*?)\)") == set(DEFAULT_PLUGINS) - newer
    real = read_names_from_help(KUBE_APISERVER, r"disabled although .*? list of admission plugins: (.*?)\.")
    assert real == {*DEFAULT_PLUGINS, *OPTIONAL_PLUGINS, *UNSIMULATED_PLUGINS} - newer
