"""Find out, without running a script, whether the sandbox can run it faithfully.

The checks are conservative: a script that is not run gets the default behavior, but one that runs wrongly misleads.
Whatever they miss, such as a computed command name, is caught while the script runs.
"""

from __future__ import annotations

import posixpath
import re
import signal

import bashkit

from kube32_sim.kubelet.runtime.shell.commands import (
    PROGRAMS,
    SHELL_BUILTINS,
    describe_unknown_program,
    get_program_name,
    parse_shell_invocation,
)
from kube32_sim.kubelet.runtime.shell.execution import ProcessContext
from kube32_sim.kubelet.runtime.shell.script_files import ScriptFiles

MAX_SCRIPTS = 32  # nested scripts to follow

_COMMENT = re.compile(r"^[ \t]*#.*", re.MULTILINE)
_HOST_STATE = re.compile(r"(?:\$\{?|\(\( ?)(SECONDS|SRANDOM|EPOCHSECONDS|EPOCHREALTIME)\b|(%\([^)]{0,50}\)T)")
# Options that bashkit ignores or takes for a file name, without an error.
_MISREAD_OPTIONS = {
    "cp": re.compile(r"-[a-zA-Z]*[tsl].*|--(?:target|parents|symbolic|link).*"),
    "mv": re.compile(r"-[a-zA-Z]*t.*|--target.*"),
    "mkdir": re.compile(r"-[a-z]*m.*|--mode.*"),
}
_WAITS = re.compile(r"\bsleep\b|\btail\b[^\n;|]{0,100} -\w{0,5}[fF]\b")
# Waiting for a background `sleep` at once is the same as sleeping in the foreground.
_AWAITED_SLEEP = re.compile(r"\bsleep [^\n;&|]{1,100}&\s{0,100}(?:\w{1,50}=\$!;?\s{0,100})?wait\b")
_BACKGROUND = re.compile(r"(?<![&<>|])&(?![&>])")
# bashkit passes on the output of a redirected or piped compound command only when that command ends.
_DELAYED_OUTPUT = re.compile(
    r"(?:\bdone|[;\n][ \t]{0,100}\}|\bsleep\b[^()]{0,200}\))[ \t]{0,10}(?:\|(?!\|)|2>&1|[1&]?>(?!>? ?/dev/null))"
    r"|\bexec +[1&]?>"
)
_ENDLESS_LOOP = re.compile(r"\b(?:while +(?:true|:|\[ 1 \]|sleep \S{1,20})|until +false)\s{0,10}[;\n]|^yes\b[^|]*$")
_LOOP_EXIT = re.compile(r"\b(?:break|exit|return)\b")
_TRAP = re.compile(r"""\btrap +(?:-- +)?('[^']{0,2000}'|"[^"]{0,2000}"|[^\s;]{1,100})((?: +\w{1,10}){1,20})""")
_FINAL_SLEEP = re.compile(r"(?:^|[;\n]|&&) {0,100}(?:exec )?sleep [\w.]{1,20};?\Z")
_REPETITION = re.compile(r"\b(?:while|until|for|trap|function|xargs|eval|source|timeout)\b|\(\)|(?:^|[\s;])\. ")


def has_waits(script: str) -> bool:
    return _WAITS.search(script) is not None


def is_endless(script: str) -> bool:
    return _ENDLESS_LOOP.search(script) is not None and _LOOP_EXIT.search(_TRAP.sub("", script)) is None


def ends_with_only_sleep(script: str) -> bool:
    """Return whether a script exits with 0 as soon as its first `sleep` returns."""
    return script.count("sleep") == 1 and bool(_FINAL_SLEEP.search(script.rstrip())) and not _REPETITION.search(script)


def normalize_signal(word: str) -> str:
    """Return `INT` for `2`, `int` and `SIGINT`."""
    names = {str(number.value): number.name for number in signal.Signals}
    return names.get(word, word).upper().removeprefix("SIG")


def find_traps(script: str) -> dict[str, bool]:
    """Return the signals that a script traps, each with whether its trap ignores the signal."""
    return {
        normalize_signal(word): match[1] in ("''", '""')
        for match in _TRAP.finditer(script)
        for word in match[2].split()
        if match[1] != "-"
    }


class ScriptChecker:
    """Checks a script together with the nested shells and the script files that it names."""

    def __init__(self, shell: bashkit.Bash, files: ScriptFiles, context: ProcessContext) -> None:
        self._shell = shell
        self._files = files
        self._context = context
        self._scripts: list[str] = []
        self._functions: set[str] = set()
        self._programs: list[str] = []
        self._unsupported: list[str] = []
        self._defines_hidden_functions = False

    def find_obstacle(self, script: str) -> str:
        """Return why a script cannot be run, as a clause, or ""."""
        try:
            self._collect(script)
        except bashkit.BashError as error:
            return f"the sandbox's shell cannot parse the script ({error})"
        text = _COMMENT.sub("", "\n".join(self._scripts))
        for name in self._programs:
            # A file that the script mentions again may be one that it creates.
            may_appear = text.count(posixpath.basename(name)) > 1 and "chmod" in text
            if name not in self._functions and not self._defines_hidden_functions and not may_appear:
                return describe_unknown_program(name)
        if self._unsupported:
            return f"the sandbox does not support {self._unsupported[0]}"
        if match := _HOST_STATE.search(text):
            return f"the sandbox cannot make {match[1] or match[2]} reproducible"
        if has_waits(text) and _BACKGROUND.search(_AWAITED_SLEEP.sub("", text)):
            return "the sandbox cannot run background jobs concurrently"
        if has_waits(text) and _DELAYED_OUTPUT.search(text):
            return "the sandbox cannot redirect the output of a loop or group while it sleeps"
        return ""

    def _collect(self, script: str) -> None:
        if script in self._scripts or len(self._scripts) >= MAX_SCRIPTS:
            return
        self._scripts.append(script)
        analysis = self._shell.analyze(script)
        self._functions.update(analysis.functions)
        for command in analysis.commands:
            words = [command.name, *command.args]
            if words[0] == "exec" and words[1:] and not (words[1] or "").startswith("-"):
                words.pop(0)
                if command.context == "function_body":  # bashkit only returns from the function
                    self._unsupported.append("`exec` in a function")
            self._collect_command([word or "" for word in words])

    def _collect_command(self, words: list[str]) -> None:
        """Follow one simple command. A word that is computed at run time is empty."""
        name = words[0]
        if not name:
            return
        if invocation := parse_shell_invocation(words):
            if invocation.script is not None:
                self._collect(invocation.script)
            elif invocation.operands:
                self._collect_file(invocation.operands[0])
        elif misread := _MISREAD_OPTIONS.get(get_program_name(name)):
            self._unsupported += [f"`{name} {word}`" for word in words[1:] if misread.fullmatch(word)]
        elif name in (".", "source"):
            if not (words[1:] and self._collect_file(words[1])):
                self._defines_hidden_functions = True
        elif name in ("eval", "alias"):
            self._defines_hidden_functions = True
        elif get_program_name(name) not in PROGRAMS and name not in SHELL_BUILTINS:
            directories = [""] if "/" in name else self._context.variables["PATH"].split(":")
            found = any(self._collect_file(posixpath.join(directory, name)) for directory in directories)
            # A relative path depends on the directory that the script has changed to.
            if not found and not (name.startswith(".") and "cd " in self._scripts[-1]):
                self._programs.append(name)

    def _collect_file(self, name: str) -> bool:
        path = posixpath.normpath(posixpath.join(self._context.files.working_directory, name))
        node = self._files.find(path)
        if node is None or node.kind != "file":
            return False
        self._collect(self._files.read(path).decode(errors="replace"))
        return True
