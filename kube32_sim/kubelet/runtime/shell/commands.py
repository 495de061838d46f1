"""Classify a container's command without starting a shell."""

# ruff: noqa: SIM905 - lists of names are easier to read as text

from __future__ import annotations

import math
import posixpath
import re
from collections.abc import Sequence
from typing import NamedTuple

from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.kubelet.runtime.shell.files import is_within

SHELLS = frozenset({"sh", "bash", "ash", "dash"})
PROGRAM_DIRECTORIES = ("/usr/local/sbin", "/usr/local/bin", "/usr/sbin", "/usr/bin", "/sbin", "/bin")

# The standard utilities that the sandbox runs. bashkit has more, but those use the network, describe the machine, are
# not reproducible, or share their name with an unrelated program.
UTILITIES = frozenset(
    """
    [ awk base32 base64 basename cat chgrp chmod chown cksum cmp comm cp cut date dd diff dirname echo egrep env
    envsubst expand expr false fgrep find fold grep gunzip gzip head hexdump hostname id join kill ln ls md5sum
    mkdir mktemp mv nice nl nohup od paste pgrep printenv printf pwd readlink realpath rev rm rmdir sed seq sha1sum
    sha256sum sha512sum sleep sort split stat sync tac tail tee test timeout touch tr true truncate uname uniq
    unlink wc which whoami xargs xxd yes
    """.split()
)
SHELL_BUILTINS = frozenset(
    """
    . : alias break builtin cd command continue declare dirs eval exec exit export getopts hash let local mapfile
    popd pushd read readarray readonly return set shift shopt source trap type typeset umask unalias unset wait
    """.split()
)
PROGRAMS = SHELLS | UTILITIES

# Without `command`, these words in `args` are more likely to be subcommands of the image's entrypoint.
_COMMON_SUBCOMMANDS = frozenset({"diff", "expand", "find", "join", "kill", "sort", "split", "sync", "test"})
_SHELL_ONLY_WORDS = frozenset({"eval", "exec", "exit", "export", "for", "if", "set", "source", "until", "while"})

_DURATION = re.compile(r"(\d+\.?\d*|\.\d+)([smhd]?)")
_UNIT_SECONDS = {"": 1, "s": 1, "m": 60, "h": 3600, "d": 86400}
_SLEEP_SCRIPT = re.compile(r"(?:exec )?(?:/usr)?(?:/bin/)?sleep ([\w.]+)(?: ?& ?wait)?;?")
_IDLE_SCRIPT = re.compile(r"(?:exec )?tail -[fF] /dev/null;?|while (?:true|:) ?; ?do sleep [\d.]+[smhd]? ?; ?done;?")


class ShellInvocation(NamedTuple):
    """The parsed arguments of `sh`.

    Attributes:
        options: Arguments for `set`, such as `-e`.
        script: The argument of `-c`, if any.
        operands: With a script, `$0` and the positional parameters. Otherwise a file and its arguments, or nothing if
            the shell reads its commands from the standard input.
        error: Why any shell rejects these arguments.
    """

    options: list[str]
    script: str | None
    operands: list[str]
    error: str = ""


def get_program_name(word: str) -> str:
    """Return `sleep` for `/bin/sleep`. A path outside the standard directories is returned unchanged."""
    directory, name = posixpath.split(word)
    return name if directory in PROGRAM_DIRECTORIES else word


def names_standard_program(args: Sequence[str]) -> bool:
    """Return whether the `args` of a container without `command` clearly start with a shell or a standard utility."""
    if args[0] == "test":
        return len(args) > 2 and (re.fullmatch("-[a-z]", args[1]) is not None or args[2] in ("=", "!=", "-eq"))
    return get_program_name(args[0]) in PROGRAMS and args[0] not in _COMMON_SUBCOMMANDS


def get_command(spec: JsonObject) -> list[str] | str:
    """Return a container's command before expansion, or the reason why it cannot be run."""
    command = [*(spec.get("command") or ()), *(spec.get("args") or ())]
    if not command or (not spec.get("command") and not names_standard_program(command)):
        return "the image's entrypoint is unknown"
    return command if may_have_program(spec, command[0]) else describe_unknown_program(command[0])


def _is_in_no_image(word: str) -> bool:
    """Return whether the first word of a command is a whole command line, an option or shell syntax."""
    program, *arguments = word.split() or [""]
    if not arguments:
        return program.startswith("-") or program in _SHELL_ONLY_WORDS
    # A path, especially on Windows, can contain spaces.
    is_path = any(separator in get_program_name(program) for separator in "/\\")
    return not is_path or arguments[0].startswith("-")


def find_start_error(word: str) -> str:
    """Return a container runtime's error if no image has the program `word`, or ""."""
    return describe_missing_executable(word) if _is_in_no_image(word) else ""


def describe_missing_executable(word: str) -> str:
    cause = f"stat {word}: no such file or directory" if "/" in word else "executable file not found in $PATH"
    return f'exec: "{word}": {cause}'


def may_have_program(spec: JsonObject, word: str) -> bool:
    """Return False if only the image can tell what a program does. This reads no files."""
    if get_program_name(word) in PROGRAMS or "$(" in word or _is_in_no_image(word):
        return True
    mounts = [mount["mountPath"].rstrip("/") for mount in spec.get("volumeMounts") or ()]
    if word.startswith("/"):
        return any(is_within(word, mount) for mount in mounts)
    return any("/" in word or mount.endswith(("bin", f"/{word}")) for mount in mounts)


def parse_shell_invocation(command: Sequence[str]) -> ShellInvocation | None:
    """Parse a command that starts a shell. Return None for any other command."""
    if get_program_name(command[0]) not in SHELLS:
        return None
    remaining = list(command[1:])
    options: list[str] = []
    flags = ""
    while remaining and remaining[0].startswith(("-", "+")):
        argument = remaining.pop(0)
        if argument in ("-", "--"):
            break
        if argument.startswith("--"):  # such as --login and --norc
            continue
        for flag in argument[1:]:
            if flag == "o" and remaining:
                options += [f"{argument[0]}o", remaining.pop(0)]
            elif flag in "cils":
                flags += flag
            else:
                options.append(argument[0] + flag)
    if "c" in flags and remaining:
        return ShellInvocation(options, remaining[0], remaining[1:])
    operands = [] if "s" in flags else remaining
    error = ""
    if "c" in flags:
        error = "-c requires an argument"
    elif operands and " " in operands[0] and _is_in_no_image(operands[0]):  # a script without `-c`
        error = f"can't open '{operands[0]}': No such file or directory"
    return ShellInvocation(options, None, operands, error)


def parse_duration(arguments: Sequence[str]) -> float | None:
    """Return the seconds, possibly infinite, that `sleep` waits with these arguments, or None if they are invalid."""
    total = 0.0
    for argument in arguments:
        if argument.lower() in ("inf", "infinity"):
            total = math.inf
        elif match := _DURATION.fullmatch(argument):
            total += float(match[1]) * _UNIT_SECONDS[match[2]]
        else:
            return None
    return total if arguments else None


def get_idle_seconds(command: Sequence[str]) -> float | None:
    """Return the seconds, possibly infinite, that a command waits if it does nothing else. It then needs no shell."""
    invocation = parse_shell_invocation(command)
    if invocation is None:
        if get_program_name(command[0]) == "sleep":
            return parse_duration(command[1:])
        return math.inf if get_program_name(command[0]) == "tail" and list(command[1:]) == ["-f", "/dev/null"] else None
    if invocation.script is None or "-x" in invocation.options:
        return None
    script = invocation.script.strip()
    if match := _SLEEP_SCRIPT.fullmatch(script):
        return parse_duration([match[1]])
    return math.inf if _IDLE_SCRIPT.fullmatch(script) else None


def describe_unknown_program(name: str) -> str:
    return f"the sandbox has no program named {name}"
