"""Build the commands that messages advise. Each names its cluster, so it is safe to paste into any terminal.

A stored object, such as an Event, must not contain one: it outlives the server's address, and has many readers.
"""

import os
import re
import shlex
import sys
from collections.abc import Iterable
from dataclasses import dataclass

PROGRAM_ENV_VAR = "KUBE32_SIM_PROGRAM"
"""`run.py` sets this environment variable to the command that starts it."""

_PROGRAM = "kube32-sim"
_POWERSHELL_WORD = re.compile(r"[\w./:=\\-]+")
_POWERSHELL_QUOTE = re.compile("['\u2018-\u201b]")  # PowerShell also ends a string at a typographic quote.


def is_started_by_run_py() -> bool:
    return bool(os.environ.get(PROGRAM_ENV_VAR))


def get_program_name() -> str:
    """Return `kube32-sim`, or the `run.py` command that stands for it."""
    return os.environ.get(PROGRAM_ENV_VAR) or _PROGRAM


@dataclass(frozen=True, slots=True, kw_only=True)
class Commands:
    """Builds commands for one cluster, as one reader reaches it.

    Attributes:
        kubeconfigs: The absolute paths of the reader's files. If they are unknown, a `context` is looked up in whatever
            files the reader's shell selects.
        context: Keeps a command on its cluster even if another tool later changes the file's current context.
        server: The cluster's URL. Without a `context`, a command sends no credentials to it.
        is_local: The reader is on this machine and may see our paths, such as that of `run.py`.
        shares_machine: The reader may not see our paths, but has no more programs installed than we do.
    """

    kubeconfigs: tuple[str, ...] = ()
    context: str = ""
    server: str = ""
    is_local: bool = True
    shares_machine: bool = False

    def kubectl(self, *arguments: str) -> str:
        """Return a kubectl command. Give it a namespace, because the reader's default one is not known."""
        if len(self.kubeconfigs) > 1:  # The option takes only one file, and `run.py kubectl` ignores the variable.
            return self._set_variable(join_words(["kubectl", *self._list_options(), *arguments]))
        # With only --server, kubectl would send us the credentials of the current context, which may be a real one.
        files = self.kubeconfigs if self.kubeconfigs or self.context else (os.devnull,)
        words = join_words(["kubectl", *self._list_options(*files), *arguments])
        # A user of run.py may have no other kubectl.
        program = self._get_program()
        return words if program == _PROGRAM else f"{program} {words}"

    def kube32_sim(self, *arguments: str) -> str:
        """Return one of our own commands."""
        program = self._get_program()
        # Our --kubeconfig takes only one file, and cannot be combined with --server.
        if len(self.kubeconfigs) > 1 or (self.kubeconfigs and self.server):
            return self._set_variable(f"{program} {join_words([*arguments, *self._list_options()])}")
        return f"{program} {join_words([*arguments, *self._list_options(*self.kubeconfigs)])}"

    def _get_program(self) -> str:
        if self.is_local:
            return get_program_name()
        return "python3 run.py" if self.shares_machine and is_started_by_run_py() else _PROGRAM

    def _list_options(self, kubeconfig: str = "") -> list[str]:
        options = {"--kubeconfig": kubeconfig, "--context": self.context, "--server": self.server}
        return [word for flag, value in options.items() if value for word in (flag, value)]

    def _set_variable(self, command: str) -> str:
        paths = os.pathsep.join(self.kubeconfigs)
        if sys.platform == "win32":
            return export_kubeconfig(paths, command)
        return f"KUBECONFIG={shlex.quote(paths)} {command}"


def export_kubeconfig(path: str, command: str) -> str:
    """Return a line that selects a kubeconfig for the rest of the shell's session, and then runs a command."""
    if sys.platform == "win32":
        return f"$env:KUBECONFIG = {_quote_for_powershell(path)}; {command}"
    return f"export KUBECONFIG={shlex.quote(path)} && {command}"


def join_words(words: Iterable[str]) -> str:
    """Quote and join the words of a command for the platform's usual shell, which on Windows is PowerShell."""
    if sys.platform == "win32":
        return " ".join(word if _POWERSHELL_WORD.fullmatch(word) else _quote_for_powershell(word) for word in words)
    return shlex.join(words)


def _quote_for_powershell(word: str) -> str:
    return "'" + _POWERSHELL_QUOTE.sub(lambda quote: quote[0] * 2, word) + "'"
