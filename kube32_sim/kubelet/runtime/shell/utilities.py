"""Replacements for those of bashkit's utilities that use the host's clock or randomness, or that cannot be stopped."""

from __future__ import annotations

import math
import posixpath
import re
import string
from collections.abc import Callable, Sequence
from datetime import UTC, datetime
from typing import Protocol

from bashkit import BuiltinContext, BuiltinResult

from kube32_sim.kubelet.runtime.shell.analysis import normalize_signal
from kube32_sim.kubelet.runtime.shell.commands import parse_duration
from kube32_sim.kubelet.runtime.shell.execution import Execution
from kube32_sim.kubelet.runtime.shell.files import normalize_path
from kube32_sim.kubelet.runtime.shell.script_files import ScriptFiles

Utility = Callable[[BuiltinContext], BuiltinResult | str]

TAIL_POLL_SECONDS = 1.0
MAX_FIND_ARGUMENTS = 200  # bashkit parses them recursively, without a limit
_DEFAULT_DATE_FORMAT = "%a %b %e %H:%M:%S UTC %Y"
_DATE_DIRECTIVE = re.compile(r"%(%|s|[369]?N|:z)")
_ABSOLUTE_DATE = re.compile(r"@\d|\d{4}-\d\d-\d\d")
# bashkit cannot interrupt some loops in awk, and would run other commands without our replacements.
_UNSAFE_AWK = re.compile(
    r"\b(?:while|do|func|function|system|getline|systime|srand|strftime)\b|\bfor\b(?! ?\(\w+ in \w+\))"
)
_FILE_AGE = re.compile(r"-[acm](?:min|time)|-newer[acm]t")  # bashkit would compare with the host's clock
_NOT_A_NUMBER = re.compile(r"[^-+.\d].*|[\d.]+[a-z]{2,}|-\d+")  # for any `sleep`; some accept more than we do
_FOLLOW = re.compile(r"-(?:n?\d+)?[fF]|--follow(?:=\w+)?")


class Shell(Protocol):
    """What utilities need from the interpreter."""

    def sleep(self, seconds: float) -> bool:
        """Wait on the cluster's clock. Return False if the script, or the command under `timeout`, must stop."""

    def run_nested(
        self, command: Sequence[str], caller: BuiltinContext, *, original: bool = False, timeout: float = math.inf
    ) -> BuiltinResult:
        """Run a command in a new shell. With `original`, use bashkit's own implementation of its program."""


class Utilities:
    """The replaced utilities of one execution."""

    def __init__(self, execution: Execution, files: ScriptFiles, shell: Shell) -> None:
        self._execution = execution
        self._files = files
        self._shell = shell

    def list_by_name(self) -> dict[str, Utility]:
        return {
            "awk": self._awk,
            "chmod": self._chmod,
            "date": self._date,
            "find": self._find,
            "hostname": self._hostname,
            "id": self._id,
            "kill": self._kill,
            "mktemp": self._mktemp,
            "pgrep": self._pgrep,
            "sleep": self._sleep,
            "tail": self._tail,
            "timeout": self._timeout,
            "touch": self._touch,
            "whoami": self._whoami,
        }

    def _reject(self, call: BuiltinContext) -> BuiltinResult:
        message = f"the sandbox does not support `{' '.join([call.name, *call.argv])[:80]}`"
        if not self._execution.interactive:
            self._execution.abandon(message)
        return BuiltinResult(stderr=f"{message}\n", exit_code=1)

    def _sleep(self, call: BuiltinContext) -> BuiltinResult | str:
        seconds = parse_duration(call.argv)
        if seconds is None:
            return self._report_invalid_sleep(call)
        self._shell.sleep(seconds)
        return ""

    def _report_invalid_sleep(self, call: BuiltinContext) -> BuiltinResult:
        if not any(call.argv) and not self._execution.interactive:
            self._execution.abandon("`sleep` got no duration, perhaps from a variable that only the image sets")
        elif any(call.argv) and not _NOT_A_NUMBER.fullmatch(call.argv[0]):
            return self._reject(call)
        return BuiltinResult(stderr=f"sleep: invalid number '{' '.join(call.argv)}'\n", exit_code=1)

    def _timeout(self, call: BuiltinContext) -> BuiltinResult:
        arguments = list(call.argv)
        while arguments[1:] and arguments[0] in ("-s", "-k"):
            del arguments[:2]
        seconds = parse_duration(arguments[:1])
        if seconds is None or not arguments[1:]:
            return self._reject(call)
        return self._shell.run_nested(arguments[1:], call, timeout=seconds or math.inf)

    def _date(self, call: BuiltinContext) -> BuiltinResult | str:
        self._execution.repeatable = False
        now = self._execution.time
        arguments = [argument for argument in call.argv if argument != "-u"]
        if "TZ" not in call.env and (not arguments or (len(arguments) == 1 and arguments[0].startswith("+"))):
            return _format_time(now, arguments[0][1:] if arguments else _DEFAULT_DATE_FORMAT) + "\n"
        if not any(argument.startswith(("-d", "--date", "-ud")) for argument in arguments):
            return self._shell.run_nested(["date", "-d", f"@{int(now)}", *call.argv], call, original=True)
        if any(_ABSOLUTE_DATE.search(argument) for argument in arguments):
            return self._shell.run_nested(["date", *call.argv], call, original=True)
        return self._reject(call)

    def _awk(self, call: BuiltinContext) -> BuiltinResult:
        if any(_UNSAFE_AWK.search(word) or word.startswith(("-f", "--", "-i", "-E")) for word in call.argv):
            return self._reject(call)
        return self._shell.run_nested(["awk", *call.argv], call, original=True)

    def _find(self, call: BuiltinContext) -> BuiltinResult:
        if len(call.argv) > MAX_FIND_ARGUMENTS or any(map(_FILE_AGE.fullmatch, call.argv)):
            return self._reject(call)
        return self._shell.run_nested(["find", *call.argv], call, original=True)

    def _chmod(self, call: BuiltinContext) -> BuiltinResult:
        """Add `-R`, which bashkit takes for a mode."""
        arguments = [word for word in call.argv if word not in ("-R", "--recursive")]
        if len(arguments) < 2 or any(re.match("-[^rwx]", word) for word in arguments):
            return self._reject(call)
        mode, *names = arguments
        command = ["chmod", mode, *names]
        if arguments != call.argv:
            found = self._shell.run_nested(["find", *names], call)
            if found.exit_code:
                return found
            command = ["chmod", mode, *found.stdout.splitlines()]
        return self._shell.run_nested(command, call, original=True)

    def _tail(self, call: BuiltinContext) -> BuiltinResult | str:
        arguments = [argument for argument in call.argv if not _FOLLOW.fullmatch(argument)]
        if arguments == call.argv:
            return self._shell.run_nested(["tail", *arguments], call, original=True)
        if arguments == ["/dev/null"]:
            self._shell.sleep(math.inf)
            return ""
        paths = [word for word in arguments if not word.startswith(("-", "+")) and not word.isdigit()]
        if len(paths) != 1:
            return self._reject(call)
        path = _resolve(call, paths[0])
        if not self._execution.context.files.find_mount(path).volume.is_known():
            return self._reject(call)
        first = self._shell.run_nested(["tail", *arguments], call, original=True)
        if first.exit_code and "-F" not in call.argv:
            return first
        self._execution.print(first.stdout.encode())
        node = self._files.find(path)
        offset = len(node.data) if node else 0
        while self._shell.sleep(TAIL_POLL_SECONDS):
            if node := self._files.find(path):
                self._execution.print(bytes(node.data[offset if offset <= len(node.data) else 0 :]))
                offset = len(node.data)
        return ""

    def _touch(self, call: BuiltinContext) -> BuiltinResult | str:
        if not call.argv or any(word.startswith("-") for word in call.argv):
            return self._reject(call)
        for name in call.argv:
            if self._execution.context.files.find_mount(_resolve(call, name)).volume.name:
                # The script may have tested for this marker, which an earlier pod could have left in a claim.
                self._files.check_lookups()
            try:
                self._files.write(_resolve(call, name), b"", append=True)
            except IsADirectoryError:
                pass
            except NotADirectoryError:  # a symbolic link on the way
                return self._reject(call)
            except OSError as error:
                return BuiltinResult(stderr=f"touch: {name}: {error.strerror}\n", exit_code=1)
        return ""

    def _mktemp(self, call: BuiltinContext) -> BuiltinResult | str:
        templates = [word for word in call.argv if word != "-d"]
        if len(templates) > 1 or any(word.startswith("-") or not word.endswith("XXX") for word in templates):
            return self._reject(call)
        template = templates[0] if templates else f"{call.env.get('TMPDIR', '/tmp')}/tmp.XXXXXX"
        prefix = template.rstrip("X")
        name = prefix + "".join(self._files.random.choices(string.ascii_letters, k=len(template) - len(prefix)))
        try:
            if "-d" in call.argv:
                self._files.make_directory(_resolve(call, name), parents=False)
            else:
                self._files.write(_resolve(call, name), b"")
            self._files.chmod(_resolve(call, name), 0o700 if "-d" in call.argv else 0o600)
        except OSError as error:
            return BuiltinResult(stderr=f"mktemp: {name}: {error.strerror}\n", exit_code=1)
        return f"{name}\n"

    def _hostname(self, call: BuiltinContext) -> BuiltinResult | str:
        context = self._execution.context
        names = {"": context.hostname, "-s": context.hostname.partition(".")[0], "-f": context.full_hostname}
        name = names.get(" ".join(call.argv))
        return self._reject(call) if name is None else f"{name}\n"

    def _id(self, call: BuiltinContext) -> BuiltinResult | str:
        context = self._execution.context
        if context.user is None:
            return self._reject(call)
        if not call.argv:
            groups = [str(group or "0(root)") for group in context.groups]
            return f"uid={context.user or '0(root)'} gid={groups[0]} groups={','.join(groups)}\n"
        numbers = {"-u": (context.user,), "-g": context.groups[:1], "-G": context.groups}.get(" ".join(call.argv))
        return self._reject(call) if numbers is None else " ".join(map(str, numbers)) + "\n"

    def _whoami(self, call: BuiltinContext) -> BuiltinResult | str:
        return "root\n" if self._execution.context.user == 0 else self._reject(call)

    def _pgrep(self, call: BuiltinContext) -> BuiltinResult | str:
        """List the container's shell. Which other processes a real container has is unknown."""
        return "1\n" if call.argv and call.argv[-1] in ("sh", "bash", "trap") else self._reject(call)

    def _kill(self, call: BuiltinContext) -> BuiltinResult | str:
        """Signal the container's main process, which is process 1."""
        *options, target = call.argv or [""]
        if target != "1" or options[:-1] not in ([], ["-s"]):
            return self._reject(call)
        self._execution.sent_signals.append(normalize_signal(options[-1].lstrip("-") if options else "TERM"))
        self._shell.sleep(0)
        return ""


def _resolve(call: BuiltinContext, name: str) -> str:
    return normalize_path(posixpath.join(call.cwd, name))


def _format_time(now: float, pattern: str) -> str:
    """Format a Unix time as `date +PATTERN` does in UTC."""
    moment = datetime.fromtimestamp(now, UTC)

    def replace(match: re.Match[str]) -> str:
        if match[1].endswith("N"):
            return f"{moment.microsecond:06d}000"[: int(match[1][:-1] or 9)]
        return {"%": "%%", "s": str(int(now)), ":z": "+00:00"}[match[1]]

    return moment.strftime(_DATE_DIRECTIVE.sub(replace, pattern))
