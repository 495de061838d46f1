"""Put wrappers of kubectl and Helm on PATH, which give them the simulator's kubeconfig in place of one of the user's.

The guard sees only how a script is started, and not that it goes on to `export KUBECONFIG=~/.kube/config`. Hiding that
file would take another home directory, where a script misses the user's other files, or a user namespace, where it
loses its privileges.

Such a script may be meant for a real cluster, and must not pass against the simulator. So unless its test has asked for
a cluster, it gets a kubeconfig whose address refuses connections. Commands such as `helm template` work with that.
"""

from __future__ import annotations

import os
from collections.abc import Mapping
from contextlib import suppress
from io import FileIO  # A test may have mocked `open`.
from json import dumps
from pathlib import Path
from shlex import quote

from kube32_sim.apimachinery.mock_defenses.unmocked import is_file, read_real_file, unmocked_os
from kube32_sim.testing.isolation import OPT_OUT, REASON

REFUSAL = (
    "a script gave your own kubeconfig to Helm or kubectl, and got an address that refuses connections instead. "
    f"{REASON}, and the test has not asked for a simulated cluster. To run the script against the simulator, add the "
    f"kube32 fixture. To test a real cluster instead, give its tests a run of their own, and {OPT_OUT}."
)
_PROGRAMS = ("kubectl", "helm")
# The names of the variables have a prefix, because assigning to an exported one would change it for the program.
_SCRIPT = """#!/bin/sh
# kube32-sim wrote this wrapper to keep a pytest run away from your own clusters.
is_users() {{
    {conditions}
}}

is_ours() {{
    [ "$1" -ef {kubeconfig} ] || [ "$1" -ef {simulator} ]
}}

set -f
IFS=:
kube32_reads_ours=
for kube32_path in ${{KUBECONFIG:-$HOME/.kube/config}}; do
    is_users "$kube32_path" && export KUBECONFIG={kubeconfig} && kube32_reads_ours=yes
    is_ours "$kube32_path" && kube32_reads_ours=yes
done

kube32_previous=
kube32_command=
for kube32_word do
    shift
    case $kube32_previous,$kube32_word in
        --kubeconfig,*)
            is_users "$kube32_word" && kube32_word={kubeconfig}
            is_ours "$kube32_word" && kube32_reads_ours=yes || kube32_reads_ours= ;;
        *,--kubeconfig=*)
            is_users "${{kube32_word#*=}}" && kube32_word=--kubeconfig={kubeconfig}
            is_ours "${{kube32_word#*=}}" && kube32_reads_ours=yes || kube32_reads_ours= ;;
        # The other options, and the values of those that often precede the command
        *,-* | -[nsv],* | --namespace,* | --context,* | --cluster,* | --user,* | --server,* | --v,*) ;;
        --request-timeout,* | --cache-dir,* | --as,* | --token,*) ;;
        *) kube32_command=${{kube32_command:-$kube32_word}} ;;
    esac
    set -- "$@" "$kube32_word"
    kube32_previous=$kube32_word
done

# The config command makes no connection, so nothing else would notice that it misses the user's contexts.
if [ "$kube32_command" = config ] && [ "$kube32_reads_ours" ] && [ {kubeconfig} -ef {refusing} ]; then
    echo >>{config_commands}
fi

# The program may be a wrapper too, which would find this one on PATH again.
case $PATH in
    *{directory}:*) PATH=${{PATH%%{directory}:*}}${{PATH#*{directory}:}} ;;
esac
exec {program} "$@"
"""


class Wrappers:
    """The wrappers in a new `directory`, which goes first on PATH.

    Args:
        servers: Maps each of the user's kubeconfigs to an address in it. A file is replaced only while it has that
            address, because the suite may write that of its own `Cluster` there.
        simulator: The simulator's kubeconfig.
    """

    def __init__(self, directory: Path, servers: Mapping[str, str], simulator: Path) -> None:
        self._simulator = simulator
        self._has_asked: bool | None = None
        # These files stay outside the directory, because a shell would take them for commands.
        self._substitute = directory.with_name("substitute")  # a link to the simulator's file or to the next one
        self._refusing = directory.with_name("refusing")
        self._refusals = directory.with_name("refusals")  # has a byte for each
        self._config_commands = directory.with_name("config-commands")  # has a byte for each
        self._refusing_text = _format_refusing_kubeconfig(self._refusals)
        conditions = [
            f'{{ [ "$1" -ef {quote(path)} ] && command -p grep -qF -e {quote(server)} {quote(path)}; }}'
            for path, server in servers.items()
        ]
        programs = [path for name in _PROGRAMS if (path := _find_program(name))]
        unmocked_os.mkdir(directory)
        for program in programs:
            script = _SCRIPT.format(
                conditions=" ||\n    ".join(conditions),
                kubeconfig=quote(str(self._substitute)),
                simulator=quote(str(simulator)),
                refusing=quote(str(self._refusing)),
                config_commands=quote(str(self._config_commands)),
                directory=quote(str(directory)),
                program=quote(str(program)),
            )
            _install_script(directory / program.name, script)
        if programs:
            os.environ["PATH"] = os.pathsep.join([str(directory), *os.get_exec_path()])

    def choose_kubeconfig(self, has_asked: bool) -> None:
        if not has_asked and not _has_text(self._refusing, self._refusing_text):  # `kubectl config` may change it.
            _write_file(self._refusing, self._refusing_text)
        if has_asked != self._has_asked:
            self._has_asked = has_asked
            replace_link(self._substitute, self._simulator if has_asked else self._refusing)

    def count_refusals(self) -> int:
        """Return how many programs have tried to connect with the kubeconfig that refuses them."""
        return _count_bytes(self._refusals)

    def count_config_commands(self) -> int:
        """Return how often `kubectl config` has seen our kubeconfig while no test had asked for a cluster."""
        return _count_bytes(self._config_commands)


def _count_bytes(path: Path) -> int:
    return unmocked_os.stat(path).st_size if is_file(path) else 0


def _install_script(path: Path, script: str) -> None:
    """Write a command, even where its file system is mounted `noexec`, and a shell would silently pass over it.

    That option does not apply to the target of a link, so the command is then a link to a launcher in this package.
    """
    _write_file(path, script)
    if not unmocked_os.access(path, os.X_OK):
        unmocked_os.replace(path, f"{path}.sh")
        unmocked_os.symlink(Path(__file__).with_name("launcher.sh"), path)


def _format_refusing_kubeconfig(refusals: Path) -> str:
    """Return a kubeconfig for port 0, on which nothing can listen.

    A client runs a credential plugin only when it is about to connect, so the one in this file records each attempt.
    """
    version = "client.authentication.k8s.io/v1"
    credential = dumps({"apiVersion": version, "kind": "ExecCredential", "status": {"token": "none"}})
    script = f"echo >>{quote(str(refusals))}; echo kube32-sim: {quote(REFUSAL)} >&2; echo {quote(credential)}"
    plugin = {"apiVersion": version, "interactiveMode": "Never", "command": "/bin/sh", "args": ["-c", script]}
    return (
        "apiVersion: v1\n"
        "kind: Config\n"
        'clusters: [{name: kube32-sim, cluster: {server: "https://127.0.0.1:0"}}]\n'
        f"users: [{{name: kube32-sim, user: {{exec: {dumps(plugin, ensure_ascii=False)}}}}}]\n"
        "contexts: [{name: kube32-sim, context: {cluster: kube32-sim, user: kube32-sim}}]\n"
        "current-context: kube32-sim\n"
    )


def _has_text(path: Path, text: str) -> bool:
    return is_file(path) and read_real_file(path) == os.fsencode(text)


def _write_file(path: Path, text: str) -> None:
    """Replace a file atomically, and let only its owner read or run it."""
    new = path.with_suffix(".new")
    with suppress(FileNotFoundError):  # A test may have cleaned up the temporary directory.
        with FileIO(new, "w") as file:
            file.write(os.fsencode(text))
        unmocked_os.chmod(new, 0o700)
        unmocked_os.replace(new, path)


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
