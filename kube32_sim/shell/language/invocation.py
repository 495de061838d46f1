"""The programs `sh`, `ash`, `dash` and `bash`, including their interactive mode."""

import errno
from functools import partial

from kube32_sim.shell.errors import NotSimulated, unsupported
from kube32_sim.shell.language.builtins import apply_options, read_script
from kube32_sim.shell.language.dialects import Dialects
from kube32_sim.shell.language.evaluator import Interpreter
from kube32_sim.shell.language.parser import Parser, estimate_parsing_steps
from kube32_sim.shell.language.state import DEFAULT_SEPARATORS, Exit, Tail
from kube32_sim.shell.language.syntax import IncompleteScriptError, ScriptSyntaxError, Simple
from kube32_sim.shell.language.variables import Variables
from kube32_sim.shell.system.image import Dialect
from kube32_sim.shell.system.limits import check_script_size
from kube32_sim.shell.system.loader import NOT_FOUND
from kube32_sim.shell.system.mounts import UNKNOWN_DIRECTORY
from kube32_sim.shell.system.processes import Process
from kube32_sim.shell.text import from_unicode

_ALL_DIALECTS: tuple[Dialect, ...] = ("ash", "dash", "bash")
_STARTUP_VARIABLES = ("BASH_ENV", "SHELLOPTS", "BASHOPTS", "POSIXLY_CORRECT", "CDPATH")


async def run_shell(process: Process, arguments: list[str], dialect: Dialect | None = None) -> int:
    """Run a shell. Without `dialect`, it is the image's `sh`."""
    dialect = dialect or process.kernel.container.image.shell
    dialects = Dialects(_ALL_DIALECTS if dialect is None else (dialect,), process.kernel.assumptions)
    shell = Interpreter(process, dialects, Variables(process, process.environment))
    process.error_prefix = shell.name
    _initialize(shell)
    operands, given = apply_options(shell, arguments, "cis")
    operands = operands or []
    if "c" in given and not operands:
        await process.report("-c requires an argument")
        return 2
    if "c" in given:
        script, *operands = operands
        shell.name, *operands = operands or [shell.name]
        process.error_prefix = shell.name
        shell.unset_status = NOT_FOUND
        run = partial(shell.run_text, script, _choose_tail(shell, script))
    elif operands and "s" not in given:
        shell.name, *operands = operands
        run = partial(_run_file, shell, shell.name)
    else:
        shell.is_interactive = "i" in given or (not operands and process.get_stream(0).is_terminal)
        run = partial(_run_interactively if shell.is_interactive else _run_input, shell)
    shell.set_arguments(operands)
    shell.update_signals()
    return await shell.run_to_exit(run())


def _initialize(shell: Interpreter) -> None:
    process = shell.process
    for name in _STARTUP_VARIABLES:
        if name in process.environment:
            raise unsupported(f"the variable {name}")
    shell.variables.assign("IFS", DEFAULT_SEPARATORS)
    if not process.files.directory.startswith(UNKNOWN_DIRECTORY):
        shell.variables.assign("PWD", process.files.directory)
        shell.variables.export("PWD")


def _choose_tail(shell: Interpreter, script: str) -> Tail:
    """Return whether the shell replaces itself with the last command of a `-c` script."""
    # Debian's build of dash starts a child even for the last command.
    if shell.dialects.possible == ("dash",):
        return "no"
    if shell.dialects.possible == ("ash",):
        return "no" if script.endswith("\n") else "yes"
    if shell.dialects.is_bash and "\n" not in script.strip():
        try:
            command = Parser(script, shell.dialects, shell.meter).parse_line()
        except ScriptSyntaxError:
            return "no"
        if isinstance(command, Simple) and not command.redirects:
            return "yes"
    return "maybe"


async def _run_file(shell: Interpreter, path: str) -> int:
    try:
        if " " in path and not await shell.process.files.find(path, skip_unknown=True):
            # A name with a space is almost certainly a command line whose `-c` was forgotten, so report it as missing
            # even in an unknown image.
            raise FileNotFoundError(errno.ENOENT, "No such file or directory")
        script = await read_script(shell.process, path)
    except FileNotFoundError as error:
        await shell.process.report(f"can't open '{path}': {error.strerror}")
        return shell.dialects.choose("the exit code for a missing script", ash=2, dash=2, bash=NOT_FOUND)
    shell.process.error_prefix = path
    return await shell.run_text(script)


async def _read_command(shell: Interpreter) -> str | None:
    """Read lines from standard input until they form complete commands. Return None at the end."""
    process = shell.process
    text = ""
    while True:
        if shell.is_interactive and (not text or text.endswith("\n")):
            await process.write("> " if text else _format_prompt(shell), 2)
        stream = process.get_stream(0)
        while blocker := stream.find_blocker():
            await shell.run_traps()
            await process.suspend(blocker)
            await shell.run_traps()
        line = await process.read(stream, delimiter="\n")
        text += line.replace("\0", "")
        check_script_size(text)
        if not line or (text.endswith("\n") and await _is_complete(shell, text)):
            return text or None


async def _is_complete(shell: Interpreter, text: str) -> bool:
    await shell.meter.step(estimate_parsing_steps(text))
    parser = Parser(text, shell.dialects, shell.meter)
    parser.is_partial = True
    try:
        while parser.parse_line() is not None:
            pass
    except ScriptSyntaxError as error:
        return not isinstance(error, IncompleteScriptError)
    return not text.endswith("\\\n")


async def _run_input(shell: Interpreter) -> int:
    stream = shell.process.get_stream(0)
    while (text := await _read_command(shell)) is not None:
        # Commands share this input with the shell. Bash reads its script line by line, but ash and dash read ahead, so
        # it is unknown how much of the waiting input a command would get.
        stream.is_position_unknown = not shell.dialects.is_bash and not stream.find_blocker()
        await shell.run_text(text)
        if shell.process.streams.get(0) is not stream:
            raise unsupported("replacing the input from which a shell reads its script")
        stream.is_position_unknown &= shell.dialects.is_bash
    return shell.status


async def _run_interactively(shell: Interpreter) -> int:
    process = shell.process
    outer_shell = process.kernel.interactive_shell
    process.kernel.interactive_shell = process
    try:
        while await _run_next_command(shell):
            pass
    finally:
        process.kernel.interactive_shell = outer_shell
    await process.write("\n", 2)
    return shell.status


async def _run_next_command(shell: Interpreter) -> bool:
    """Read and run one command, and report its errors instead of exiting. Return False at the end of the input."""
    assumptions = shell.process.kernel.assumptions
    assumptions.suspect = ""
    try:
        text = await _read_command(shell)
        if text is None:
            return False
        if await shell.run_text(text) and assumptions.suspect:
            raise assumptions.create_error()
    except Exit as request:
        if not request.is_error:
            raise
        shell.status = request.status
        if request.message:
            await shell.process.report(request.message)
    except NotSimulated as error:
        shell.status = NOT_FOUND
        shell.meter.end_burst()
        await shell.process.report(from_unicode(f"kube32-sim: this command is not run, because {error}"))
    assumptions.suspect = ""
    return True


def _format_prompt(shell: Interpreter) -> str:
    directory = shell.process.files.directory
    sign = "#" if shell.process.kernel.container.user.uid == 0 else "$"
    if shell.dialects.possible == ("dash",) or directory.startswith(UNKNOWN_DIRECTORY):
        return f"{sign} "
    return f"{directory} {sign} "
