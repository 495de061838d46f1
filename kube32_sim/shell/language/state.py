"""The state of a shell process, which expansions and built-in commands use."""

from abc import ABC, abstractmethod
from collections.abc import Sequence
from typing import Literal

from kube32_sim.shell.errors import NotSimulated, unsupported
from kube32_sim.shell.language.dialects import Dialects
from kube32_sim.shell.language.syntax import Command
from kube32_sim.shell.language.variables import Variables, resolve_index
from kube32_sim.shell.redaction import redact
from kube32_sim.shell.system.limits import exceeded
from kube32_sim.shell.system.processes import Process
from kube32_sim.shell.system.signals import SIGINT, SIGNALS, SIGWINCH

DEFAULT_SEPARATORS = " \t\n"
EXIT_TRAP = 0
# Field splitting scans IFS for each word without charging steps for it, so IFS must be short.
_MAX_SEPARATORS = 64

_COMMON_VARIABLES = frozenset({"PPID", "LINENO", "PS1", "PS2", "PWD", "OLDPWD", "OPTIND", "SHLVL", "PATH", "_"})
_EXTENSION_VARIABLES = frozenset(
    "BASH BASHOPTS BASHPID BASH_ARGC BASH_ARGV BASH_ARGV0 BASH_COMMAND BASH_EXECUTION_STRING BASH_LINENO BASH_SOURCE "  # noqa: SIM905
    "BASH_SUBSHELL BASH_VERSINFO BASH_VERSION DIRSTACK EPOCHREALTIME EPOCHSECONDS EUID FUNCNAME GROUPS HISTCMD "
    "HOSTNAME HOSTTYPE MACHTYPE OPTERR OSTYPE PIPESTATUS PS4 RANDOM SECONDS SHELL SHELLOPTS SRANDOM TERM UID".split()
)
"""Besides the common ones, the variables that some shells set themselves."""
_ASH_VARIABLES = frozenset({"EPOCHREALTIME", "EPOCHSECONDS", "FUNCNAME", "HOSTNAME", "PS4", "RANDOM"})
MAGIC_VARIABLES = frozenset(
    {"RANDOM", "LINENO", "PS4", "UID", "EUID", "PPID", "GLOBIGNORE", "POSIXLY_CORRECT", "CDPATH"}
)
"""Variables for which an assignment has side effects that are not simulated."""

Tail = Literal["no", "yes", "maybe"]
"""Whether the shell replaces itself with a program, as shells do for their last command. `maybe` if shells differ."""


def measure_words(words: Sequence[str]) -> int:
    """Estimate the bytes that a list of words takes."""
    return sum(map(len, words)) + 64 * len(words)


class Exit(Exception):  # noqa: N818
    """Ends the shell, unless it is interactive and `is_error` is set."""

    def __init__(self, status: int, message: str = "", *, is_error: bool = False) -> None:
        self.status = status
        self.message = message
        self.is_error = is_error


class Return(Exception):  # noqa: N818
    """Ends a function or a sourced file."""

    def __init__(self, status: int) -> None:
        self.status = status


class LoopJump(Exception):  # noqa: N818
    """`break` or `continue`."""

    def __init__(self, levels: int, *, is_break: bool) -> None:
        self.levels = levels
        self.is_break = is_break


class Shell(ABC):
    """A shell or subshell.

    Attributes:
        name: The value of `$0`.
        options: The letters of the `set` options that are on, and `pipefail`.
        substitution_status: The status of the last command substitution in the current command.
        statuses: Bash's PIPESTATUS.
        jobs: The processes of each background job that has not been waited for, by its last process.
        loop_depth: The number of enclosing loops in the current function.
        status_before_trap: While a trap runs, the status that `exit` uses by default.
        unset_status: Bash's exit code for an unset variable, which depends on how the process was started.
    """

    def __init__(self, process: Process, dialects: Dialects, variables: Variables) -> None:
        self.process = process
        self.meter = process.meter
        self.dialects = dialects
        self.variables = variables
        self.main_process = process
        self.name = process.command_line[0]
        self.arguments: Sequence[str] = ()
        self.options: frozenset[str] = frozenset()
        self.functions: dict[str, Command] = {}
        self.traps: dict[int, str] = {}
        self.ignored_at_start = process.ignored
        self.jobs: dict[Process, list[Process]] = {}
        self.last_job: Process | None = None
        self.status = 0
        self.substitution_status: int | None = None
        self.statuses: Sequence[int] = ()
        self.loop_depth = 0
        self.function_depth = 0
        self.can_return = False
        self.status_before_trap: int | None = None
        self.is_in_signal_trap = False
        self.unset_status: int | None = 1
        self.is_interactive = False
        self.timer_start = process.meter.now

    @abstractmethod
    async def run_text(self, text: str) -> int:
        """Parse and run a script in this shell, and return its status."""

    @abstractmethod
    async def capture(self, command: Command) -> str:
        """Run a command in a subshell, and return its output."""

    @abstractmethod
    async def run_traps(self) -> None:
        """Handle the signals that are pending."""

    @abstractmethod
    async def run_program(self, arguments: Sequence[str], tail: Tail = "no") -> int:
        """Run an external program with the exported variables, and return its status."""

    @property
    def separators(self) -> str:
        value = self.variables.get_text("IFS")
        if value is not None and len(value) > _MAX_SEPARATORS:
            raise exceeded(f"{_MAX_SEPARATORS} bytes for IFS")
        return DEFAULT_SEPARATORS if value is None else value

    def get_variable(self, name: str, index: int | None = None) -> str | None:
        """Return the value of a variable or of one of its elements, or None if it is unset."""
        variable = self.variables.find(name)
        value = self._get_implicit(name) if variable is None else variable.value
        if isinstance(value, dict):
            index = index or 0
            return value.get(index if index >= 0 else resolve_index(value, index))
        if index is not None and index < 0:
            raise unsupported("a negative index of a variable that is not an array")
        return None if index else value

    def get_array(self, name: str) -> dict[int, str]:
        variable = self.variables.find(name)
        value = self._get_implicit(name) if variable is None else variable.value
        return value if isinstance(value, dict) else {} if value is None else {0: value}

    def set_variable(self, name: str, text: str) -> None:
        if name == "SECONDS" and "bash" in self.dialects.possible:
            self.dialects.require("setting SECONDS", "bash")
            if text != "0":
                raise unsupported("setting SECONDS to anything but 0")
            self.timer_start = self.meter.now
        elif name in MAGIC_VARIABLES:
            raise unsupported(f"setting {name}")
        else:
            self.variables.assign(name, text)

    def set_arguments(self, arguments: Sequence[str]) -> None:
        self.process.allocate(measure_words(arguments) - measure_words(self.arguments))
        self.arguments = arguments

    def update_signals(self) -> None:
        """Tell the process which signals to catch and which to ignore, after a change of `traps`."""
        ignored = {number for number, action in self.traps.items() if not action}
        caught = set(self.traps)
        if self.traps.get(EXIT_TRAP) and "bash" in self.dialects.possible:
            caught |= set(SIGNALS.values()) - {SIGNALS["KILL"], SIGNALS["QUIT"], SIGWINCH}
        if self.is_interactive or self.process.pid == 1:
            caught.add(SIGINT)
        if self.is_interactive:
            caught.add(SIGNALS["TERM"])
        self.process.ignored = (self.ignored_at_start | ignored) - {EXIT_TRAP}
        self.process.caught = frozenset(caught - self.process.ignored - {EXIT_TRAP})

    def combine_statuses(self, statuses: Sequence[int]) -> int:
        """Return the status of a pipeline."""
        failures = [status for status in statuses if status]
        return failures[-1] if failures and "pipefail" in self.options else statuses[-1]

    def _get_implicit(self, name: str) -> str | dict[int, str] | None:
        """Return the value of a variable that neither the environment nor the script has set."""
        kernel = self.process.kernel
        if name in _COMMON_VARIABLES and not (name == "PATH" and not self.process.is_environment_complete):
            raise NotSimulated(f"it reads the variable {name}, whose value is unknown")
        if name in _EXTENSION_VARIABLES and self.dialects.choose(
            f"${name}", ash=name in _ASH_VARIABLES, dash=name == "PS4", bash=True
        ):
            return self._get_extension(name)
        if not self.process.is_environment_complete:
            kernel.assumptions.add("variable", f"the variable {redact(name[:80])} is empty")
        return None

    def _get_extension(self, name: str) -> str | dict[int, str]:
        kernel = self.process.kernel
        uid = kernel.container.user.uid
        if name == "RANDOM":
            return str(int.from_bytes(kernel.generate_random(2).encode("latin-1")) >> 1)
        if name == "SECONDS":
            return str(int(kernel.read_clock()) - int(self.timer_start))
        if name == "EPOCHSECONDS":
            return str(int(kernel.read_clock()))
        if name == "PIPESTATUS":
            return dict(enumerate(map(str, self.statuses)))
        if name in ("UID", "EUID") and isinstance(uid, int):
            return str(uid)
        if name == "HOSTNAME" and kernel.container.hostname:
            return kernel.container.hostname
        raise unsupported(f"the variable {name}")
