"""Implement `kube32-sim envtest`, which writes the programs that controller-runtime's envtest starts."""

import argparse
import hashlib
import os
import shlex
import shutil
import sys
from collections.abc import Mapping
from pathlib import Path
from typing import BinaryIO

from kube32_sim.apimachinery.util.atomic_files import ForeignFileError, check_replaceable, open_atomically
from kube32_sim.cluster.profile import resolve_profile
from kube32_sim.options import CommandError, ServeOptions
from kube32_sim.options.platforms import require_posix

HEADER = "#!/bin/sh\n# Written by `kube32-sim envtest`.\n"
DEFAULT_NODES = "2"
_NO_KUBECTL = "kubectl was not on PATH when kube32-sim envtest ran; install it and run that command again"


def run(parsed: argparse.Namespace) -> int:
    """Write the scripts, print their directory and return the exit code."""
    require_posix("envtest's programs")
    controllers, nodes = _resolve_components(parsed.controllers, parsed.nodes)
    commands = {
        "etcd": _build_module_command("etcd"),
        "kube-apiserver": _build_module_command(
            "apiserver", f"--simulated-controllers={controllers}", f"--simulated-nodes={nodes}"
        ),
        "kubectl": _build_kubectl_command(),
    }
    directory = (parsed.bin_dir or _choose_directory(commands)).absolute()
    try:
        for name in commands:
            # A link's target may be where the real program belongs.
            if Path(os.path.realpath(directory), name).is_symlink():
                raise ForeignFileError(f"{directory / name} is a link and will not be overwritten")
            check_replaceable(directory / name, _check_script)
        directory.mkdir(parents=True, exist_ok=True)
        for name, command in commands.items():
            # Another test run may be starting the script, so it must never be incomplete.
            with open_atomically(directory / name, _check_script, is_executable=True) as file:
                file.write(os.fsencode(f"{HEADER}{command}\n"))
    except ForeignFileError as error:
        raise CommandError(f"{error}; choose an empty directory with --bin-dir") from None
    print(directory)
    return 0


def _resolve_components(controllers: str | None, nodes: str | None) -> tuple[str, str]:
    """Apply the defaults of `--controllers` and `--nodes`, and validate both now, because envtest hides errors."""
    options = ServeOptions(profile="kubernetes", nodes=nodes or 0)
    if controllers is None:
        # Without controllers, nodes stay tainted and get no pods.
        controllers = "*" if options.boards or options.node_file else "none"
    profile = resolve_profile(ServeOptions(profile="kubernetes", controllers=controllers))
    if nodes is None:
        nodes = DEFAULT_NODES if "scheduler" in profile.controllers else "0"
    # The server will start in the directory of a Go package.
    return controllers, str(options.node_file.expanduser().absolute()) if options.node_file else nodes


def _build_module_command(module: str, *flags: str) -> str:
    # -P keeps the Go package's directory, in which the program starts, off the import path.
    words = [sys.executable, "-P", "-m", f"kube32_sim.cli.envtest.{module}", *flags]
    if search_path := os.environ.get("PYTHONPATH"):  # This may be how the simulator itself is found.
        absolute = os.pathsep.join(map(os.path.abspath, search_path.split(os.pathsep)))
        words = ["env", f"PYTHONPATH={absolute}", *words]
    return f'exec {shlex.join(words)} "$@"'


def _build_kubectl_command() -> str:
    for directory in os.get_exec_path():
        path = shutil.which("kubectl", path=directory)
        if path is not None and not _is_our_script(Path(path)):  # An earlier script on PATH could call itself.
            return f'exec {shlex.quote(os.path.abspath(path))} "$@"'
    return f"echo {shlex.quote(_NO_KUBECTL)} >&2\nexit 127"


def _choose_directory(commands: Mapping[str, str]) -> Path:
    """Name the directory after its content, so that test runs with different options do not interfere."""
    try:
        cache = Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache")
    except RuntimeError:
        raise CommandError("cannot find the home directory; set HOME, or use --bin-dir") from None
    digest = hashlib.sha256(repr(commands).encode()).hexdigest()
    return cache / "kube32-sim" / "envtest" / digest[:12]


def _is_our_script(path: Path) -> bool:
    try:
        with path.open("rb") as file:
            return _check_script(file) is None
    except OSError:
        return False


def _check_script(stream: BinaryIO) -> str | None:
    return None if stream.read(len(HEADER)) == HEADER.encode() else "is another program"
