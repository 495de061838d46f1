#!/usr/bin/env python3
"""Run kube32-sim or its tests from a clone. Requires only Python, with pip or uv.

    python3 run.py COMMAND [OPTION]...        Run a kube32-sim command (listed below)
    python3 run.py kubectl [ARGUMENT]...      Run kubectl on the cluster of `serve`; download it if there is none
    python3 run.py test [OPTION]...           Run the quick test suite; options are passed to pytest
    python3 run.py test PATH... [OPTION]...   Run the tests in these files or directories, except the slow ones
    python3 run.py test --all [OPTION]...     Run every test; the slow ones need Chromium and chromedriver

This script switches to the Python in .python-version, if that is on PATH or was installed by pyenv or uv. Otherwise it
goes on only with a newer one. To select another version, set a variable such as KUBE32_SIM_PYTHON=3.15.

The first run installs the versions locked in requirements/ into .run-venv, with uv or else with pip. Both follow pip's
settings. The tests also install kubectl and other programs into .tools. Your own .venv is left alone. Outside the
clone, only caches change, and `serve` writes ~/.kube/kube32-sim unless --kubeconfig names another file.
"""

from __future__ import annotations

import hashlib
import os
import platform
import re
import shlex
import shutil
import signal
import subprocess
import sys
import sysconfig
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import TYPE_CHECKING, NoReturn

if TYPE_CHECKING:
    from tools.installer import Installer

CLONE = os.path.dirname(os.path.abspath(__file__))
VENV = os.path.join(CLONE, ".run-venv")
VENV_MARKERS = {"lock", "pyvenv.cfg"}
"""Together, these files identify our environment. They stay during a rebuild, which may be interrupted."""
WINDOWS = os.name == "nt"
PYTHON = os.path.join(VENV, "Scripts", "python.exe") if WINDOWS else os.path.join(VENV, "bin", "python")

PARALLEL = ("-n", str(min(4, (os.cpu_count() or 1) + 1)), "--dist=worksteal")
"""One more worker than CPUs (at most 4), because many tests wait for subprocesses. Use `test -n 0` to debug."""
PROGRAM = "KUBE32_SIM_PROGRAM"
"""Environment variable that sets the program name in usage messages and hints."""
KUBECONFIG = "~/.kube/kube32-sim"
PYTHON_OVERRIDE = "KUBE32_SIM_PYTHON"
"""Environment variable that replaces the version in .python-version."""
_PRINT_VERSION = "import sys; print('%d.%d' % sys.version_info[:2] + getattr(sys, 'abiflags', ''), sys.executable)"


def main(arguments: list[str]) -> None:
    switch_python()
    # Container images often set this. It would make each of the tests' many subprocesses recompile every module.
    os.environ.pop("PYTHONDONTWRITEBYTECODE", None)
    if arguments[:1] == ["test"]:
        run_tests(arguments[1:])
    if arguments[:1] == ["kubectl"]:
        run_kubectl(arguments[1:])
    os.environ[PROGRAM] = format_own_command()
    if not arguments or arguments[0] in ("-h", "--help"):
        print_help()
        return
    ensure_dependencies("runtime")
    # Without -P, a file in the current directory, such as yaml.py, would run instead of the module of that name.
    execute([PYTHON, "-P", "-m", "kube32_sim", *arguments])


def format_own_command() -> str:
    """Return the command that starts this script from the current directory."""
    script = "run.py" if os.path.samefile(os.curdir, CLONE) else os.path.join(CLONE, "run.py")
    return subprocess.list2cmdline(["python", script]) if WINDOWS else shlex.join(["python3", script])


def run_kubectl(arguments: list[str]) -> NoReturn:
    """Run kubectl with the kubeconfig that `serve` writes, unless the arguments name another."""
    kubectl = shutil.which("kubectl") or download_kubectl()
    kubeconfig = os.path.expanduser(KUBECONFIG)
    os.environ["KUBECONFIG"] = kubeconfig
    # With these variables, kubectl would take whatever the kubeconfig lacks from a real cluster.
    for name in ("KUBERNETES_MASTER", "KUBERNETES_SERVICE_HOST"):
        os.environ.pop(name, None)
    if not os.path.exists(kubeconfig):
        if not any(argument.startswith("--kubeconfig") for argument in arguments):
            log(f"{KUBECONFIG} does not exist; run `{format_own_command()} serve` first, or pass --kubeconfig FILE")
        # kubectl ignores a missing file in the variable, and connects to localhost:8080. The option makes it fail
        # instead, but cannot be passed every time, because it must not precede the name of a plugin.
        arguments = [f"--kubeconfig={kubeconfig}", *arguments]
    execute([kubectl, *arguments])


def download_kubectl() -> str:
    """Install kubectl into .tools unless it is there, and return its path. Otherwise, exit and say how to get it."""
    from tools.conda_forge import KUBECTL, LIBRARIES  # Needs the new Python, but no installed packages.

    if not KUBECTL.stamp.exists():
        installer = create_installer()  # Without pip and uv, its error is the whole answer, so it precedes the `try`.
        log("kubectl is not on PATH; downloading it (first run only)")
        try:
            ensure_dependencies("runtime")
            with hold_install_lock():
                installer.install_locked(entry for name, entry in read_lock_file("dev") if name in LIBRARIES)
        except SystemExit as error:
            print(error, file=sys.stderr)
        else:
            subprocess.call([PYTHON, "-m", "tools.conda_forge"], cwd=CLONE)
    directories = os.pathsep.join(str(KUBECTL.prefix / name) for name in ("bin", "Library/bin"))  # POSIX, Windows
    kubectl = shutil.which("kubectl", path=directories)
    if kubectl is None or not KUBECTL.stamp.exists():
        sys.exit(
            "run.py: kubectl could not be downloaded; check the network connection, or install kubectl on PATH: "
            "https://kubernetes.io/docs/tasks/tools/"
        )
    return kubectl


def run_tests(options: list[str]) -> NoReturn:
    ensure_dependencies("dev")
    os.chdir(CLONE)
    install_programs = [PYTHON, "-m", "tests.support.programs"]
    if "--all" in options:
        install_programs.append("--all")
        # A test whose program cannot be installed then fails instead of being skipped; see tests/support/programs.py.
        os.environ["KUBE32_SIM_REQUIRE_PROGRAMS"] = "1"
        # The last -m wins, so this overrides the one in pyproject.toml but not the user's.
        options = ["-m", "", *(option for option in options if option != "--all")]
    if subprocess.call(install_programs) != 0:
        log("some test tools could not be installed; the tests that need them will be skipped or fail")
    execute([PYTHON, "-m", "pytest", *PARALLEL, *options])


def print_help() -> None:
    from kube32_sim.cli.arguments import build_parser  # Needs the new Python, but no installed packages.

    try:
        print(__doc__, build_parser().format_help(), sep="\n", end="", flush=True)
    except BrokenPipeError:  # Prevent a second error when the interpreter flushes stdout at exit.
        os.dup2(os.open(os.devnull, os.O_WRONLY), sys.stdout.fileno())


def switch_python() -> None:
    """Start again with the wanted Python if it is installed. Otherwise, return only if this one is new enough."""
    oldest, wanted = read_python_version(), get_wanted_version()
    if not re.fullmatch(r"3\.\d+t?", wanted):
        sys.exit(f"run.py: {PYTHON_OVERRIDE} must be a version such as {oldest}, not {wanted!r}")
    if not is_wanted_python():
        python = find_python(wanted)
        if python:
            execute([python, *sys.argv])
        if os.environ.get(PYTHON_OVERRIDE):
            sys.exit(f"run.py: {PYTHON_OVERRIDE} selects Python {wanted}, which is not installed")
    if sys.version_info < tuple(map(int, oldest.split("."))):
        sys.exit(
            f"run.py: Python {oldest} or newer is required, but this is {platform.python_version()} "
            f"({sys.executable}); {describe_python_remedy()}"
        )


def read_python_version() -> str:
    """Return the first version in .python-version, without the patch number that `pyenv local` may have written."""
    version = re.search(r"3\.\d+", Path(CLONE, ".python-version").read_text(encoding="utf-8"))
    if version is None:
        sys.exit("run.py: .python-version names no version; run `git restore .python-version` in the clone")
    return version[0]


def get_wanted_version() -> str:
    return os.environ.get(PYTHON_OVERRIDE) or read_python_version()


def is_wanted_python() -> bool:
    """Return whether this is the wanted Python. A free-threaded build, such as 3.14t, counts as another version."""
    return "{}.{}{}".format(*sys.version_info[:2], getattr(sys, "abiflags", "")) == get_wanted_version()


def describe_python_remedy() -> str:
    version = read_python_version()
    return f"install Python {version}, for example with `uv python install {version}` or `pyenv install {version}`"


def find_python(version: str) -> str | None:
    """Return the path of an installed Python of a version such as "3.14"."""
    for candidate in filter(None, iter_python_candidates(version)):
        # A version manager's shim fails unless its version is selected, so only an answer proves that one is there.
        # Without UTF-8 mode, Windows would print the path in an encoding that `read_output` cannot decode.
        found, _, executable = read_output([candidate, "-I", "-X", "utf8", "-c", _PRINT_VERSION]).partition(" ")
        if found == version:
            return executable
    return None


def iter_python_candidates(version: str) -> Iterator[str | None]:
    """Yield the paths at which PATH, pyenv and uv may have a version. None of them downloads it."""
    for directory in os.get_exec_path():
        yield shutil.which(f"python{version}", path=directory)
    prefix = read_output(["pyenv", "prefix", version])
    yield prefix and os.path.join(prefix, "bin", "python3")
    yield read_output(["uv", "python", "find", "--system", version])


def read_output(command: list[str]) -> str:
    """Return what a command prints, or "" if it is missing or fails."""
    try:
        # Version managers read the settings of the current directory, which may be another project.
        return os.fsdecode(subprocess.check_output(command, cwd=CLONE, stderr=subprocess.DEVNULL)).strip()
    except (OSError, subprocess.CalledProcessError):
        return ""


def execute(command: list[str]) -> NoReturn:
    """Replace this process with a command, so that it receives signals and sets the exit code."""
    if WINDOWS:  # It cannot replace a process. The command gets Ctrl-C too, and decides when to exit.
        signal.signal(signal.SIGINT, lambda number, frame: None)
        sys.exit(subprocess.call(command))
    sys.stdout.flush()
    os.execv(command[0], command)


def ensure_dependencies(group: str) -> None:
    """Install the "runtime" or "dev" lock file into .run-venv, unless it is up to date. "dev" includes "runtime"."""
    if can_use_venv(group):
        return
    with hold_install_lock():
        if can_use_venv(group):
            return  # Another process installed it while this one was waiting.
        wanted = compute_fingerprint()
        has_runtime = is_installed("runtime", wanted)
        installer = create_installer()  # This exits if there is neither pip nor uv, so it must precede the deletion.
        if not has_runtime and find_venv_version():
            log(
                f"rebuilding {VENV} for Python {platform.python_version()}, because another Python made it; "
                "if `serve` is running, restart it afterwards"
            )
        if read_stamp("dev"):
            group = "dev"  # Keep the test tools when rebuilding the environment.
        log(f"installing {group} dependencies into {VENV} (first run only)")
        packages = Path(VENV, "packages.txt")  # The environment itself may also have half-installed test tools.
        if has_runtime:
            # Leave the installed packages alone, because a server may be running from them.
            present = packages.read_text(encoding="utf-8").split()
            installer.install_locked(entry for name, entry in select_entries(group) if name not in present)
        else:
            create_venv()
            fill_venv(installer, group)
            packages.write_text("\n".join(installer.list_installed()), encoding="utf-8")
        get_stamp_path(group).write_text(wanted, encoding="ascii")


def can_use_venv(group: str) -> bool:
    """Return whether .run-venv is up to date for a group. Only "dev" requires that this very Python has made it.

    A server may be running from the environment, and a rebuild would delete the modules that it has yet to import.
    So "runtime" keeps another Python's environment, unless a rebuild would bring it to the wanted version.
    """
    if is_installed(group, compute_fingerprint()):
        return True
    version = find_venv_version() if group == "runtime" else None
    if version is None:
        return False
    return not is_wanted_python() or version.split(".")[:2] == sys.version.split(".")[:2]


def find_venv_version() -> str | None:
    """Return the `sys.version` of .run-venv, if its Python works and its runtime dependencies are up to date."""
    if not (read_stamp("runtime") or read_stamp("dev")):
        return None  # Run nothing from a directory that is not ours.
    # An interpreter that has been upgraded reports another version than the stamp was computed with.
    version = read_output([PYTHON, "-I", "-c", "import sys; print(sys.version)"])
    return version if version and is_installed("runtime", compute_fingerprint(version)) else None


def is_installed(group: str, fingerprint: str) -> bool:
    """Return whether a group was installed with this fingerprint, for an interpreter that still exists."""
    is_python_removed = os.path.islink(PYTHON) and not os.path.exists(PYTHON)
    return fingerprint in (read_stamp("dev"), read_stamp(group)) and not is_python_removed


def fill_venv(installer: Installer, group: str) -> None:
    """Install a lock file and the clone into the empty .run-venv, or exit with an explanation."""
    if not is_wanted_python():
        log(f"using Python {sys.version.split()[0]}; to get every feature, {describe_python_remedy()}")
    if not can_use_cel_wheels():
        log("this Python cannot use the CEL library, so CEL rules are refused; see docs/install.md")
    try:
        installer.install_locked(entry for _, entry in select_entries(group))
    except SystemExit as error:
        if is_wanted_python():
            raise
        # The advice above is lost in the output of a failed build.
        sys.exit(f"{error}\nrun.py: a package may have no wheel for this Python; {describe_python_remedy()}")
    installer.install_editable(CLONE)


def get_lock_file(group: str) -> str:
    return os.path.join(CLONE, "requirements", f"{group}.txt")


def compute_fingerprint(python_version: str | None = None) -> str:
    """Hash everything that determines the installation: versions, dependencies, interpreter and location."""
    files = [os.path.join(CLONE, name) for name in ("pyproject.toml", "kube32_sim/version.py")]
    files += [get_lock_file(group) for group in ("runtime", "dev")]
    contents = b"".join(Path(file).read_bytes() for file in files)
    return hashlib.sha256(contents + repr((python_version or sys.version, CLONE)).encode()).hexdigest()


def get_stamp_path(group: str) -> Path:
    return Path(VENV, f"installed-{group}")


def read_stamp(group: str) -> str:
    """Return the fingerprint with which a group was installed, or "" if it is not installed."""
    try:
        return get_stamp_path(group).read_text(encoding="ascii")
    except OSError:
        return ""


@contextmanager
def hold_install_lock() -> Iterator[None]:
    """Hold an exclusive lock on .run-venv."""
    try:
        os.makedirs(os.path.realpath(VENV), exist_ok=True)  # It may be a link whose target does not exist yet.
        check_venv_is_ours()
        lock = os.open(os.path.join(VENV, "lock"), os.O_RDWR | os.O_CREAT, 0o644)
    except OSError as error:
        sys.exit(f"run.py: cannot write to {VENV}: {error.strerror}")
    try:
        acquire_lock(lock)
        yield
    finally:
        os.close(lock)


def check_venv_is_ours() -> None:
    """Exit unless .run-venv, which may be a link, is empty or was made by this script. Installing empties it."""
    names = set(os.listdir(VENV))
    if names - {"lock"} and not names >= VENV_MARKERS:
        sys.exit(f"run.py: {VENV} is not an environment that run.py made, and will not be overwritten; move it away")


def acquire_lock(lock: int) -> None:
    """Lock a file and write this process's ID to it, so that waiting processes can report the holder."""
    if sys.platform == "win32":
        import msvcrt

        while True:
            with suppress(OSError):  # Each call gives up after ten seconds.
                msvcrt.locking(lock, msvcrt.LK_LOCK, 1)
                return
            log("waiting for another run.py to finish installing")
    import fcntl

    try:
        fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
    except BlockingIOError:
        pid = os.pread(lock, 20, 0).decode() or "just started"
        log(f"waiting for another run.py (pid {pid}) to finish installing")
        fcntl.flock(lock, fcntl.LOCK_EX)
    os.ftruncate(lock, 0)
    os.pwrite(lock, str(os.getpid()).encode(), 0)


def create_venv() -> None:
    """Create an empty .run-venv. Its pip comes from the lock file, because ensurepip is much slower than uv."""
    if Path(sys.prefix).resolve() == Path(VENV).resolve():
        # This interpreter is about to be deleted, as happens when .run-venv is activated. Start over with its base.
        if WINDOWS:  # This process would keep running, and Windows cannot delete a running program.
            sys.exit(f"run.py: {VENV} must be rebuilt; deactivate it, and run this command again")
        execute([sys._base_executable, *sys.argv])  # type: ignore[attr-defined]
    for group in ("runtime", "dev"):  # A half-deleted environment must not count as installed.
        get_stamp_path(group).unlink(missing_ok=True)
    for entry in list(os.scandir(VENV)):
        if entry.is_dir(follow_symlinks=False):
            shutil.rmtree(entry.path)
        elif entry.name not in VENV_MARKERS:
            os.remove(entry.path)
    Path(VENV, "pyvenv.cfg").touch()
    directory = os.path.realpath(VENV) if os.path.islink(VENV) else VENV  # venv refuses a link.
    # -B keeps bytecode out of the user's activated environment, and -P ignores a venv.py in the current directory.
    if subprocess.call([sys.executable, "-B", "-P", "-m", "venv", "--without-pip", directory]) != 0:
        sys.exit("run.py: this Python cannot create virtual environments (on Debian: apt install python3-venv)")


def create_installer() -> Installer:
    from tools.installer import Installer  # Needs the new Python, but no installed packages.

    return Installer(Path(VENV), PYTHON, dict(read_lock_file("dev")))


def read_lock_file(group: str) -> list[tuple[str, str]]:
    """Return the package name and the text of each entry in a lock file. A name may occur once for each platform."""
    text = Path(get_lock_file(group)).read_text(encoding="utf-8")
    return [(entry[1], entry[0]) for entry in re.finditer(r"(?m)^([\w-]+)==.*\n( .*\n)*", text)]


def select_entries(group: str) -> list[tuple[str, str]]:
    """Return the entries of a lock file, without the CEL library if this Python cannot use it."""
    has_cel = can_use_cel_wheels()
    return [(name, entry) for name, entry in read_lock_file(group) if has_cel or name != "cel-expr-python"]


def can_use_cel_wheels() -> bool:
    """Return whether the CEL library, which has no source distribution, has a wheel for this Python."""
    is_musl = sys.platform == "linux" and platform.libc_ver()[0] != "glibc"
    if is_musl or sys.maxsize < 2**32 or sysconfig.get_config_var("Py_GIL_DISABLED") or sys.version_info >= (3, 15):
        return False
    return sysconfig.get_platform().startswith(("linux-x86_64", "linux-aarch64", "macosx-", "win-amd64"))


def log(text: str) -> None:
    print(f"run.py: {text}", file=sys.stderr, flush=True)


if __name__ == "__main__":
    try:
        main(sys.argv[1:])
    except KeyboardInterrupt:
        log("interrupted; run the command again to finish the installation")
        sys.exit(128 + signal.SIGINT)
