"""Install a package from conda-forge into `.tools/`, without conda or root.

The tests install their programs with this module, and `run.py kubectl` runs it to install kubectl. run.py also imports
it outside of .run-venv, so the libraries are imported only when they are used.
"""

import sys
from dataclasses import dataclass
from pathlib import Path

TOOLS = Path(__file__).resolve().parents[1] / ".tools"
LIBRARIES = ("filelock", "py-rattler")


class InstallError(Exception):
    """A package could not be downloaded or unpacked."""


@dataclass(frozen=True)
class CondaProgram:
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


KUBECTL = CondaProgram("kubectl", "kubernetes-client", "1.34.3")


def ensure_installed(program: CondaProgram) -> None:
    """Install a program unless that has been done, or raise InstallError."""
    import asyncio

    from filelock import FileLock

    with FileLock(TOOLS / "lock"):
        if program.stamp.exists():
            return
        print(f"Installing {program.executable} {program.version} into {TOOLS}", file=sys.stderr, flush=True)
        try:
            asyncio.run(_install(program))
        except Exception as error:  # py-rattler's exceptions have no common base class.
            raise InstallError(f"cannot install {program.spec} from conda-forge: {str(error).strip()}") from error
        program.stamp.touch()


async def _install(program: CondaProgram) -> None:
    import rattler

    gateway = rattler.Gateway(cache_dir=TOOLS / "cache" / "repodata")
    platform = rattler.Platform(program.platform) if program.platform else rattler.Platform.current()
    system = [] if program.platform else rattler.VirtualPackage.detect()
    records = await rattler.solve(
        ["conda-forge"], [program.spec], gateway, platforms=[platform, "noarch"], virtual_packages=system
    )
    packages = TOOLS / "cache" / "packages"
    await rattler.install(records, program.prefix, cache_dir=packages, platform=platform, show_progress=False)


if __name__ == "__main__":
    try:
        ensure_installed(KUBECTL)
    except InstallError as error:
        sys.exit(str(error))
