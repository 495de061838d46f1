"""Install packages into a virtual environment with uv, or with pip where uv cannot be had or fails.

uv takes a fraction of pip's time, but does not read pip's settings. They are passed on to it, because behind a firewall
it would otherwise wait for PyPI until it times out. run.py imports this module before anything is installed, so it uses
only the standard library.
"""

import ast
import math
import os
import re
import shutil
import subprocess
import sys
import sysconfig
from collections import defaultdict
from collections.abc import Iterable, Mapping
from functools import cached_property
from pathlib import Path

UV_VARIABLES = {
    "index-url": ["UV_INDEX_URL"],
    "extra-index-url": ["UV_EXTRA_INDEX_URL"],
    "find-links": ["UV_FIND_LINKS"],
    "trusted-host": ["UV_INSECURE_HOST"],
    "proxy": ["HTTP_PROXY", "HTTPS_PROXY"],
    "cert": ["SSL_CERT_FILE"],
    "client-cert": ["SSL_CLIENT_CERT"],
    "timeout": ["UV_HTTP_TIMEOUT"],
}
"""The variables from which uv reads each of pip's settings."""
_ALIASES = {"default-timeout": "timeout", "pypi-url": "index-url"}
_SECTIONS = ("global", "install", ":env:")
"""The sections that `pip install` reads. A later one overrides an earlier one."""
_DESTINATIONS = ("target", "prefix", "root")
"""Settings with which pip would install outside of the environment. No option or variable can switch them off."""
_PIP_OVERRIDES = {
    "PIP_REQUIRE_VIRTUALENV": "0",
    "PIP_USER": "0",
    "PIP_QUIET": "0",  # It would hide the settings and the progress, which are read from pip's output.
    "PIP_DISABLE_PIP_VERSION_CHECK": "1",
    "PIP_NO_INPUT": "1",
    "PYTHONPATH": "",
    "PYTHONDONTWRITEBYTECODE": "1",  # pip may run from the user's activated environment, which must not change.
}


class Installer:
    """The programs that install into one environment, which needs no pip of its own.

    Args:
        venv: The environment's directory. It also keeps uv, if that has to be downloaded.
        python: The environment's interpreter.
        locked: The entry of each package in a lock file, by name. It must include uv.

    Raises:
        SystemExit: This Python has no pip, and uv is not on `PATH`.
    """

    def __init__(self, venv: Path, python: str, locked: Mapping[str, str]) -> None:
        self._venv = venv
        self._python = python
        self._locked = locked
        self._has_uv_failed = False
        self._pip = find_pip()
        if self._pip is None and shutil.which("uv") is None:
            sys.exit(f"run.py: {sys.executable} has no pip; {_describe_pip_remedy()} or uv, and run this command again")

    def install_locked(self, entries: Iterable[str]) -> None:
        """Install entries of a lock file, or exit with an explanation."""
        log("installing the locked packages")
        entries = list(entries)
        required = {entry.partition("==")[0] for entry in entries if ";" not in entry}  # The others have a marker.
        self._install(self._write_requirements("requirements.txt", entries), required)

    def list_installed(self) -> list[str]:
        """Return the names of the environment's packages, as a lock file spells them."""
        # sysconfig would give the directory for this Python's version, but another one may have made the environment.
        site = "Lib/site-packages" if os.name == "nt" else "lib/*/site-packages"
        paths = self._venv.glob(f"{site}/*.dist-info")
        return [re.sub(r"[_.]+", "-", path.name.partition("-")[0]).lower() for path in paths]

    def install_editable(self, project: str) -> None:
        """Install a project without its dependencies, using the environment's setuptools."""
        log("installing kube32-sim")
        self._install(["--no-build-isolation", "--editable", project], {"kube32-sim"})

    def _install(self, arguments: list[str], required: set[str]) -> None:
        """Install without dependencies. Always overwrite, because an interrupted installation can look complete."""
        arguments = ["--no-deps", *arguments]
        if not self._has_uv_failed:
            problem = self._install_with_uv(arguments)
            if problem is None:
                # uv's own settings can make it skip a package, or install it elsewhere.
                missing = required.difference(self.list_installed())
                if not missing:
                    return
                problem = f"uv did not install {min(missing)}"
            if self._pip is None:
                sys.exit(f"run.py: {problem}; fix that, or {_describe_pip_remedy()}, and run this command again")
            log(f"using pip, which is slower, because {problem}")
            self._has_uv_failed = True
        assert self._pip is not None
        if destination := self._find_pip_destination():
            sys.exit(
                f"run.py: pip's setting {destination} would install outside of {self._venv}; unset it, or install uv"
            )
        # Python compiles modules on first import, and most of the installed ones are never imported.
        command = [*self._pip, "--python", self._python, "install", "--ignore-installed", "--no-compile", *arguments]
        result = _run(command, os.environ | _PIP_OVERRIDES)
        if result.returncode != 0:
            sys.stderr.write(result.stdout)
            sys.exit(
                "run.py: the installation failed; see pip's output above. It needs a network connection to PyPI, or to "
                "the index in pip's settings. For systems that lack a package, see docs/install.md."
            )

    def _install_with_uv(self, arguments: list[str]) -> str | None:
        """Return None if uv has installed the packages, and otherwise the reason why it has not."""
        try:
            settings = parse_pip_settings(self._pip_listing)
            environment = os.environ | build_uv_variables(settings)
        except ValueError as error:
            return f"pip's settings cannot be passed on to uv: {error}"
        if settings.get("no-index", "").lower() in ("1", "true", "t", "yes", "y", "on"):
            arguments = ["--no-index", *arguments]
        if "index-url" in settings:
            environment.pop("UV_DEFAULT_INDEX", None)  # It would take precedence.
        uv = shutil.which("uv") or self._fetch_uv()
        if uv is None:
            return "uv could not be downloaded"
        command = [uv, "pip", "install", "--python", self._python, "--reinstall", "--color=never", *arguments]
        try:
            # In the user's directory, uv would apply the settings of the project that it finds there.
            result = _run(command, environment, cwd=self._venv.parent)
        except OSError as error:
            return f"uv cannot run: {error.strerror}"
        if result.returncode != 0:
            errors = re.findall(r"(?m)^\s*(?:error:|×) (.*)", result.stdout)
            return f"uv failed: {errors[0] if errors else f'exit status {result.returncode}'}"
        return None

    def _fetch_uv(self) -> str | None:
        """Return the path of the locked uv, after downloading it if needed. Return None if that fails."""
        directory = self._venv / "uv"
        if not directory.exists():
            if self._pip is None or self._find_pip_destination():
                return None
            log("downloading uv")
            partial = self._venv / "uv.partial"  # An interrupted download must not be taken for a complete one.
            shutil.rmtree(partial, ignore_errors=True)
            options = ["--target", str(partial), "--only-binary=:all:", "--no-deps", "--no-compile"]
            options += self._write_requirements("uv.txt", [self._locked["uv"]])
            if _run([*self._pip, "install", *options], os.environ | _PIP_OVERRIDES).returncode != 0:
                return None
            partial.rename(directory)
        name = "uv.exe" if os.name == "nt" else "uv"
        return next(map(str, directory.glob(f"*/{name}")), None)

    def _find_pip_destination(self) -> str | None:
        """Return a setting, such as `global.target`, that gives `pip install` another destination."""
        keys = {f"{section}.{name}" for section in _SECTIONS for name in _DESTINATIONS}
        settings = (line.partition("=") for line in self._pip_listing.splitlines())
        return next((key for key, _, value in settings if key in keys and value != "''"), None)

    def _write_requirements(self, name: str, entries: Iterable[str]) -> list[str]:
        """Write entries to a file, because arguments cannot have hashes. Return the options that install it."""
        path = self._venv / name
        path.write_text("".join(entries), encoding="utf-8")
        return ["--require-hashes", "--requirement", str(path)]

    @cached_property
    def _pip_listing(self) -> str:
        """The output of `pip config list`. A Python without pip has only the settings in the variables."""
        if self._pip:
            return _run([*self._pip, "config", "list"], os.environ | _PIP_OVERRIDES).stdout
        variables = (item for item in os.environ.items() if item[0].startswith("PIP_"))
        return "\n".join(f":env:.{name[4:].lower().replace('_', '-')}={value!r}" for name, value in variables)


def find_pip() -> list[str] | None:
    """Return a command that runs this Python's pip, or the one that it would give to a new environment."""
    # Without -P, a pip.py in the current directory would run instead.
    probe = [sys.executable, "-P", "-c", "import pip"]
    if subprocess.call(probe, env=os.environ | _PIP_OVERRIDES, stderr=subprocess.DEVNULL) == 0:
        return [sys.executable, "-P", "-m", "pip"]
    # Linux distributions keep ensurepip's wheels outside of the standard library.
    bundled = sysconfig.get_config_var("WHEEL_PKG_DIR") or Path(sysconfig.get_path("stdlib"), "ensurepip", "_bundled")
    wheel = next(Path(bundled).glob("pip-*.whl"), None)
    return None if wheel is None else [sys.executable, str(wheel / "pip")]


def _describe_pip_remedy() -> str:
    if sys.prefix == sys.base_prefix:
        return "install pip (on Debian: apt install python3-pip)"
    # A virtual environment does not see the system's pip, but it does see the wheel that comes with ensurepip.
    return "deactivate this virtual environment, or install ensurepip (on Debian: apt install python3-venv)"


def parse_pip_settings(listing: str) -> dict[str, str]:
    """Return the settings that tell `pip install` where and how to download, from the output of `pip config list`.

    Raises:
        ValueError: Two files give a setting different values. Newer versions of pip list both, in the order of the
            files' names, which does not tell which one applies.
    """
    sections: dict[str, dict[str, set[str]]] = defaultdict(lambda: defaultdict(set))
    for section, key, text in re.findall(r"""(?m)^([\w:]+)\.([\w-]+)=(['"].*['"])$""", listing):
        name = _ALIASES.get(key, key)
        if (value := ast.literal_eval(text).strip()) and name in (*UV_VARIABLES, "no-index"):
            sections[section][name].add(value)
    values = {name: found for section in _SECTIONS for name, found in sections[section].items()}
    if ambiguous := [name for name, found in values.items() if len(found) > 1]:
        raise ValueError(f"several files set {ambiguous[0]}")
    return {name: found.pop() for name, found in values.items()}


def build_uv_variables(settings: Mapping[str, str]) -> dict[str, str]:
    """Return the environment variables that give pip's settings to uv. Raise ValueError for an invalid timeout."""
    # Like pip, look for a wheel in every index. That is safe here, because each file must have its locked hash.
    variables = {"UV_INDEX_STRATEGY": "unsafe-best-match"}
    for name, value in settings.items():
        variables |= dict.fromkeys(UV_VARIABLES.get(name, ()), _format_for_uv(name, value))
    if "proxy" in settings:
        variables["NO_PROXY"] = ""  # pip sends everything through a proxy that its own settings name.
    return variables


def _format_for_uv(name: str, value: str) -> str:
    match name:
        case "find-links":
            return ",".join(value.split())
        case "extra-index-url" | "trusted-host":
            return " ".join(value.split())
        case "timeout":
            return str(math.ceil(float(value)))
        case "cert" | "client-cert":
            return os.path.abspath(os.path.expanduser(value))
    return value


def _run(command: list[str], env: Mapping[str, str], cwd: Path | None = None) -> subprocess.CompletedProcess[str]:
    """Run uv or pip, and return its exit status and its output, of which only the progress is shown."""
    lines = []
    collected = 0
    with subprocess.Popen(
        command, env=env, cwd=cwd, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, encoding="utf-8", errors="replace"
    ) as process:
        for line in process.stdout or ():
            lines.append(line)
            if large := re.fullmatch(r"Downloading ([\w-]+ \(\S+iB\))\n", line):  # uv names only the large packages.
                log(f"downloading {large[1]}")
            elif line.startswith(("Collecting ", "Processing ")):  # pip names each package of an index or a file.
                collected += 1
                if collected % 25 == 0:
                    log(f"downloaded {collected} packages")
    return subprocess.CompletedProcess(command, process.returncode, "".join(lines))


def log(text: str) -> None:
    print(f"run.py: {text}", file=sys.stderr, flush=True)
