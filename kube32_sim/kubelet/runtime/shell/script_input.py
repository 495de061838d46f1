"""Give a script its standard input piece by piece, since some clients never signal the end of the input.

bashkit only takes input that is complete. Each utility that may read it is therefore wrapped in a shell function,
which waits for as much input as that call needs and passes it on in a file.
"""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Sequence

from bashkit import BuiltinContext, BuiltinResult

from kube32_sim.kubelet.runtime.shell.analysis import ParsedScript
from kube32_sim.kubelet.runtime.shell.commands import SHELLS, get_program_name
from kube32_sim.kubelet.runtime.shell.execution import Execution, ReadInput
from kube32_sim.kubelet.runtime.shell.script_files import STAGED_INPUT, ScriptFiles

STAGE_COMMAND = "__stage_input"
MAX_INPUT_BYTES = 32 << 20

_ALWAYS_READING = ("read", "mapfile", "readarray", "tee", "tr", "xargs", "envsubst")
# The utilities that read their input unless they get a file, each with its short options that take a value.
_FILTERS = {
    **dict.fromkeys(("cat", "cksum", "gunzip", "md5sum", "rev", "sha1sum", "sha256sum", "sha512sum", "wc"), ""),
    **dict.fromkeys(("base32", "base64", "fold"), "w"),
    **dict.fromkeys(("egrep", "fgrep", "grep"), "ABCefm"),
    **dict.fromkeys(("head", "tail"), "cn"),
    "awk": "Ffv",
    "cut": "bcdf",
    "expand": "t",
    "gzip": "S",
    "hexdump": "ens",
    "nl": "binsvw",
    "od": "AjNt",
    "paste": "d",
    "sed": "ef",
    "sort": "kot",
    "tac": "s",
    "uniq": "fsw",
    "xxd": "cgls",
}
_FILTERS_WITH_PROGRAM = ("awk", "egrep", "fgrep", "grep", "sed")
_READERS = (*_ALWAYS_READING, *_FILTERS, "dd")
_INPUT_DEVICE = re.compile(r"(?:\bcp |\bdone {0,9}< ?)/dev/stdin")
_COMPOUND_WITH_INPUT = re.compile(r"(?<!\|)\|\s{0,50}(?:while|until|[{(])|(?:\bdone|\s\}) {0,9}<")
_LINE_COUNT = re.compile(r"-(?:n ?)?(\d+)")
_BYTE_COUNT = re.compile(r"-c ?(\d+)")


def find_unsupported_input(scripts: Sequence[ParsedScript]) -> str:
    """Return why the wrappers cannot deliver the input to a script and its nested scripts, as a clause, or ""."""
    for index, script in enumerate(scripts):
        if match := _INPUT_DEVICE.search(script.code):
            return f"the sandbox does not support `{match[0]}`"
        for name, readers in Counter(words[0] for words in script.commands if _may_read_input(words)).items():
            piped = _count_piped_uses(name, script.code)
            redirected = len(re.findall(rf"(?<!\w){re.escape(name)}\b[^|;&\n<]{{0,200}}<", script.code))
            is_wrapped = name in _READERS and index == 0 and not piped
            if readers > piped + redirected and not is_wrapped:
                return f"the sandbox cannot pass the standard input to `{name}` in this script"
    return ""


def format_input_functions(code: str) -> str:
    """Return the commands that wrap the utilities that a script mentions."""
    # bashkit loses the data in a pipe if a function takes the place of the utility that reads it.
    return "".join(
        f"unset -f {name}; " if _count_piped_uses(name, code) else _format_function(name)
        for name in _READERS
        if name in code
    )


def _count_piped_uses(name: str, code: str) -> int:
    compounds = len(_COMPOUND_WITH_INPUT.findall(code)) if name == "read" else 0
    return compounds + len(re.findall(rf"(?<!\|)\|\s{{0,50}}{re.escape(name)}\b", code))


def _format_function(name: str) -> str:
    staged = f'command {name} "$@" <{STAGED_INPUT}'
    if name == "cat":  # the only one that passes input on as it arrives
        staged += f"; while {STAGE_COMMAND} more; do command cat <{STAGED_INPUT}; done"
    return f'{name}() {{ if {STAGE_COMMAND} {name} "$@"; then {staged}; else command {name} "$@"; fi; }}; '


class ScriptInput:
    """The standard input of one execution."""

    def __init__(self, execution: Execution, files: ScriptFiles) -> None:
        self._execution = execution
        self._files = files

    def read_lines(self, count: int) -> bytes:
        """Return up to `count` lines. The result is empty at the end of the input."""
        buffer = self._execution.stdin
        while buffer.count(b"\n") < count and self._wait():
            pass
        lines = buffer.split(b"\n", count)
        return self._take(len(buffer) - (len(lines[-1]) if len(lines) > count else 0))

    def read_bytes(self, count: int) -> bytes:
        while len(self._execution.stdin) < count and self._wait():
            pass
        return self._take(count)

    def read_available(self) -> bytes:
        while not self._execution.stdin and self._wait():
            pass
        return self._take(MAX_INPUT_BYTES)

    def stage(self, call: BuiltinContext) -> BuiltinResult:
        """Put the input for the command in `call.argv` into a file. Fail if it does not read the script's input."""
        name, *arguments = call.argv or [""]
        if name != "more" and (call.stdin is not None or not _reads_input(name, arguments)):
            return BuiltinResult(exit_code=1)
        options = " ".join(arguments)
        if name in ("cat", "more") and set(arguments) <= {"-"}:
            data = self.read_available()
        elif name == "read":
            data = self.read_lines(1)
        elif name == "head" and (match := _BYTE_COUNT.fullmatch(options)):
            data = self.read_bytes(int(match[1]))
        elif name == "head" and (match := _LINE_COUNT.fullmatch(options or "-10")):
            data = self.read_lines(int(match[1]))
        else:
            data = self.read_bytes(MAX_INPUT_BYTES + 1)
        self._files.staged_input = data
        return BuiltinResult(exit_code=int(name == "more" and not data))

    def _take(self, size: int) -> bytes:
        data = bytes(self._execution.stdin[:size])
        del self._execution.stdin[:size]
        return data

    def _wait(self) -> bool:
        """Wait for more input. Return False if there will be none."""
        execution = self._execution
        if len(execution.stdin) > MAX_INPUT_BYTES:
            execution.exceed_limit("input")
        self._files.check_lookups()
        if execution.stdin_closed or execution.outcome is not None:
            return False
        execution.suspend(ReadInput())
        self._files.expire_volumes()
        return True


def _may_read_input(words: Sequence[str]) -> bool:
    name = get_program_name(words[0])
    if name == "timeout" and words[2:] and "timeout" not in words[2]:
        return _may_read_input(words[2:])
    if name in SHELLS:
        return len(words) == 1
    return name in _READERS and _reads_input(name, words[1:])


def _reads_input(name: str, arguments: Sequence[str]) -> bool:
    if name in _ALWAYS_READING or "-" in arguments or "/dev/stdin" in arguments:
        return True
    if name == "dd":
        return not any(argument.startswith("if=") for argument in arguments)
    operands = 0
    needs_program = name in _FILTERS_WITH_PROGRAM
    words = iter(arguments)
    for word in words:
        if not word.startswith("-"):
            operands += 1
        elif not word.startswith("--"):
            option = next((letter for letter in word if letter in _FILTERS.get(name, "")), "")
            needs_program &= option not in ("e", "f")
            if option and word.index(option) == len(word) - 1:
                next(words, None)  # the option's value
    return operands <= needs_program
