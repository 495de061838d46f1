"""Installation of the external programs that tests run."""

import json
from pathlib import Path

import pytest

from tests.support import programs
from tools import conda_forge


@pytest.fixture(autouse=True)
def make_programs_optional(monkeypatch):
    monkeypatch.delenv(programs.REQUIRE_PROGRAMS, raising=False)
    monkeypatch.delenv("CI", raising=False)


def test_npm_lock_file_pins_hashes_and_names_no_host():
    packages = json.loads((programs.NODE_PROJECT / "package-lock.json").read_text())["packages"]
    assert len(packages) > 10
    for name, package in packages.items():
        assert "resolved" not in package
        assert name == "" or package["integrity"].startswith("sha512-")


def test_failed_installation_is_reported_and_retried(monkeypatch, tmp_path):
    attempts = []

    async def install(program):
        attempts.append(program)
        program.prefix.mkdir(exist_ok=True)
        if len(attempts) == 1:
            raise OSError("connection reset")

    monkeypatch.setattr(conda_forge, "TOOLS", tmp_path)
    monkeypatch.setattr(conda_forge, "_install", install)
    with pytest.raises(SystemExit, match=f"cannot install {programs.ETCD.spec} from conda-forge: connection reset"):
        programs.main([programs.ETCD.spec])
    programs.main([programs.ETCD.spec])
    programs.main([programs.ETCD.spec])
    assert attempts == [programs.ETCD] * 2


def test_closing_line_counts_the_tests_of_missing_programs(monkeypatch, tmp_path, pytester):
    monkeypatch.setattr(conda_forge, "TOOLS", tmp_path)
    monkeypatch.setattr(programs, "_install_in_subprocess", lambda program: "no network")
    monkeypatch.setattr(programs, "link_own_kubectl", lambda: None)
    pytester.makepyfile("""
        import pytest
        from tests.support.programs import DEFAULT_KUBECTL, HELM

        @pytest.mark.parametrize("skip", [DEFAULT_KUBECTL.path, DEFAULT_KUBECTL.path, HELM[4].path, pytest.skip])
        def test_skip(skip):
            skip()
    """)
    result = pytester.runpytest_inprocess("--disable-plugin-autoload", plugins=[programs])
    result.assert_outcomes(skipped=4)
    result.stdout.fnmatch_lines(["3 tests were skipped because * installed (helm, kubectl); *kubectl 1.32*"])


@pytest.mark.parametrize("variable", [programs.REQUIRE_PROGRAMS, "CI"])
def test_missing_program_fails_the_test_that_needs_it(monkeypatch, tmp_path, variable):
    monkeypatch.setenv(variable, "1")
    monkeypatch.setattr(conda_forge, "TOOLS", tmp_path)
    monkeypatch.setattr(programs, "_install_in_subprocess", lambda program: "cannot install etcd")
    with pytest.raises((pytest.fail.Exception, pytest.skip.Exception), match="cannot install etcd") as outcome:
        programs.ETCD.path()
    assert outcome.type is pytest.fail.Exception


def test_recent_kubectl_on_path_is_used_without_conda_forge(monkeypatch, tmp_path):
    async def install(program):
        raise OSError("no network")

    monkeypatch.setenv("PATH", str(tmp_path))
    monkeypatch.setattr(conda_forge, "TOOLS", tmp_path)
    monkeypatch.setattr(conda_forge, "_install", install)
    monkeypatch.setattr(programs, "_install_in_subprocess", lambda program: "no network")
    monkeypatch.setattr(programs, "link_own_kubectl", programs.link_own_kubectl.__wrapped__)
    kubectl = tmp_path / "kubectl"
    kubectl.touch(0o755)
    kubectl.write_text("#!/bin/sh\necho Client Version: v1.25.0")
    with pytest.raises(pytest.skip.Exception, match="kubectl"):
        programs.DEFAULT_KUBECTL.path()

    kubectl.write_text("#!/bin/sh\necho Client Version: v1.35.1")
    assert Path(programs.DEFAULT_KUBECTL.path()).samefile(kubectl)
    with pytest.raises(SystemExit, match="Using the kubectl on PATH instead"):
        programs.main([])
    with pytest.raises(pytest.skip.Exception, match="etcd"):
        programs.ETCD.path()
