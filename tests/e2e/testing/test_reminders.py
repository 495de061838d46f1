"""Test that a filter hides the reminder about the official Python client."""

import pytest

from tests.support.documents import run, user_environment

pytestmark = pytest.mark.slow

FILTER = "ignore:on real boards, the official Python client"
SUITE = """
import pytest
from kubernetes import client, config

{marker}
@pytest.mark.kube32(strict=True)
def test_nodes(kube32):
    with config.new_client_from_config(kube32.kubeconfig) as connection:
        assert client.CoreV1Api(connection).list_node().items
"""


def run_suite(folder, *, setting="", marker="", options=""):
    (folder / "pytest.ini").write_text(f"[pytest]\n{setting}\n")
    (folder / "test_nodes.py").write_text(SUITE.format(marker=marker))
    command = f"cd && python -m pytest -q --basetemp=temp {options} test_nodes.py"
    output = run(command, user_environment(folder, folder / "none"))
    assert "1 passed" in output
    return output


def test_reminder_shows_the_filter_that_hides_it(tmp_path):
    output = run_suite(tmp_path)
    assert "imageID" in output
    assert f'"{FILTER}"' in output


@pytest.mark.parametrize(
    "place",
    [
        {"setting": f"filterwarnings = {FILTER}"},
        {"marker": f"@pytest.mark.filterwarnings('{FILTER}')"},
        {"options": f"-W error::kube32_sim.testing.ApiWarning -W '{FILTER}'"},
    ],
    ids=["setting", "marker", "option"],
)
def test_filter_hides_the_reminder(tmp_path, place):
    assert "imageID" not in run_suite(tmp_path, **place)
