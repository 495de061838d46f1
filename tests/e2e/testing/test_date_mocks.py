"""Test that a mock of `datetime` does not outlast its test in a module that was first imported under it."""

import subprocess
import sys

import pytest

from tests.support.plugin import Suite

CRON_JOB_TESTS = """
from unittest.mock import patch

TEMPLATE = {"spec": {"restartPolicy": "Never", "containers": [{"name": "c", "image": "i"}]}}
CRON_JOB = {"apiVersion": "batch/v1", "kind": "CronJob", "metadata": {"name": "tick"},
            "spec": {"schedule": "* * * * *", "jobTemplate": {"spec": {"template": TEMPLATE}}}}

def check_cron_job(kube32):
    kube32.apply(CRON_JOB)
    kube32.advance("61s")
    assert kube32.list("jobs")

def test_with_a_mock(kube32):
    with patch("datetime.datetime"):
        check_cron_job(kube32)

def test_without_a_mock(kube32):
    check_cron_job(kube32)
"""
CERTIFICATE_TESTS = """
import freezegun
from kube32_sim import Cluster

def test_with_a_fake_date(kube32):
    with freezegun.freeze_time("2031-05-06"), Cluster(tls_self_signed=True):
        pass

def test_without_a_fake_date():
    with Cluster(tls_self_signed=True):
        pass
"""
FROZEN_MODULE_TESTS = """
import freezegun, pytest

@pytest.fixture(scope="module", autouse=True)
def frozen():
    with freezegun.freeze_time("2031-05-06"):
        yield

def test_without_a_cluster():
    pass

def test_first_cluster(kube32):
    assert kube32.list("nodes")
"""
LATER_CERTIFICATE_TEST = """
import pytest

@pytest.mark.kube32(tls_self_signed=True)
def test_certificate(kube32):
    assert kube32.list("nodes")
"""
# Prints each name of ours that holds a mock after all modules were imported under mocks.
IMPORT_EVERYTHING = """
import contextlib, importlib, pkgutil, sys
from unittest.mock import DEFAULT, NonCallableMock, patch

# Other people's libraries are not the subject.
import aiohttp.web, cryptography.x509, google.protobuf.json_format, numpy, pytest, yaml, zoneinfo

PACKAGES = ("kube32_sim", "kube32_controllers")
with patch.multiple("datetime", **dict.fromkeys(["date", "datetime", "timedelta", "timezone"], DEFAULT)):
    # No module may rely on this, because another path can import it first.
    importlib.import_module("kube32_sim.apimachinery.mock_defenses.unmocked").hide_time_mocks = contextlib.nullcontext
    for package in map(importlib.import_module, PACKAGES):
        for module in pkgutil.walk_packages(package.__path__, f"{package.__name__}."):
            try:
                if not module.name.endswith(("__main__", "windows_jobs")):
                    importlib.import_module(module.name)
            except ImportError as error:  # Some modules need another platform, or an optional library.
                assert not error.name.startswith(PACKAGES), error

for name, module in list(sys.modules.items()):
    for key, value in vars(module).items() if name.startswith(PACKAGES) else ():
        if isinstance(value, NonCallableMock):
            print(f"{name}.{key}")
"""
FIRST_IMPORT_UNDER_MOCK = """
import sys
from unittest.mock import NonCallableMock, patch

import kube32_sim.testing.plugin

with patch("datetime.datetime"):
    from kube32_sim.testing.preload import preload_modules
    preload_modules()

for name, module in list(sys.modules.items()):
    for key, value in getattr(module, "__dict__", {}).items():
        if isinstance(value, NonCallableMock):
            print(f"{name}.{key}")
"""
FIRST_CLUSTER_AT_FAKE_DATE = """
import freezegun, time_machine
{first_import}
with {travel}:
    from kube32_sim import Cluster
    with Cluster(nodes=0, clock="ticking") as cluster:
        print(cluster.now.year)
with Cluster(nodes=0, clock="ticking") as cluster:
    print(cluster.now.year > 2020)
    print(type(cluster.now).__name__)
"""


def run_script(script: str) -> list[str]:
    """Run a script in a new process, in which none of our modules is loaded yet, and return the lines of its output."""
    result = subprocess.run([sys.executable, "-c", script], capture_output=True, text=True, check=False)
    assert result.returncode == 0, result.stderr
    return result.stdout.splitlines()


def test_cron_jobs_work_during_and_after_a_mock(suite: Suite) -> None:
    suite.write(test_it=CRON_JOB_TESTS)
    suite.run("-okube32_profile=kubernetes", "-okube32_clock=virtual").assert_outcomes(passed=2)


@pytest.mark.slow
def test_certificates_are_issued_during_and_after_freezegun(suite: Suite) -> None:
    suite.write(test_it=CERTIFICATE_TESTS)
    suite.run().assert_outcomes(passed=2)


@pytest.mark.slow
def test_certificates_are_issued_after_a_preload_under_freezegun(suite: Suite) -> None:
    suite.write(test_a=FROZEN_MODULE_TESTS, test_b=LATER_CERTIFICATE_TEST)
    suite.run().assert_outcomes(passed=3)


def test_no_module_keeps_a_mock_from_its_import() -> None:
    assert run_script(IMPORT_EVERYTHING) == []


@pytest.mark.slow
def test_libraries_that_the_first_cluster_imports_keep_no_mock() -> None:
    assert run_script(FIRST_IMPORT_UNDER_MOCK) == []


@pytest.mark.slow
@pytest.mark.parametrize("travel", ['freezegun.freeze_time("2001-02-03")', "time_machine.travel(981201600)"])
def test_fake_date_applies_from_the_first_import_until_it_ends(travel: str) -> None:
    assert run_script(FIRST_CLUSTER_AT_FAKE_DATE.format(first_import="", travel=travel))[:2] == ["2001", "True"]


@pytest.mark.slow
def test_later_cluster_returns_no_instance_of_freezeguns_class() -> None:
    travel = 'freezegun.freeze_time("2001-02-03")'
    script = FIRST_CLUSTER_AT_FAKE_DATE.format(first_import="import kube32_sim", travel=travel)
    assert run_script(script) == ["2001", "True", "datetime"]
