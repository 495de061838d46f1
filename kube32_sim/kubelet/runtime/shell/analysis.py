"""Find out, without running a script, whether the sandbox can run it faithfully.

The checks are conservative: a script that is not run gets the default behavior, but one that runs wrongly misleads.
Whatever they miss, such as a computed command name, is caught while the script runs.
"""

from __future__ import annotations

import posixpath
import re
import signal
from contextlib import suppress
from typing import NamedTuple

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
MAX_WORDS = 1000
MAX_BROKEN_LINES = 200  # to search for the start of the command that has a syntax error

_EVAL = re.compile(r"\beval\b")
_QUOTED = re.compile(r"""'[^'\n]{0,2000}'|"(?:[^"\\\n]|\\.){0,2000}\"""")
_QUOTED_DOCUMENT = re.compile(r"""(<<-? ?['"](\w{1,50})['"].*)(?s:.*?)(?:\n\t{0,20}\2$|\Z)""", re.MULTILINE)
_COMMENT = re.compile(r"^[ \t]*#.*", re.MULTILINE)
_TRAILING_COMMENT = re.compile(r"[ \t]#.*")
_HOST_STATE = re.compile(r"(?:\$\{?|\(\( ?)(SECONDS|SRANDOM|EPOCHSECONDS|EPOCHREALTIME)\b|(%\([^)]{0,50}\)T)")
_TIMED_COMMAND = re.compile(r"(?:^|[;&\n] {0,50})(time) ")
_ENDLESS_DEVICE = re.compile(r"/dev/(?:zero|u?random)")
_LARGE_HEAD = re.compile(r"\bhead -c ?(?:\d{7}|\d{4}[kK]|\d{1,6}[MG])")
# Programs that run their arguments as a command.
_LAUNCHERS = frozenset(
    {"alias", "builtin", "command", "env", "eval", "exec", "find", "nice", "nohup", "timeout", "xargs"}
)
# Arguments that bashkit ignores or misreads, without an error. A computed argument appears as `_`.
_MISREAD_ARGUMENTS = {
    "cp": re.compile(r" (?:-[a-zA-Z]{0,9}[tTsl]|--(?:target|no-target|parents|symbolic|link))"),
    "expr": re.compile(r"^(?! substr)(?: [^ ]+){4}|\\\("),
    "mkdir": re.compile(r" (?:-[a-z]{0,9}m|--mode)"),
    "mv": re.compile(r" (?:-[a-zA-Z]{0,9}[nt]|--(?:target|no-clobber))"),
    "stat": re.compile(r"%[^aAFnNsY]| --printf"),
}
# Syntax that bashkit misreads, without an error.
_MISREAD_SYNTAX = {
    "backticks inside `${...}`": re.compile(r"\$\{[^}`\n]{0,200}`"),
    "a word such as '{print}' before a redirection": re.compile(r"['\"]\{[A-Za-z_]\w{0,50}\}['\"] {0,9}[<>]"),
    "`${` without `}`": re.compile(r"\$\{[^}]{0,200}\Z"),
    "a backslash or a quoted slash in `${NAME/.../...}`": re.compile(r"\$\{\w{1,100}/[^}\n]{0,200}(?:\\\\|'/)"),
    "copies of the standard output, such as `3>&1`": re.compile(r"\b[3-9]>&[12]"),
    "`exec` with a process substitution": re.compile(r"\bexec [^\n;]{0,20}>\("),
}
_FILE_REDIRECTING_EXEC = re.compile(r"\bexec +[12&]?>(?!&)")
_SYNTAX_ERROR = re.compile(
    r"line (\d+), column \d+: (?:syntax error near unexpected token|unexpected EOF while looking for matching `[\"']"
    r"|syntax error: (?:unexpected end of file|unterminated command substitution))"
)
# Where some shell accepts what bashkit's parser rejects: intricate `${...}`, a here-document in `$(...)`, extended
# globs and aliases.
_DIFFICULT_SYNTAX = re.compile(r"\$\{[^}]{0,200}[{\\`]|\$\([^)]{0,200}<<|[@+!?*]\(|\$\$\(|\balias\b")
_UNCONDITIONAL_END = re.compile(r"^(?:exit|exec)\b", re.MULTILINE)
_WAITS = re.compile(r"\bsleep\b|\btail\b[^\n;|]{0,100} -\w{0,5}[fF]\b")
# Waiting for a background `sleep` at once is the same as sleeping in the foreground.
_AWAITED_SLEEP = re.compile(r"\b(?:sleep|tail) [^\n;&|]{1,100}&\s{0,100}(?:\w{1,50}=\$!;?\s{0,100})?wait\b")
_AWAITED_JOB = re.compile(r"&\s{0,100}(?:\w{1,50}=\$!;?\s{0,100})?wait\b")
_OPEN_ENDED = re.compile(r"\b(?:while|until|tail|inf|infinity|trap)\b|\(\( ?;")
_BACKGROUND = re.compile(r"(?<![&<>|])&(?![&>])")
# bashkit passes on the output of a redirected or piped compound command only when that command ends.
_DELAYED_OUTPUT = re.compile(
    r"(?:[;\n][ \t]{0,100}(?:done|\})|\bsleep\b[^()]{0,200}\))"
    r"[ \t]{0,10}(?:\|(?!\|)|2>&1|[1&]?>(?!>? ?/dev/null))"
)
_ENDLESS_LOOP = re.compile(r"\b(?:while +(?:true|:|\[ 1 \]|sleep \S{1,20})|until +false)\s{0,10}[;\n]|^yes\b[^|]*$")
_LOOP_EXIT = re.compile(r"\b(?:break|exit|return)\b")
_TRAP = re.compile(r"""\btrap +(?:-- +)?('[^']{0,2000}'|"[^"]{0,2000}"|[^\s;]{1,100})((?: +\w{1,10}){1,20})""")
_FINAL_SLEEP = re.compile(r"(?:^|[;\n]|&&) {0,100}(?:exec )?sleep [\w.]{1,20};?\Z")
_REPETITION = re.compile(r"\b(?:while|until|for|trap|function|xargs|eval|source|tail)\b|\(\)|(?:^|[\s;])\. ")


def has_waits(script: str) -> bool:
    return _WAITS.search(script) is not None


def is_endless(script: str) -> bool:
    return _ENDLESS_LOOP.search(script) is not None and _LOOP_EXIT.search(_TRAP.sub("", script)) is None


def ends_with_only_sleep(script: str) -> bool:
    """Return whether a script exits with 0 as soon as its first `sleep` returns."""
    return script.count("sleep") == 1 and bool(_FINAL_SLEEP.search(script.rstrip())) and not _REPETITION.search(script)


def expose_final_operator(script: str) -> str:
    """Make bashkit see that a script that ends with `&&` or `||` is incomplete. Return other scripts unchanged."""
    last_line = script.rstrip().rpartition("\n")[2]
    dangling = last_line.endswith(("&&", "||")) and "#" not in last_line
    return f"{script}\n{{" if dangling else script


def _mask_literal_text(script: str) -> str:
    """Remove the characters that would look like syntax from single quotes and quoted here-documents."""
    return _QUOTED.sub(
        lambda match: re.sub("[$`<>|]", "", match[0]) if match[0].startswith("'") else match[0],
        _QUOTED_DOCUMENT.sub(r"\1", script),
    )


def _has_quoted_backticks(script: str) -> bool:
    """Return whether backticks are in double quotes that start inside a word. bashkit takes those literally."""
    for match in _QUOTED.finditer(script):
        is_inside_word = bool(script[match.start() - 1 : match.start()].strip())
        if is_inside_word and match[0].startswith('"') and "`" in match[0].replace("\\`", ""):
            return True
    return False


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


class ParsedScript(NamedTuple):
    """A script without the syntax characters of its literal text, and the words of each of its simple commands."""

    code: str
    commands: list[list[str]]


class ScriptChecker:
    """Checks a script together with the nested shells and the script files that it names.

    Attributes:
        may_recurse: The script runs commands that cannot be followed, so it might call itself.
        has_syntax_error: One of the scripts has a syntax error that every shell would report.
        parsed: The script, followed by the nested ones. A word that is computed at run time appears as `$_`.
    """

    def __init__(self, shell: bashkit.Bash, files: ScriptFiles, context: ProcessContext) -> None:
        self.may_recurse = False
        self.has_syntax_error = False
        self.parsed: list[ParsedScript] = []
        self._shell = shell
        self._files = files
        self._context = context
        self._scripts: list[str] = []
        self._functions: set[str] = set()
        self._programs: list[str] = []
        self._unsupported: list[str] = []
        self._eval_count = 0
        self._defines_hidden_functions = False

    @property
    def text(self) -> str:
        """The scripts that were checked, without comments."""
        return _COMMENT.sub("", "\n".join(self._scripts))

    @property
    def is_self_contained(self) -> bool:
        """Whether the script runs no other scripts."""
        return len(self._scripts) == 1 and not self.may_recurse

    def find_obstacle(self, script: str) -> str:
        """Return why a script cannot be run, as a clause, or ""."""
        try:
            self._collect(script)
        except bashkit.BashError as error:
            self.may_recurse = True
            return f"the sandbox's shell cannot parse the script ({error})"
        text = self.text
        for name in self._programs:
            # A file that the script mentions again may be one that it creates.
            may_appear = text.count(posixpath.basename(name)) > 1 and "chmod" in text
            if name not in self._functions and not self._defines_hidden_functions and not may_appear:
                return describe_unknown_program(name)
        code = "\n".join(_TRAILING_COMMENT.sub("", _QUOTED.sub("_", _COMMENT.sub("", part))) for part in self._scripts)
        if match := _HOST_STATE.search(text) or _TIMED_COMMAND.search(code):
            return f"the sandbox cannot make `{match[match.lastindex or 0]}` reproducible"
        # In a script that ends by itself, late output is a smaller error than the default exit code.
        open_ended = _OPEN_ENDED.search(code) is not None
        awaited = _AWAITED_SLEEP if open_ended else _AWAITED_JOB
        if has_waits(text) and _BACKGROUND.search(awaited.sub("", code)):
            self._unsupported.append("background jobs in a script that sleeps")  # An `exec` would hang.
        first_wait = _WAITS.search(code) if open_ended else None
        if first_wait and (_DELAYED_OUTPUT.search(code, first_wait.start()) or re.search(r"\bexec +[1&]?>", code)):
            return "the sandbox cannot redirect the output of a loop or group while it sleeps"
        return ""

    def find_unsupported(self) -> str:
        """Return why the checked script must not run even in `exec`, or "". bashkit would misread it or crash."""
        text = self.text
        if _ENDLESS_DEVICE.search(text) and (_LARGE_HEAD.search(text) or not re.search(r"\b(?:head|dd)\b", text)):
            return "the sandbox's devices hold only 1 MiB"
        code = "\n".join(script.code for script in self.parsed)
        found = self._unsupported + [name for name, pattern in _MISREAD_SYNTAX.items() if pattern.search(code)]
        if _has_quoted_backticks(code):
            found.append('backticks in a quoted part of a word, as in a="`date`"; use $(...)')
        if any(_FILE_REDIRECTING_EXEC.search(script.code) for script in self.parsed[1:]):
            found.append("`exec >FILE` in a nested script")
        evaluable = "\n".join([text, *self._context.variables.values()])
        if self._eval_count and len(_EVAL.findall(evaluable)) > self._eval_count:
            found.append("`eval` inside `eval`")
        return f"the sandbox does not support {found[0]}" if found else ""

    def _collect(self, script: str) -> None:
        if not script or script in self._scripts or len(self._scripts) >= MAX_SCRIPTS:
            self.may_recurse = True
            return
        self._scripts.append(script)
        analysis = self._parse(script)
        commands = [[word or "$_" for word in (command.name, *command.args)] for command in analysis.commands]
        self.parsed.append(ParsedScript(_mask_literal_text(_COMMENT.sub("", script)), commands))
        self._functions.update(analysis.functions)
        self.may_recurse |= analysis.has_dynamic_commands or analysis.truncated
        for command in analysis.commands:
            words = [command.name, *command.args]
            if words[0] == "exec" and words[1:] and not (words[1] or "").startswith("-"):
                words.pop(0)
                if command.context == "function_body":  # bashkit only returns from the function
                    self._unsupported.append("`exec` in a function")
            self._collect_command([word or "" for word in words])

    def _parse(self, script: str) -> bashkit.ScriptAnalysis:
        """Analyze the lines that a shell runs before any syntax error. Raise BashError if that error is uncertain."""
        try:
            return self._shell.analyze(script)
        except bashkit.BashError as error:
            match = _SYNTAX_ERROR.search(str(error))
            if match is None or _DIFFICULT_SYNTAX.search(script):
                raise
            lines = script.split("\n")
            for count in range(int(match[1]) - 1, -1, -1)[:MAX_BROKEN_LINES]:
                start = "\n".join(lines[:count])
                with suppress(bashkit.BashError):
                    analysis = self._shell.analyze(start)
                    break
            else:
                raise
            if _UNCONDITIONAL_END.search(start):  # The rest may be data, as in a self-extracting archive.
                raise
            self.has_syntax_error = True
            return analysis

    def _collect_command(self, words: list[str]) -> None:
        """Follow one simple command. A word that is computed at run time is empty."""
        name = words[0]
        self._eval_count += name == "eval"
        if len(words) > MAX_WORDS:
            self._unsupported.append(f"more than {MAX_WORDS} words in a command")
        if not name:
            return
        self.may_recurse |= get_program_name(name) in _LAUNCHERS and len(words) > 1
        if invocation := parse_shell_invocation(words):
            if invocation.script is not None:
                self._collect(invocation.script)
            elif not (invocation.operands and self._collect_file(invocation.operands[0])):
                self.may_recurse = True
        elif name == "trap":
            if words[2:] and not words[1].startswith("-"):
                self._collect(words[1])
        elif misread := _MISREAD_ARGUMENTS.get(get_program_name(name)):
            arguments = "".join(f" {word.replace(' ', '_') or '_'}" for word in words[1:])
            if misread.search(arguments):
                self._unsupported.append(f"`{' '.join(word or '...' for word in words)[:80]}`")
        elif name in (".", "source"):
            if not (words[1:] and self._collect_file(words[1])):
                self._defines_hidden_functions = True
                self.may_recurse = True
        elif name in ("eval", "alias"):
            self._defines_hidden_functions = True
        elif get_program_name(name) not in PROGRAMS and name not in SHELL_BUILTINS:
            directories = [""] if "/" in name else self._context.variables["PATH"].split(":")
            self._files.executed_names.add(posixpath.basename(name))
            found = any(self._collect_file(posixpath.join(directory, name)) for directory in directories)
            self.may_recurse |= not found and name not in self._functions
            # A relative path depends on the directory that the script has changed to.
            if not found and not (name.startswith(".") and "cd " in self._scripts[-1]):
                self._programs.append(name)

    def _collect_file(self, name: str) -> bool:
        path = posixpath.normpath(posixpath.join(self._context.files.working_directory, name))
        node = self._files.find(path)
        if node is None or node.kind != "file":
            return False
        self.may_recurse |= not self._context.files.find_mount(path).volume.projected  # It may change before it runs.
        self._collect(self._files.read(path).decode(errors="replace"))
        return True
