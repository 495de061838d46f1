"""The built-in commands, except for declarations and `read`. Each takes the arguments after its name."""

import posixpath
from collections.abc import Awaitable, Callable
from functools import partial

from kube32_sim.shell.errors import NotSimulated, quote, unsupported
from kube32_sim.shell.language import arithmetic
from kube32_sim.shell.language.reading import read
from kube32_sim.shell.language.state import EXIT_TRAP, Exit, LoopJump, Return, Shell, measure_words
from kube32_sim.shell.system import loader
from kube32_sim.shell.system.limits import MAX_SCRIPT_BYTES
from kube32_sim.shell.system.mounts import UNKNOWN_DIRECTORY
from kube32_sim.shell.system.network import CLIENTS
from kube32_sim.shell.system.permissions import EXECUTE
from kube32_sim.shell.system.processes import Process, Program
from kube32_sim.shell.system.signals import KILLED, SIGKILL
from kube32_sim.shell.text import is_digits, is_name, parse_integer
from kube32_sim.shell.utilities import conditions, printing, system
from kube32_sim.shell.utilities.options import parse_options

Builtin = Callable[[Shell, list[str]], Awaitable[int]]

SPECIAL_BUILTINS = frozenset(
    ": . source break continue eval exec exit export local readonly return set shift trap unset".split()  # noqa: SIM905
)
"""Outside Bash, an error in one of these ends the shell, and assignments before them stay in effect."""

_OPTION_NAMES = {
    "allexport": "a",
    "errexit": "e",
    "errtrace": "E",
    "noglob": "f",
    "nounset": "u",
    "xtrace": "x",
    "pipefail": "pipefail",
}


def apply_options(shell: Shell, arguments: list[str], extra: str = "") -> tuple[list[str] | None, set[str]]:
    """Apply options as for `set`. Return the operands, or None if there are none, and which of `extra` were given."""
    words = arguments[::-1]
    given: set[str] = set()
    while words and words[-1].startswith(("-", "+")):
        word = words.pop()
        if word == "--":
            return words[::-1], given
        for letter in word[1:] or "?":
            shell.meter.charge(1)
            option = _OPTION_NAMES.get(words.pop() if words else "") if letter == "o" else letter
            if option and option in extra and word[0] == "-":
                given.add(option)
                continue
            if option not in _OPTION_NAMES.values() or option is None:
                raise unsupported(f"the shell option in {quote(' '.join(arguments))}")
            if option == "pipefail" and not shell.dialects.allow_extension("pipefail"):
                # Recent versions of dash have pipefail and older ones do not, so the result depends on the image's tag.
                raise unsupported("pipefail in dash")
            # `set -E` can be accepted and ignored, because it affects only ERR traps, which are not simulated.
            if option == "E":
                shell.dialects.require("set -E", "bash")
            shell.options = shell.options | {option} if word[0] == "-" else shell.options - {option}
            shell.variables.exports_all = "a" in shell.options
    return words[::-1] or None, given


async def read_script(process: Process, path: str) -> str:
    """Return a script's text, or enough of it to exceed the limit."""
    text = ""
    with await process.open(path, "read") as stream:
        while len(text) <= MAX_SCRIPT_BYTES and (chunk := await process.read(stream)):
            text += chunk
    if "\0" in text:
        raise unsupported(f"the binary file {quote(path)}")
    return text


def _parse_count(name: str, arguments: list[str], default: int) -> int:
    if len(arguments) > 1 or (arguments and not (is_digits(arguments[0]) and int(arguments[0]) < 1 << 31)):
        raise unsupported(quote(" ".join([name, *arguments])))
    return int(arguments[0]) if arguments else default


async def _echo(shell: Shell, arguments: list[str]) -> int:
    text = " ".join(arguments) + "\n"
    if "\\" in text or text.startswith("-"):
        outputs = {
            dialect: printing.format_echo(arguments, dialect, shell.meter) for dialect in shell.dialects.possible
        }
        if arguments[0] in ("-e", "-ne", "-en") and shell.dialects.allow_extension("echo -e"):
            outputs.pop("dash", None)
        text = outputs[shell.dialects.possible[0]]
        if len(set(outputs.values())) > 1:
            shell.dialects.require("echo with options or backslashes")
    await shell.process.write(text)
    return 0


async def _printf(shell: Shell, arguments: list[str]) -> int:
    has_hex = "dash" not in shell.dialects.possible
    if arguments[:1] == ["-v"] and len(arguments) > 2 and is_name(arguments[1]):
        shell.dialects.require("printf -v", "bash")
        text = await printing.format_printf(shell.process, arguments[2:], has_hex=has_hex)
        shell.set_variable(arguments[1], text.partition("\0")[0])
    else:
        await shell.process.write(await printing.format_printf(shell.process, arguments, has_hex=has_hex))
    return 0


async def _test(shell: Shell, arguments: list[str], *, is_bracket: bool) -> int:
    if "==" in arguments[1:-1] and not shell.dialects.allow_extension("=="):
        if len(arguments) - is_bracket != 3 or arguments[0] in ("!", "(") or arguments[0].startswith("-"):
            raise unsupported("== in dash's test")
        await shell.process.report(f"[: {arguments[0]}: unexpected operator")
        return 2
    return await (conditions.bracket if is_bracket else conditions.evaluate_test)(shell.process, arguments)


async def _exit(shell: Shell, arguments: list[str]) -> int:
    if len(arguments) == 1 and (parse_integer(arguments[0]) or 0) < 0:
        raise Exit(shell.dialects.choose("a negative exit code", ash=2, dash=2, bash=int(arguments[0]) & 0xFF))
    default = shell.status if shell.status_before_trap is None else shell.status_before_trap
    if not arguments and default != shell.status and shell.is_in_signal_trap:
        raise unsupported("exit without a code in a signal's trap")
    raise Exit(_parse_count("exit", arguments, default) & 0xFF)


async def _return(shell: Shell, arguments: list[str]) -> int:
    status = _parse_count("return", arguments, shell.status)
    if not shell.can_return or status > 0xFF or (not arguments and shell.status_before_trap is not None):
        raise unsupported("this use of return")
    raise Return(status)


async def _jump(shell: Shell, arguments: list[str], *, is_break: bool) -> int:
    levels = _parse_count("break" if is_break else "continue", arguments, 1)
    if not 0 < levels <= shell.loop_depth:
        raise unsupported("break or continue outside a loop")
    raise LoopJump(levels, is_break=is_break)


async def _shift(shell: Shell, arguments: list[str]) -> int:
    count = _parse_count("shift", arguments, 1)
    if count <= len(shell.arguments):
        shell.meter.charge(len(shell.arguments) // 1024)
        shell.process.allocate(-measure_words(shell.arguments[:count]))
        shell.arguments = shell.arguments[count:]
        return 0
    if shell.dialects.choose("shifting too many arguments", ash=False, dash=True, bash=False):
        raise Exit(2, "shift: can't shift that many", is_error=True)
    return 1


async def _set(shell: Shell, arguments: list[str]) -> int:
    if not arguments:
        raise unsupported("listing variables with set")
    operands, _ = apply_options(shell, arguments)
    if operands is not None:
        shell.set_arguments(operands)
    return 0


async def _unset(shell: Shell, arguments: list[str]) -> int:
    options, names = parse_options(shell.process, arguments, "fv", program="unset", stops_at_operand=True)
    for operand in names:
        await shell.meter.step()
        name, bracket, index = operand.removesuffix("]").partition("[")
        if "f" in options:
            shell.functions.pop(operand, None)
        elif is_name(operand) and not (name in shell.functions and "bash" in shell.dialects.possible):
            shell.variables.unset(name)
        elif is_name(name) and bracket and shell.dialects.is_bash:
            shell.variables.unset(name, arithmetic.evaluate(shell, index))
        else:
            raise unsupported(f"unset {quote(operand)}")
    return 0


async def _eval(shell: Shell, arguments: list[str]) -> int:
    if arguments and arguments[0].startswith("-"):
        raise unsupported("an option of eval")
    return await shell.run_text(" ".join(arguments))


async def _source(shell: Shell, arguments: list[str], *, name: str) -> int:
    if name == "source" and not shell.dialects.allow_extension("source"):
        return await shell.run_program([name])
    if len(arguments) != 1 or ("/" not in arguments[0] and not shell.dialects.is_bash):
        raise unsupported(f"{name} with arguments, or with a search of PATH,")
    try:
        text = await read_script(shell.process, arguments[0])
    except FileNotFoundError as error:
        if shell.dialects.choose("a missing sourced file", ash=True, dash=True, bash=False):
            raise Exit(2, f"{name}: can't open {arguments[0]}: {error.strerror}", is_error=True) from None
        await shell.process.report(f"{arguments[0]}: {error.strerror}")
        return 1
    except OSError:
        raise unsupported(f"sourcing the unreadable file {quote(arguments[0])}") from None
    saved = (shell.can_return, shell.loop_depth)
    shell.can_return = True
    shell.loop_depth = 0
    try:
        return await shell.run_text(text)
    except Return as returned:
        return returned.status
    finally:
        shell.can_return, shell.loop_depth = saved


async def _exec(shell: Shell, arguments: list[str]) -> int:
    if not arguments:
        return 0
    if arguments[0].startswith("-"):
        raise unsupported("an option of exec")
    if shell.traps.get(EXIT_TRAP) and await _find_program(shell, arguments[0]) is None:
        raise unsupported("a failed exec with an EXIT trap")
    raise Exit(await shell.run_program(arguments, tail="yes"))


async def _find_program(shell: Shell, name: str) -> str | None:
    try:
        return (await loader.find_executable(shell.process, name, shell.variables.get_text("PATH"))).path
    except OSError:
        return None


async def _command(shell: Shell, arguments: list[str]) -> int:
    if len(arguments) == 2 and arguments[0] == "-v":
        name = arguments[1]
        if name in shell.functions or (name in BUILTINS and name not in ("source", "let")):
            await shell.process.write(name + "\n")
            return 0
        may_be_missing = name in CLIENTS and shell.process.kernel.container.image.programs is None
        if name in loader.SHELL_WORDS or may_be_missing:
            raise unsupported(f"command -v {name}")
        if path := await _find_program(shell, name):
            await shell.process.write(path + "\n")
            return 0
        return shell.dialects.choose("the exit code of command -v", ash=127, dash=127, bash=1)
    if (
        not arguments
        or arguments[0].startswith("-")
        or arguments[0] in (*SPECIAL_BUILTINS, "command", "declare", "typeset")
    ):
        raise unsupported(f"command {quote(' '.join(arguments))}")
    if arguments[0] in BUILTINS:
        return await BUILTINS[arguments[0]](shell, arguments[1:])
    return await shell.run_program(arguments)


async def _let(shell: Shell, arguments: list[str]) -> int:
    if not shell.dialects.choose("let", ash=True, dash=False, bash=True):
        return await shell.run_program(["let"])
    if not arguments or any("/" in expression or "%" in expression for expression in arguments):
        shell.dialects.require("this use of let", "bash")
    value = 0
    for expression in arguments:
        await shell.meter.step()
        value = arithmetic.evaluate(shell, expression)
    return int(not value)


async def _cd(shell: Shell, arguments: list[str]) -> int:
    process = shell.process
    target = arguments[0] if arguments else shell.get_variable("HOME")
    if len(arguments) > 1 or not target or target.startswith(("-", "//")):
        raise unsupported(f"cd {quote(' '.join(arguments))}")
    absolute = process.files.make_absolute(target)
    path = posixpath.normpath(absolute)
    if ".." in target.split("/"):
        found = await process.files.find(absolute)
        if found is None or found.path != path:
            raise unsupported(f"cd {quote(target)} through a link or a missing directory")
    found = await process.files.find(path)
    is_usable = found is not None and found.kind == "directory"
    if not (is_usable and found and (found.mode is None or await process.files.is_accessible(path, EXECUTE))):
        await process.report(f"cd: can't cd to {target}")
        return shell.dialects.choose_failure(ash=2, dash=2, bash=1)
    for name, value in (("OLDPWD", process.files.directory), ("PWD", path)):
        shell.variables.assign(name, value)
        shell.variables.export(name)
        if value.startswith(UNKNOWN_DIRECTORY):
            shell.variables.make_unknown(name)
    process.files = process.files._replace(directory=path)
    return 0


async def _umask(shell: Shell, arguments: list[str]) -> int:
    process = shell.process
    if not arguments:
        await process.write(f"{process.files.umask:04o}\n")
    elif len(arguments) == 1 and is_digits(arguments[0]) and max(arguments[0]) < "8" and int(arguments[0]) <= 777:
        process.files = process.files._replace(umask=int(arguments[0], 8))
    else:
        raise unsupported(f"umask {quote(' '.join(arguments))}")
    return 0


async def _trap(shell: Shell, arguments: list[str]) -> int:
    action, *conditions = arguments[arguments[:1] == ["--"] :] or [""]
    if not conditions or is_digits(action) or (action.startswith("-") and action != "-"):
        raise unsupported(f"trap {quote(' '.join(arguments))}")
    for condition in conditions:
        await shell.meter.step()
        if condition.startswith("SIG") and not shell.dialects.allow_extension("trap ... SIGNAME"):
            await shell.process.report(f"trap: {condition}: bad trap")
            return 1
        number = EXIT_TRAP if condition in ("EXIT", "0") else system.parse_signal(condition)
        if number in shell.ignored_at_start:
            raise unsupported("a trap for a signal that a background process ignores")
        shell.process.allocate(-len(shell.traps.pop(number, "")))
        if action != "-" and number != SIGKILL:
            shell.process.allocate(len(action))
            shell.traps[number] = action
        shell.update_signals()
    return 0


async def _kill(shell: Shell, arguments: list[str]) -> int:
    if any(argument.startswith(("SIG", "-SIG")) for argument in arguments):
        shell.dialects.require("a signal name with SIG", "ash", "bash")
    return await system.kill(shell.process, arguments)


async def _wait(shell: Shell, arguments: list[str]) -> int:
    jobs = [_find_job(shell, argument) for argument in arguments] if arguments else list(shell.jobs.values())
    status = 0
    for job in jobs:
        await shell.meter.step()
        while any(process.status is None for process in job):
            if shell.process.pending:
                return KILLED + shell.process.pending[0]
            await shell.process.suspend()
        shell.jobs.pop(job[-1], None)
        status = shell.combine_statuses([process.status or 0 for process in job])
    return status if arguments else 0


def _find_job(shell: Shell, argument: str) -> list[Process]:
    shell.meter.charge(len(shell.jobs) // 64)
    for last, job in shell.jobs.items():
        if last.pid and str(last.pid) == argument:
            return job
    raise NotSimulated(f"it waits for {quote(argument)}, which is not one of its jobs")


def _adapt(program: Program) -> Builtin:
    return lambda shell, arguments: program(shell.process, arguments)


BUILTINS: dict[str, Builtin] = {
    ":": _adapt(conditions.succeed),
    ".": partial(_source, name="."),
    "[": partial(_test, is_bracket=True),
    "break": partial(_jump, is_break=True),
    "cd": _cd,
    "command": _command,
    "continue": partial(_jump, is_break=False),
    "echo": _echo,
    "eval": _eval,
    "exec": _exec,
    "exit": _exit,
    "false": _adapt(conditions.fail),
    "kill": _kill,
    "let": _let,
    "printf": _printf,
    "pwd": _adapt(system.print_logical_directory),
    "read": read,
    "return": _return,
    "set": _set,
    "shift": _shift,
    "source": partial(_source, name="source"),
    "test": partial(_test, is_bracket=False),
    "trap": _trap,
    "true": _adapt(conditions.succeed),
    "umask": _umask,
    "unset": _unset,
    "wait": _wait,
}
