"""Install the external programs that tests run: kubectl, Helm, etcd, Node.js and the Kubernetes control plane.

The programs are conda-forge builds at pinned versions. py-rattler installs them into `.tools/`, so neither conda nor
root is needed. `run.py test` installs them in advance; under plain pytest, each is installed on first use.
"""

from __future__ import annotations

import argparse
import asyncio
import subprocess
import sys
from dataclasses import dataclass
from functools import cache
from pathlib import Path

import pytest
from filelock import FileLock

CLONE = Path(__file__).resolve().parents[2]
TOOLS = CLONE / ".tools"
SINGLE_THREADED = {"GOMAXPROCS": "1"}
"""Environment for Go clients. Their idle threads spin, which adds half to the CPU time of `kubectl get`."""
NODE_PROJECT = CLONE / "tests" / "e2e" / "clients" / "node"


@dataclass(frozen=True)
class Program:
    """An executable from one version of a conda-forge package, for this platform unless `platform` names another."""

    executable: str
    package: str
    version: str
    platform: str = ""

    @property
    def spec(self) -> str:
        return f"{self.package}=={self.version}"

    @property
    def prefix(self) -> Path:
        return TOOLS / "-".join(filter(None, (self.package, self.version, self.platform)))

    @property
    def stamp(self) -> Path:
        """File that is created last, so that an interrupted installation is repeated."""
        return self.prefix / ".installed"

    def path(self) -> str:
        """Return the executable's path, installing it if needed. Fail the calling test if that is not possible."""
        if not self.stamp.exists() and (error := _install_in_subprocess(self)):
            pytest.fail(error, pytrace=False)
        return str(self.prefix / ("" if self.platform == "win-64" else "bin") / self.executable)


KUBECTL = {
    25: Program("kubectl", "kubernetes-client", "1.25.3"),
    32: Program("kubectl", "kubernetes-client", "1.32.3"),
    34: Program("kubectl", "kubernetes-client", "1.34.3"),
}
"""By minor version: an old one, the one that recorded the conformance cases, and the newest available."""
DEFAULT_KUBECTL = KUBECTL[max(KUBECTL)]
HELM = {3: Program("helm", "kubernetes-helm", "3.19.0"), 4: Program("helm", "kubernetes-helm", "4.2.0")}
ETCD = Program("etcd", "etcd", "3.4.16")
KUBE_APISERVER = Program("kube-apiserver", "kubernetes-server", "1.34.3")
KUBE_SCHEDULER = Program("kube-scheduler", KUBE_APISERVER.package, KUBE_APISERVER.version)
KUBE_CONTROLLER_MANAGER = Program("kube-controller-manager", KUBE_APISERVER.package, KUBE_APISERVER.version)
NODE = Program("node", "nodejs", "24.16.0")
WINDOWS_PYTHON = Program("python.exe", "python", "3.12.14", platform="win-64")
"""Only .ci/windows uses it, under Wine."""

DEFAULT_SUITE = (DEFAULT_KUBECTL, HELM[4], ETCD)
ALL = {program.spec: program for program in (*KUBECTL.values(), *HELM.values(), ETCD, KUBE_APISERVER, NODE)}


def node() -> str:
    """Return the path of Node.js, after installing the locked npm packages of `NODE_PROJECT`."""
    executable = NODE.path()
    lock_file = (NODE_PROJECT / "package-lock.json").read_bytes()
    stamp = NODE_PROJECT / "node_modules" / ".installed"
    with FileLock(TOOLS / "lock"):
        if not stamp.exists() or stamp.read_bytes() != lock_file:
            npm = [executable, str(NODE.prefix / "bin" / "npm"), "ci", "--no-audit", "--no-fund", "--ignore-scripts"]
            subprocess.run(npm, cwd=NODE_PROJECT, stdin=subprocess.DEVNULL, check=True)
            stamp.write_bytes(lock_file)
    return executable


@cache
def _install_in_subprocess(program: Program) -> str | None:
    """Install a program and return the error, if any. The calling test may already be running an event loop."""
    command = [sys.executable, "-m", __name__, program.spec]
    result = subprocess.run(command, cwd=CLONE, capture_output=True, text=True, check=False)
    return None if program.stamp.exists() else result.stderr or f"cannot install {program.spec}"


async def _install(program: Program) -> None:
    import rattler  # Loading it is slow, and most runs have nothing to install.

    gateway = rattler.Gateway(cache_dir=TOOLS / "cache" / "repodata")
    platform = rattler.Platform(program.platform) if program.platform else rattler.Platform.current()
    system = [] if program.platform else rattler.VirtualPackage.detect()
    records = await rattler.solve(
        ["conda-forge"], [program.spec], gateway, platforms=[platform, "noarch"], virtual_packages=system
    )
    packages = TOOLS / "cache" / "packages"
    await rattler.install(records, program.prefix, cache_dir=packages, platform=platform, show_progress=False)


def main(arguments: list[str]) -> None:
    """Install the selected programs, or exit with a message that names the one that failed."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("specs", nargs="*", help="Packages to install. Defaults to those of the default suite.")
    parser.add_argument("--all", action="store_true", help="Also install the programs of the slow suites.")
    options = parser.parse_args(arguments)
    programs = ALL | {WINDOWS_PYTHON.spec: WINDOWS_PYTHON}
    for program in [programs[spec] for spec in (ALL if options.all else options.specs)] or DEFAULT_SUITE:
        with FileLock(TOOLS / "lock"):
            if program.stamp.exists():
                continue
            print(f"Installing {program.executable} {program.version} into {TOOLS}", file=sys.stderr, flush=True)
            try:
                asyncio.run(_install(program))
            except Exception as error:  # py-rattler's exceptions have no common base class.
                sys.exit(
                    f"cannot install {program.spec} from conda-forge: {str(error).strip()}\n"
                    "Check the network connection, and that conda-forge has this version for your platform."
                )
            program.stamp.touch()


if __name__ == "__main__":
    main(sys.argv[1:])
