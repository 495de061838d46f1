"""Put wrappers of kubectl and Helm on PATH, which give them the simulator's kubeconfig in place of one of the user's.

The guard sees only how a script is started, and not that it goes on to `export KUBECONFIG=~/.kube/config`. Hiding that
file would take another home directory, where a script misses the user's other files, or a user namespace, where it
loses its privileges.
"""

from __future__ import annotations

import os
from collections.abc import Mapping
from contextlib import suppress
from io import FileIO  # A test may have mocked `open`.
from pathlib import Path
from shlex import quote

from kube32_sim.apimachinery.mock_defenses.unmocked import is_file, unmocked_os

_PROGRAMS = ("kubectl", "helm")
# The names of the variables have a prefix, because assigning to an exported one would change it for the program.
_SCRIPT = """#!/bin/sh
# kube32-sim wrote this wrapper to keep a pytest run away from your own clusters.
is_users() {{
    {conditions}
}}

set -f
IFS=:
for kube32_path in ${{KUBECONFIG:-$HOME/.kube/config}}; do
    is_users "$kube32_path" && export KUBECONFIG={kubeconfig}
done

kube32_previous=
for kube32_word do
    shift
    case $kube32_previous,$kube32_word in
        --kubeconfig,*) is_users "$kube32_word" && kube32_word={kubeconfig} ;;
        *,--kubeconfig=*) is_users "${{kube32_word#*=}}" && kube32_word=--kubeconfig={kubeconfig} ;;
    esac
    set -- "$@" "$kube32_word"
    kube32_previous=$kube32_word
done

# The program may be a wrapper too, which would find this one on PATH again.
case $PATH in
    *{directory}:*) PATH=${{PATH%%{directory}:*}}${{PATH#*{directory}:}} ;;
esac
exec {program} "$@"
"""


def install_wrappers(directory: Path, servers: Mapping[str, str], kubeconfig: Path) -> None:
    """Create `directory` with a wrapper for each of the programs that is installed, and put it first on PATH.

    `servers` maps each of the user's kubeconfigs to an address in it. A file is replaced with `kubeconfig` only while
    it has that address, because the suite may write that of its own `Cluster` there.
    """
    programs = [path for name in _PROGRAMS if (path := _find_program(name))]
    if not programs:
        return
    conditions = [
        f'{{ [ "$1" -ef {quote(path)} ] && command -p grep -qF -e {quote(server)} {quote(path)}; }}'
        for path, server in servers.items()
    ]
    unmocked_os.mkdir(directory)
    for program in programs:
        script = _SCRIPT.format(
            conditions=" ||\n    ".join(conditions),
            kubeconfig=quote(str(kubeconfig)),
            directory=quote(str(directory)),
            program=quote(str(program)),
        )
        with FileIO(directory / program.name, "x") as file:
            file.write(os.fsencode(script))
        unmocked_os.chmod(directory / program.name, 0o700)
    os.environ["PATH"] = os.pathsep.join([str(directory), *os.get_exec_path()])


def replace_link(link: Path, target: Path) -> None:
    """Point a symbolic link at `target` atomically, because a wrapper may follow it at any moment."""
    new = link.with_suffix(".new")
    with suppress(FileNotFoundError):  # A test may have cleaned up the temporary directory.
        unmocked_os.symlink(str(target), str(new))
        unmocked_os.replace(str(new), str(link))


def _find_program(name: str) -> Path | None:
    """Search PATH as `shutil.which` does, which a test may have mocked."""
    paths = (Path(directory, name).absolute() for directory in os.get_exec_path())
    return next((path for path in paths if is_file(path) and unmocked_os.access(path, os.X_OK)), None)
