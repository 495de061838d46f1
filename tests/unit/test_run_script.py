"""Tests for run.py and its lock files. Nothing is installed."""

import os
import re
import shlex
import shutil
import subprocess
import sys
import tomllib
from collections.abc import Iterable
from pathlib import Path

import pytest
from packaging.requirements import Requirement
from packaging.utils import canonicalize_name

import run
from kube32_sim.cli.arguments import COMMANDS, PROGRAM_ENV_VAR
from kube32_sim.options import KUBECONFIG
from tests.support.programs import REQUIRE_PROGRAMS
from tools import conda_forge
from tools.installer import Installer

CLONE = Path(run.__file__).parent
PYPROJECT = tomllib.loads((CLONE / "pyproject.toml").read_text())
SAMPLE_PACKAGES = {"runtime": "aiohttp", "test tools": "pytest"}
"""A package by which each step of the installation is recognized."""


@pytest.fixture(autouse=True)
def want_this_python(monkeypatch: pytest.MonkeyPatch) -> None:
    """Keep `run.main` from replacing the test's process with another Python."""
    monkeypatch.setenv(run.PYTHON_OVERRIDE, f"{sys.version_info.major}.{sys.version_info.minor}{sys.abiflags}")


@pytest.fixture
def clone(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """Point run.py at a temporary clone."""
    monkeypatch.setattr(run, "CLONE", str(tmp_path))
    monkeypatch.setattr(run, "VENV", str(tmp_path / Path(run.VENV).name))
    monkeypatch.setattr(run, "PYTHON", str(tmp_path / Path(run.PYTHON).relative_to(CLONE)))
    shutil.copy(CLONE / "pyproject.toml", tmp_path)
    shutil.copy(CLONE / ".python-version", tmp_path)
    (tmp_path / "kube32_sim").mkdir()
    shutil.copy(CLONE / "kube32_sim/version.py", tmp_path / "kube32_sim")
    shutil.copytree(CLONE / "requirements", tmp_path / "requirements")
    return tmp_path


@pytest.fixture
def installed(clone: Path, monkeypatch: pytest.MonkeyPatch) -> list[str]:
    """Record the installation steps instead of running them."""
    steps: list[str] = []

    def create_venv() -> None:
        steps.append("new")
        Path(run.VENV, "pyvenv.cfg").touch()
        for group in ("runtime", "dev"):
            run.get_stamp_path(group).unlink(missing_ok=True)

    def install_locked(self: Installer, entries: Iterable[str]) -> None:
        names = {entry.partition("==")[0] for entry in entries}
        steps.append(" and ".join(step for step, name in SAMPLE_PACKAGES.items() if name in names))

    monkeypatch.setattr(run, "create_venv", create_venv)
    monkeypatch.setattr("tools.installer.find_pip", lambda: ["pip"])
    monkeypatch.setattr(Installer, "install_locked", install_locked)
    monkeypatch.setattr(Installer, "install_editable", lambda self, project: steps.append("project"))
    monkeypatch.setattr(Installer, "list_installed", lambda self: ["aiohttp"])
    return steps


def test_up_to_date_venv_is_not_reinstalled(clone: Path, installed: list[str]) -> None:
    run.ensure_dependencies("runtime")
    run.ensure_dependencies("runtime")
    assert installed == ["new", "runtime", "project"]


def test_test_tools_are_added_without_rebuilding_the_venv(clone: Path, installed: list[str]) -> None:
    run.ensure_dependencies("runtime")
    run.ensure_dependencies("dev")
    run.ensure_dependencies("runtime")
    assert installed == ["new", "runtime", "project", "test tools"]


def test_dev_venv_also_serves_runtime_commands(clone: Path, installed: list[str]) -> None:
    run.ensure_dependencies("dev")
    run.ensure_dependencies("runtime")
    assert installed == ["new", "runtime and test tools", "project"]


@pytest.mark.parametrize(
    "file", ["pyproject.toml", "kube32_sim/version.py", "requirements/runtime.txt", "requirements/dev.txt"]
)
def test_changed_dependencies_rebuild_the_venv_with_test_tools(file: str, clone: Path, installed: list[str]) -> None:
    run.ensure_dependencies("dev")
    with (clone / file).open("a") as changed:
        changed.write("# changed\n")
    run.ensure_dependencies("runtime")
    assert installed == ["new", "runtime and test tools", "project"] * 2


def install_with_other_python(clone: Path, group: str, version: str = "3.99.0") -> Path:
    """Install a group as another Python would, and return the script that plays that interpreter."""
    with pytest.MonkeyPatch.context() as monkeypatch:
        monkeypatch.setattr(sys, "version", version)
        run.ensure_dependencies(group)
    python = clone / "other-python"
    python.write_text(f"#!/bin/sh\necho {version}\n")
    python.chmod(0o755)
    Path(run.PYTHON).parent.mkdir()
    Path(run.PYTHON).symlink_to(python)
    return python


@pytest.mark.parametrize("group", ["runtime", "dev"])
def test_command_keeps_the_venv_of_another_python_while_the_wanted_one_is_missing(
    group: str, clone: Path, installed: list[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv(run.PYTHON_OVERRIDE, "3.98")
    install_with_other_python(clone, group)
    run.ensure_dependencies("runtime")
    assert installed.count("new") == 1


def test_command_keeps_the_venv_of_another_build_of_the_wanted_python(clone: Path, installed: list[str]) -> None:
    install_with_other_python(clone, "runtime", f"3.{sys.version_info.minor}.99")
    run.ensure_dependencies("runtime")
    assert installed.count("new") == 1


def test_command_rebuilds_the_venv_of_another_version_once_the_wanted_one_is_there(
    clone: Path, installed: list[str], capsys: pytest.CaptureFixture[str]
) -> None:
    install_with_other_python(clone, "runtime")
    run.ensure_dependencies("runtime")
    assert installed.count("new") == 2
    assert "because another Python made it" in capsys.readouterr().err


def test_installation_with_a_newer_python_names_the_wanted_one(
    clone: Path, installed: list[str], monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.delenv(run.PYTHON_OVERRIDE)
    (clone / ".python-version").write_text("3.2\n")
    run.ensure_dependencies("runtime")
    assert "to get every feature, install Python 3.2, for example with `uv python install" in capsys.readouterr().err


@pytest.mark.parametrize(("version", "is_named"), [("3.2", True), (f"3.{sys.version_info.minor}", False)])
def test_failed_installation_names_the_wanted_python_only_if_it_was_not_used(
    version: str, is_named: bool, clone: Path, installed: list[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.delenv(run.PYTHON_OVERRIDE)
    monkeypatch.setattr(Installer, "install_locked", lambda self, entries: sys.exit("installation failed"))
    (clone / ".python-version").write_text(version)
    with pytest.raises(SystemExit, match="installation failed") as raised:
        run.ensure_dependencies("runtime")
    assert ("install Python" in str(raised.value)) == is_named


@pytest.mark.parametrize("group", ["runtime", "dev"])
def test_test_command_says_why_it_rebuilds_the_venv_of_another_python(
    group: str, clone: Path, installed: list[str], capsys: pytest.CaptureFixture[str]
) -> None:
    install_with_other_python(clone, group)
    run.ensure_dependencies("dev")
    assert installed.count("new") == 2
    assert capsys.readouterr().err.count("because another Python made it") == 1


@pytest.mark.parametrize("script", ["printf 3.99.1", "printf 3.99.0; exit 1"], ids=["upgraded", "broken"])
def test_venv_of_a_changed_python_is_rebuilt(
    script: str, clone: Path, installed: list[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv(run.PYTHON_OVERRIDE, "3.98")
    install_with_other_python(clone, "runtime").write_text(f"#!/bin/sh\n{script}\n")
    run.ensure_dependencies("runtime")
    assert installed.count("new") == 2


@pytest.mark.parametrize("own_version", ["3.98.0", "3.99.0"])
def test_venv_of_a_removed_python_is_rebuilt(own_version: str, clone: Path, installed: list[str]) -> None:
    install_with_other_python(clone, "runtime").unlink()
    with pytest.MonkeyPatch.context() as monkeypatch:  # Pytest itself must not see the other version.
        monkeypatch.setattr(sys, "version", own_version)
        run.ensure_dependencies("runtime")
    assert installed.count("new") == 2


def test_outdated_venv_of_another_python_is_rebuilt(
    clone: Path, installed: list[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv(run.PYTHON_OVERRIDE, "3.98")
    install_with_other_python(clone, "runtime")
    (clone / "kube32_sim/version.py").write_text('VERSION = "99.0.0"')
    run.ensure_dependencies("runtime")
    assert installed.count("new") == 2


def test_python_of_a_foreign_venv_is_not_run(clone: Path) -> None:
    python = Path(run.PYTHON)
    python.parent.mkdir(parents=True)
    python.write_text(f"#!/bin/sh\n: > {shlex.quote(str(clone / 'has-run'))}\n")
    python.chmod(0o755)
    with pytest.raises(SystemExit, match=r"is not an environment that run\.py made"):
        run.ensure_dependencies("runtime")
    assert not (clone / "has-run").exists()


def remove_pip_and_uv(clone: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("tools.installer.find_pip", lambda: None)
    monkeypatch.setenv("PATH", str(clone))


def write_programs(directory: Path, exit_codes: dict[str, int]) -> None:
    for name, code in exit_codes.items():
        (directory / name).write_text(f"#!/bin/sh\nexit {code}\n")
        (directory / name).chmod(0o755)


def test_python_without_pip_or_uv_gets_one_line_and_succeeds_once_uv_is_installed(
    clone: Path, installed: list[str], monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    remove_pip_and_uv(clone, monkeypatch)
    monkeypatch.setattr(sys, "base_prefix", sys.prefix)
    with pytest.raises(SystemExit) as raised:
        run.ensure_dependencies("runtime")
    assert raised.value.code == (
        f"run.py: {sys.executable} has no pip; install pip (on Debian: apt install python3-pip) or uv, "
        "and run this command again"
    )
    assert capsys.readouterr().err == ""

    write_programs(clone, {"uv": 0})
    run.ensure_dependencies("runtime")
    assert installed == ["new", "runtime", "project"]


def test_virtual_environment_without_pip_gets_remedies_that_work_there(
    clone: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    remove_pip_and_uv(clone, monkeypatch)
    monkeypatch.setattr(sys, "prefix", str(clone / "activated"))
    with pytest.raises(SystemExit) as raised:
        run.create_installer()
    assert raised.value.code == (
        f"run.py: {sys.executable} has no pip; deactivate this virtual environment, "
        "or install ensurepip (on Debian: apt install python3-venv) or uv, and run this command again"
    )


def test_python_without_pip_or_uv_keeps_the_venv_that_it_cannot_rebuild(
    clone: Path, installed: list[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    install_with_other_python(clone, "runtime")
    remove_pip_and_uv(clone, monkeypatch)
    with pytest.raises(SystemExit, match="has no pip"):
        run.ensure_dependencies("dev")
    assert installed.count("new") == 1


def test_installer_finds_the_packages_of_another_python(clone: Path) -> None:
    (clone / ".run-venv/lib/python3.99/site-packages/py_rattler-0.28.0.dist-info").mkdir(parents=True)
    assert run.create_installer().list_installed() == ["py-rattler"]


@pytest.mark.parametrize("target_exists", [True, False])
def test_venv_is_created_behind_a_link(target_exists: bool, clone: Path) -> None:
    if target_exists:
        (clone / "elsewhere").mkdir()
    (clone / ".run-venv").symlink_to("elsewhere")
    with run.hold_install_lock():
        run.create_venv()
    prefix = subprocess.check_output([run.PYTHON, "-c", "import sys; print(sys.prefix, end='')"], text=True)
    assert (clone / "elsewhere").samefile(prefix)


def test_cel_is_left_out_with_musl(clone: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("platform.libc_ver", lambda: ("", ""))
    _header, *entries = re.split(r"(?m)^(?=\w)", Path(run.get_lock_file("runtime")).read_text())
    selected = [entry for _, entry in run.select_entries("runtime")]
    assert selected == [entry for entry in entries if not entry.startswith("cel-expr-python==")]


@pytest.mark.parametrize(
    ("version", "platform", "expected"),
    [
        ((3, 14), "linux-aarch64", True),
        ((3, 14), "macosx-14.0-arm64", True),
        ((3, 14), "win-amd64", True),
        ((3, 15), "linux-x86_64", False),
        ((3, 14), "linux-riscv64", False),
        ((3, 14), "win-arm64", False),
    ],
)
def test_cel_is_installed_where_it_has_a_wheel(version: tuple[int, int], platform: str, expected: bool) -> None:
    with pytest.MonkeyPatch.context() as monkeypatch:  # Pytest itself must not see the other version.
        monkeypatch.setattr("sysconfig.get_platform", lambda: platform)
        monkeypatch.setattr(sys, "version_info", version)
        can_use = run.can_use_cel_wheels()
    assert can_use == expected


@pytest.mark.parametrize("group", ["runtime", "dev"])
def test_venv_gets_its_own_pip(group: str) -> None:
    assert "pip" in dict(run.select_entries(group))


def test_failed_dev_installation_is_retried_and_keeps_the_runtime_venv(
    installed: list[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    run.ensure_dependencies("runtime")
    monkeypatch.setattr(Installer, "install_locked", lambda self, entries: sys.exit("no network"))
    for _ in range(2):
        with pytest.raises(SystemExit, match="no network"):
            run.ensure_dependencies("dev")
    run.ensure_dependencies("runtime")
    assert installed.count("new") == 1


@pytest.mark.skipif(run.WINDOWS, reason="requires flock")
def test_waiting_process_reports_the_lock_holder(clone: Path, installed: list[str]) -> None:
    source = (
        f"import run; run.CLONE, run.VENV, run.PYTHON = {str(clone)!r}, {run.VENV!r}, {run.PYTHON!r}\n"
        "run.create_installer = lambda: print('installed')\n"
        "run.ensure_dependencies('runtime')\n"
    )
    with run.hold_install_lock():
        other = subprocess.Popen(
            [sys.executable, "-c", source], cwd=CLONE, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True
        )
        assert other.stderr
        message = other.stderr.readline()
        run.get_stamp_path("runtime").write_text(run.compute_fingerprint())
    out, err = other.communicate()
    assert message == f"run.py: waiting for another run.py (pid {os.getpid()}) to finish installing\n"
    assert (other.returncode, out, err) == (0, "", "")


def locked_versions(group: str) -> set[tuple[str, str]]:
    """Return the (name, version) pairs that a lock file pins with a hash."""
    text = Path(run.get_lock_file(group)).read_text()
    return set(re.findall(r"^([\w-]+)==(\S+) .*\n +--hash=sha256:", text, re.M))


def read_requirements() -> dict[str, list[str]]:
    """Return the requirements in pyproject.toml that each lock file must satisfy."""
    groups = PYPROJECT["dependency-groups"]
    extras = PYPROJECT["project"]["optional-dependencies"]
    required = PYPROJECT["project"]["dependencies"]
    common = groups["build"] + required
    return {
        "runtime": common + groups["venv"] + extras["cel"] + extras["etcd"],
        "dev": common + groups["dev"],
        "docs": common + groups["docs"],
        "fuzz": groups["fuzz"],
        "wine": [text for text in required + extras["cel"] if not text.startswith("uvloop")],
    }


def test_dependency_groups_repeat_the_build_requirements() -> None:
    groups = PYPROJECT["dependency-groups"]
    assert groups["build"] == PYPROJECT["build-system"]["requires"]


def test_no_required_dependency_has_an_upper_bound() -> None:
    requirements = map(Requirement, PYPROJECT["project"]["dependencies"])
    bounded = {item.name for item in requirements if any(clause.operator != ">=" for clause in item.specifier)}
    assert bounded == set()


@pytest.mark.parametrize("group", read_requirements())
def test_lock_file_satisfies_pyproject(group: str) -> None:
    locked = locked_versions(group)
    for requirement in map(Requirement, read_requirements()[group]):
        versions = [version for name, version in locked if name == canonicalize_name(requirement.name)]
        remedy = f"{requirement} is locked at {versions}; run requirements/update.sh"
        assert versions, remedy
        assert all(version in requirement.specifier for version in versions), remedy


def test_dev_lock_file_includes_runtime_versions() -> None:
    assert locked_versions("runtime") < locked_versions("dev")


def test_docs_lock_file_agrees_with_dev_on_shared_packages() -> None:
    dev = locked_versions("dev")
    assert {name for name, _ in locked_versions("docs") - dev} & {name for name, _ in dev} == set()


@pytest.mark.parametrize("group", read_requirements())
def test_lock_file_contains_no_url_or_absolute_path(group: str) -> None:
    assert re.findall(r"\S*://\S*|\s/\S+", Path(run.get_lock_file(group)).read_text()) == []


def test_fingerprint_depends_on_interpreter_and_location(clone: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    first = run.compute_fingerprint()
    monkeypatch.setattr(sys, "version", "3.99")
    second = run.compute_fingerprint()
    monkeypatch.setattr(run, "CLONE", str(CLONE))
    assert len({first, second, run.compute_fingerprint()}) == 3


@pytest.mark.parametrize(
    ("arguments", "group", "command"),
    [
        (["serve", "--port", "0"], "runtime", ["-P", "-m", "kube32_sim", "serve", "--port", "0"]),
        (["--version"], "runtime", ["-P", "-m", "kube32_sim", "--version"]),
        (["test", "-k", "x"], "dev", ["-m", "pytest", *run.PARALLEL, "-k", "x"]),
        (["test", "-m", "x", "--all"], "dev", ["-m", "pytest", *run.PARALLEL, "-m", "", "-m", "x"]),
    ],
)
def test_main_forwards_arguments_to_command(
    arguments: list[str], group: str, command: list[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    prepared: list[str] = []
    executed: list[list[str]] = []

    def stop(command: list[str]) -> None:
        executed.append(command[1:])
        raise SystemExit

    monkeypatch.setenv(run.PROGRAM, "")
    monkeypatch.setenv("PYTHONDONTWRITEBYTECODE", "1")
    monkeypatch.setenv(REQUIRE_PROGRAMS, "")
    monkeypatch.setattr(run, "ensure_dependencies", prepared.append)
    monkeypatch.setattr(run, "execute", stop)
    monkeypatch.setattr("subprocess.call", lambda command: prepared.append("programs") or 0)
    monkeypatch.chdir(CLONE)
    with pytest.raises(SystemExit):
        run.main(arguments)
    assert (prepared, executed) == ([group, "programs"] if group == "dev" else [group], [command])
    assert "PYTHONDONTWRITEBYTECODE" not in os.environ
    assert bool(os.environ[REQUIRE_PROGRAMS]) == ("--all" in arguments)
    assert os.environ[run.PROGRAM] == ("" if group == "dev" else "python3 run.py")


def test_pytest_still_runs_if_programs_cannot_be_installed(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.delenv("PYTHONDONTWRITEBYTECODE", raising=False)  # Restores the variable, which `main` removes.
    monkeypatch.setattr(run, "ensure_dependencies", lambda group: None)
    monkeypatch.setattr(run, "execute", sys.exit)
    monkeypatch.setattr("subprocess.call", lambda command: 1)
    monkeypatch.chdir(CLONE)
    with pytest.raises(SystemExit, match="pytest"):
        run.main(["test"])
    assert "some test tools could not be installed" in capsys.readouterr().err


@pytest.mark.parametrize("is_linked", [False, True])
@pytest.mark.parametrize("names", [["notes.txt"], ["bin", "pyvenv.cfg"], ["data", "lock"]])
def test_venv_that_the_script_did_not_make_is_left_alone(
    clone: Path, installed: list[str], names: list[str], is_linked: bool
) -> None:
    (directory := clone / ("shared" if is_linked else ".run-venv")).mkdir()
    if is_linked:
        (clone / ".run-venv").symlink_to(directory)
    for name in names:
        (directory / name).write_text("mine")
    with pytest.raises(SystemExit, match=r"\.run-venv is not an environment that run\.py made"):
        run.ensure_dependencies("runtime")
    assert {path.name: path.read_text() for path in directory.iterdir()} == dict.fromkeys(names, "mine")


@pytest.mark.parametrize("names", [["pyvenv.cfg"], ["pyvenv.cfg", "lock", "installed-dev"]], ids=["user's", "of 1.1.0"])
def test_dot_venv_is_neither_used_nor_changed(clone: Path, installed: list[str], names: list[str]) -> None:
    (directory := clone / ".venv").mkdir()
    for name in names:
        (directory / name).write_text("mine")
    run.ensure_dependencies("runtime")
    assert installed == ["new", "runtime", "project"]
    assert {path.name: path.read_text() for path in directory.iterdir()} == dict.fromkeys(names, "mine")


def test_each_installation_with_uv_names_its_environment() -> None:
    """Without --python, uv installs into the activated environment or `.venv`, which belong to the user."""
    patterns = (".ci/*", ".github/**/*.yaml", "*.md", "docs/contributing/*.md", "tests/support/*.py")
    text = "".join(path.read_text(encoding="utf-8") for pattern in patterns for path in CLONE.glob(pattern))
    commands = re.findall(r'uv"? pip install.*', text)
    assert commands
    assert [command for command in commands if "--python " not in command] == []


@pytest.fixture
def foreign_directory(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Change to a directory with files that are named like modules, and end the process that imports them."""
    (tmp_path / "foreign").mkdir()
    monkeypatch.chdir(tmp_path / "foreign")
    monkeypatch.delenv("PYTHONSAFEPATH", raising=False)
    for name in ("argparse", "kube32_sim", "secrets", "venv", "yaml"):
        Path(f"{name}.py").write_text("raise SystemExit(f'{__file__} has run')")


@pytest.mark.usefixtures("foreign_directory")
def test_command_imports_nothing_from_the_current_directory(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv(run.PROGRAM, "")
    monkeypatch.delenv("PYTHONDONTWRITEBYTECODE", raising=False)  # Restores the variable, which `main` removes.
    monkeypatch.setattr(run, "ensure_dependencies", lambda group: None)
    monkeypatch.setattr(run, "PYTHON", sys.executable)
    monkeypatch.setattr(run, "execute", lambda command: sys.exit(subprocess.call(command)))
    shutil.copy(CLONE / "manifests/blinky.yaml", ".")
    with pytest.raises(SystemExit) as result:
        run.main(["preview", "--nodes", "2", "-f", "blinky.yaml"])
    assert result.value.code == 0


@pytest.mark.usefixtures("clone", "foreign_directory")
def test_creating_the_venv_imports_nothing_from_the_current_directory() -> None:
    with run.hold_install_lock():
        run.create_venv()
    assert "home = " in Path(run.VENV, "pyvenv.cfg").read_text()


def test_unwritable_venv_directory_is_reported(clone: Path) -> None:
    (clone / ".run-venv").touch()
    with pytest.raises(SystemExit, match="cannot write to"):
        run.ensure_dependencies("runtime")


def test_help_works_without_dependencies() -> None:
    process = subprocess.run(
        [sys.executable, "-S", str(CLONE / "run.py"), "--help"], capture_output=True, text=True, check=True, cwd="/"
    )
    assert "python3 run.py test --all" in process.stdout
    assert all(re.search(rf"^    {command}\s", process.stdout, re.M) for command in COMMANDS)
    assert str(KUBECONFIG) in process.stdout


def test_help_into_a_closed_pipe_prints_no_traceback() -> None:
    command = [sys.executable, str(CLONE / "run.py"), "--help"]
    environment = os.environ | {"PYTHONUNBUFFERED": ""}
    with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.PIPE, cwd="/", env=environment) as process:
        assert process.stdout
        assert process.stderr
        process.stdout.close()
        assert process.stderr.read() == b""


def test_program_name_variable_matches_the_cli() -> None:
    assert run.PROGRAM == PROGRAM_ENV_VAR


def test_kubeconfig_is_the_one_that_serve_writes() -> None:
    assert Path(run.KUBECONFIG) == KUBECONFIG


def test_command_in_hints_has_the_scripts_path_outside_the_clone(clone: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir("/")
    assert shlex.split(run.format_own_command()) == ["python3", str(clone / "run.py")]


@pytest.fixture
def downloaded(clone: Path, installed: list[str], monkeypatch: pytest.MonkeyPatch) -> list[str]:
    """Record the packages that the download of kubectl installs, and unpack kubectl without marking it complete."""
    packages: list[str] = []
    monkeypatch.setattr(conda_forge, "TOOLS", clone / ".tools")
    run.ensure_dependencies("runtime")
    monkeypatch.setattr(Installer, "install_locked", lambda self, entries: packages.extend(entries))
    (conda_forge.KUBECTL.prefix / "bin").mkdir(parents=True)
    (conda_forge.KUBECTL.prefix / "bin/kubectl").touch(0o755)
    return packages


def test_kubectl_is_downloaded_once_without_the_test_tools(
    installed: list[str], downloaded: list[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("subprocess.call", lambda command, cwd: conda_forge.KUBECTL.stamp.touch())
    for _ in range(2):
        assert run.download_kubectl() == str(conda_forge.KUBECTL.prefix / "bin/kubectl")
    assert installed == ["new", "runtime", "project"]
    assert [entry.partition("==")[0] for entry in downloaded] == ["filelock", "py-rattler"]


@pytest.mark.parametrize("reaches_pypi", [True, False])
def test_failed_download_says_how_to_get_kubectl(
    reaches_pypi: bool, downloaded: list[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("subprocess.call", lambda command, cwd: 1)
    if not reaches_pypi:
        monkeypatch.setattr(Installer, "install_locked", lambda self, entries: sys.exit("installation failed"))
    with pytest.raises(SystemExit, match="install kubectl on PATH: https://"):
        run.download_kubectl()


def test_download_of_kubectl_without_pip_or_uv_gets_one_line(
    clone: Path, downloaded: list[str], monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    remove_pip_and_uv(clone, monkeypatch)
    with pytest.raises(SystemExit, match="has no pip"):
        run.download_kubectl()
    assert capsys.readouterr().err == ""


def test_package_requires_the_python_that_the_script_selects() -> None:
    assert PYPROJECT["project"]["requires-python"] == f">={run.read_python_version()}"


def test_script_parses_on_python_3_7() -> None:
    import ast

    ast.parse((CLONE / "run.py").read_text(), feature_version=(3, 7))


def test_ci_and_readme_use_same_test_command() -> None:
    assert "python3 run.py test" in (CLONE / "README.md").read_text()
    assert 'python3 run.py test "$@"' in (CLONE / ".ci" / "newcomer").read_text()
    assert "bash .ci/newcomer" in (CLONE / ".ci" / "run").read_text()


def test_rebuild_from_active_venv_restarts_before_deleting_it(clone: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    (clone / ".run-venv" / "bin").mkdir(parents=True)
    monkeypatch.setattr(sys, "prefix", run.VENV)
    monkeypatch.setattr(run, "execute", sys.exit)
    with pytest.raises(SystemExit) as restart:
        run.create_venv()
    assert restart.value.code == [sys._base_executable, *sys.argv]
    assert (clone / ".run-venv" / "bin").is_dir()


def test_interrupted_rebuild_leaves_no_stamp(clone: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    def interrupt(path: str) -> None:
        raise KeyboardInterrupt

    (clone / ".run-venv/lib").mkdir(parents=True)
    run.get_stamp_path("dev").write_text("of another Python")
    monkeypatch.setattr("os.remove", interrupt)
    monkeypatch.setattr("shutil.rmtree", interrupt)
    with pytest.raises(KeyboardInterrupt):
        run.create_venv()
    monkeypatch.undo()
    assert not (clone / ".run-venv/installed-dev").exists()
