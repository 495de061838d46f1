"""Run one command with bashkit, in the calling thread."""

from __future__ import annotations

import logging
import math
import re
import shlex
import threading
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from concurrent.futures import Future
from contextlib import AbstractContextManager, contextmanager
from functools import cache, partial
from typing import TypeVar

import bashkit
from bashkit import BuiltinContext, BuiltinResult

from kube32_sim.kubelet.runtime.shell import analysis
from kube32_sim.kubelet.runtime.shell.commands import (
    PROGRAMS,
    SHELL_BUILTINS,
    ShellInvocation,
    describe_unknown_program,
    get_program_name,
    parse_shell_invocation,
)
from kube32_sim.kubelet.runtime.shell.execution import Abandoned, Execution, Exited, Outcome, Sleep
from kube32_sim.kubelet.runtime.shell.file_bridge import export_files
from kube32_sim.kubelet.runtime.shell.script_files import RAW_OUTPUT, STAGED_INPUT, ScriptFiles
from kube32_sim.kubelet.runtime.shell.script_input import (
    STAGE_COMMAND,
    ScriptInput,
    find_unsupported_input,
    format_input_functions,
)
from kube32_sim.kubelet.runtime.shell.utilities import Utilities, Utility

log = logging.getLogger(__name__)

T = TypeVar("T")

# bashkit does not limit recursion through `eval`, and a stack overflow would end the whole process.
# A script that might recurse therefore gets a limit on commands, and a stack that is large enough for that many.
MAX_RECURSIVE_COMMANDS = 10_000
LARGE_STACK_BYTES = 250 << 20
MAX_NESTED_SHELLS = 4
MAX_RUN_AHEAD_CPU_SECONDS = 0.003
MAX_VARIABLE_BYTES = 4 << 20
SYNTAX_ERROR_EXIT_CODE = 2
TIMEOUT_EXIT_CODE = 124
_CONTINUE_COMMAND = "__continue"
_NOT_FOUND_HINT = "The sandbox has no other programs. A ContainerBehavior can answer this command (spec.exec).\n"
_NOT_FOUND = re.compile(r": (\S+): command not found.*")
# Messages with which bashkit reports its own gaps, and errors that the image's variables would have prevented.
# They start with the shell's position or a utility's name, which sets them apart from a script's own messages.
_SANDBOX_ERROR = re.compile(
    r"^(?:error: (?:unexpected argument|invalid value) '"
    rf"|(?:\S{{1,200}}: line \d+|{'|'.join(map(re.escape, sorted(PROGRAMS)))}): .{{0,200}}"
    r"(?:not (?:yet )?(?:implemented|supported)"
    r"|(?:invalid|unrecognized|unknown|unsupported) (?:option|predicate|command)"
    r"|limit.{0,30}(?:exceeded|reached)|exceeds .{0,10}(?:limit|max)|nesting (?:depth|too deep)|recursion level"
    r"|output truncated|syntax error|Resource temporarily unavailable|bad substitution)"
    r"|\S{1,200}: line \d+: (?P<variable>[A-Z][A-Z0-9_]{0,100}): ).{0,200}",
    re.MULTILINE,
)
_USER_ID = re.compile(r"\bE?UID\b")
_REDIRECTING_EXEC = re.compile(r"\bexec +[12&]?>")
_stack_size_lock = threading.Lock()


@cache
def _get_parser() -> bashkit.Bash:
    """Return a shell that only analyzes scripts."""
    return bashkit.Bash()


@cache
def _list_withheld_programs() -> frozenset[str]:
    return frozenset(_get_parser().capabilities().builtins) - PROGRAMS - SHELL_BUILTINS


def _call_with_large_stack(function: Callable[[], T]) -> T:
    """Call a function in a new thread and wait for it. The stack takes memory only as far as it is used."""
    future: Future[T] = Future()

    def call() -> None:
        try:
            future.set_result(function())
        except BaseException as error:  # A panic in bashkit is not an Exception.
            future.set_exception(error)

    with _stack_size_lock:
        usual_size = threading.stack_size(LARGE_STACK_BYTES)
        try:
            threading.Thread(target=call, name="container-subshell", daemon=True).start()
        finally:
            threading.stack_size(usual_size)
    return future.result()


def run_command(execution: Execution) -> None:
    """Run an execution to its end. This is the body of its thread."""
    try:
        outcome = Interpreter(execution).run()
    except BaseException as error:  # A panic in bashkit is not an Exception.
        if execution.outcome is None:
            log.warning("the sandbox failed to run %s", shlex.join(execution.command)[:200], exc_info=True)
        outcome = Abandoned(f"the sandbox failed: {error!r}")
    execution.finish(outcome)


class Interpreter:
    """The shell of one execution, and the nested shells that utilities such as `timeout` start."""

    def __init__(self, execution: Execution) -> None:
        self._execution = execution
        self._files = ScriptFiles(execution)
        self._input = ScriptInput(execution, self._files)
        self._utilities = Utilities(execution, self._files, self).list_by_name()
        self._shells: list[bashkit.Bash] = []
        self._deadline = math.inf
        self._sleep_is_final = False
        self._may_recurse = True
        self._has_syntax_error = False
        self._continued = False
        self._status = 0

    def run(self) -> Outcome:
        execution = self._execution
        invocation = parse_shell_invocation(execution.command)
        if invocation is not None and invocation.error:
            execution.print(f"sh: {invocation.error}\n".encode(errors="replace"), "stderr")
            return Exited(SYNTAX_ERROR_EXIT_CODE)
        if invocation is not None and invocation.script is None and not invocation.operands:
            return _call_with_large_stack(partial(self._run_input, invocation.options))
        if invocation is not None and invocation.script is not None:
            script = analysis.expose_final_operator(invocation.script)
        else:
            script = shlex.join([get_program_name(execution.command[0]), *execution.command[1:]])
            invocation = None
        if script == "cat":
            return self._copy_input()
        checker = analysis.ScriptChecker(_get_parser(), self._files, execution.context)
        obstacle = checker.find_obstacle(script)
        if obstacle and not execution.interactive:
            return Abandoned(obstacle)
        if unsupported := self._find_unsupported(checker):
            return Abandoned(unsupported)
        self._has_syntax_error = checker.has_syntax_error
        execution.endless = analysis.is_endless(checker.text)
        execution.traps = analysis.find_traps(script)
        execution.repeatable &= "RANDOM" not in checker.text
        self._sleep_is_final = analysis.ends_with_only_sleep(script) and checker.is_self_contained
        self._may_recurse = checker.may_recurse
        script = self._format_prelude() + self._wrap(script, invocation)
        needs_user_id = bool(_USER_ID.search(checker.text))
        if needs_user_id and execution.context.user is None and "UID" not in execution.context.variables:
            return Abandoned("the image's user is unknown; set runAsUser")
        run_script = partial(self._run_script, script, needs_user_id=needs_user_id)
        return _call_with_large_stack(run_script) if self._may_recurse else run_script()

    def _find_unsupported(self, checker: analysis.ScriptChecker) -> str:
        reason = checker.find_unsupported()
        return reason or (find_unsupported_input(checker.parsed) if self._execution.has_stdin else "")

    def _wrap(self, script: str, invocation: ShellInvocation | None) -> str:
        """Add the options, parameters and streams of the command to its script."""
        execution = self._execution
        # bashkit redirects output only when a command ends, which would delay that of a command that waits.
        may_wait = analysis.has_waits(script) or (execution.has_stdin and invocation is not None)
        if invocation is not None:
            script = _format_set(invocation.options) + script
        if execution.has_stdin:
            script = format_input_functions(script) + script
        # Only a child shell can have its own `$0`. Other scripts stay at the top, where we can reach their traps.
        if invocation is not None and invocation.operands:
            script = shlex.join(["bash", "-c", script, *invocation.operands])
        # A child shell ignores `exec 2>&1`.
        if execution.interactive and not may_wait and not _REDIRECTING_EXEC.search(script):
            script = f"{shlex.join(['bash', '-c', script])} >{RAW_OUTPUT}"
        return script

    def _format_prelude(self) -> str:
        """Return the commands that seed `$RANDOM` and remove the `$USER` that bashkit invents."""
        unset = "" if "USER" in self._execution.context.variables else "unset USER; "
        return f"RANDOM={self._execution.seed % 32768}; {unset}"

    def _open_main_shell(self, *, needs_user_id: bool) -> AbstractContextManager[bashkit.Bash]:
        context = self._execution.context
        # bashkit's `$UID` is 1000 unless the environment has it, where `env` would show it.
        sets_user_id = needs_user_id and context.user is not None
        user_ids = dict.fromkeys(("UID", "EUID"), str(context.user)) if sets_user_id else {}
        return self._open_shell({**user_ids, **context.variables}, context.files.working_directory)

    def _run_script(self, script: str, *, needs_user_id: bool) -> Outcome:
        execution = self._execution
        with self._open_main_shell(needs_user_id=needs_user_id) as shell:
            outcome = self._execute(shell, script)
            return self._run_trap(shell) if execution.received_signal and execution.outcome is None else outcome

    def sleep(self, seconds: float) -> bool:
        execution = self._execution
        self._files.check_lookups()
        execution.repeatable = False
        until = min(execution.time + seconds, self._deadline)
        if (until == math.inf and not execution.traps) or (self._sleep_is_final and seconds > 0):
            execution.end(Exited(0, delay=seconds))  # Nothing follows, so the shell need not stay in memory.
        elif seconds > 0 or execution.sent_signals:
            cpu_seconds = time.thread_time()
            if cpu_seconds - execution.cpu_seconds > MAX_RUN_AHEAD_CPU_SECONDS or not execution.run_ahead(until):
                execution.cpu_seconds = cpu_seconds
                execution.suspend(Sleep(until))
            self._files.expire_volumes()
        if execution.received_signal:
            self._cancel_shells(self._shells)
        elif until == self._deadline < math.inf:
            self._cancel_shells(self._shells[1:])
        return execution.outcome is None and not execution.received_signal and until < self._deadline

    def run_nested(
        self, command: Sequence[str], caller: BuiltinContext, *, original: bool = False, timeout: float = math.inf
    ) -> BuiltinResult:
        execution = self._execution
        if len(self._shells) > MAX_NESTED_SHELLS or (timeout < math.inf and self._deadline < math.inf):
            execution.exceed_limit("nested commands")
            return BuiltinResult(exit_code=1)
        execution.wait_for_clock()
        self._files.staged_input = (caller.stdin or "").encode()
        # At the end, the redirection would swallow a preceding word such as '{print}'.
        script = ("" if caller.stdin is None else f"<{STAGED_INPUT} ") + shlex.join(command)
        outer_deadline = self._deadline
        deadline = self._deadline = min(outer_deadline, execution.time + timeout)
        chunks: list[tuple[str, str]] = []  # The result of a cancelled shell has no output.

        def execute() -> bashkit.ExecResult:
            with self._open_shell(caller.env, caller.cwd, original=command[0] if original else "") as shell:
                return shell.execute_sync(script, on_output=lambda stdout, stderr: chunks.append((stdout, stderr)))

        # bashkit cannot be entered twice in one thread.
        result = _call_with_large_stack(execute)
        self._deadline = outer_deadline
        stdout = "".join(chunk[0] for chunk in chunks)
        stderr = "".join(chunk[1] for chunk in chunks)
        self._check_messages(stderr)
        if "\N{REPLACEMENT CHARACTER}" in stdout:  # bashkit passes only text to and from our utilities.
            execution.abandon(f"the sandbox cannot pass binary data through `{caller.name}`")
        if execution.time >= deadline:
            return BuiltinResult(stdout, stderr, TIMEOUT_EXIT_CODE)
        if not execution.received_signal:
            self._check_error(result)
        return BuiltinResult(stdout, stderr, result.exit_code)

    @contextmanager
    def _open_shell(self, variables: Mapping[str, str], directory: str, original: str = "") -> Iterator[bashkit.Bash]:
        utilities: dict[str, Utility] = dict.fromkeys(_list_withheld_programs(), self._report_unknown_program)
        utilities |= self._utilities
        utilities |= {STAGE_COMMAND: self._input.stage, _CONTINUE_COMMAND: self._note_continued}
        utilities.pop(original, None)
        # The interactive profile has no limits on commands, iterations or real time, which would end endless loops.
        shell = bashkit.Bash(
            hostname=self._execution.context.hostname,
            cwd=directory,
            env=variables,
            max_commands=MAX_RECURSIVE_COMMANDS if self._may_recurse else None,
            max_memory=MAX_VARIABLE_BYTES,
            custom_builtins=utilities,
            profile=bashkit.ExecutionProfile.Interactive,
        )
        self._shells.append(shell)
        self._execution.on_abort.append(shell.cancel)
        if self._execution.outcome is not None:
            shell.cancel()
        try:
            with export_files(self._files) as capsule:
                shell.mount("/", bashkit.FileSystem.from_capsule(capsule))
                yield shell
        finally:
            self._shells.pop()
            self._execution.on_abort.pop()
            if not self._shells:
                self._utilities = {}  # They refer to this object, and the shell holds three file descriptors.

    def _execute(self, shell: bashkit.Bash, script: str) -> Outcome:
        result = shell.execute_sync(script, on_output=self._print)
        self._files.check_lookups()
        expected = self._has_syntax_error or self._execution.interactive
        if expected and (result.error or "").startswith("parse error"):
            self._execution.print(f"sh: {result.error}\n".encode(), "stderr")
            return Exited(SYNTAX_ERROR_EXIT_CODE)
        if not self._execution.received_signal:
            self._check_error(result)
        return Exited(result.exit_code % 256)

    def _execute_part(self, shell: bashkit.Bash, script: str) -> Outcome | None:
        """Run some commands in a shell that stays open. Return None unless they exit the shell."""
        self._continued = False
        outcome = self._execute(shell, f"{script}\n{_CONTINUE_COMMAND} $?")
        return None if self._continued else outcome

    def _run_input(self, options: list[str]) -> Outcome:
        with self._open_main_shell(needs_user_id=True) as shell:
            return self._run_lines(shell, options)

    def _run_lines(self, shell: bashkit.Bash, options: list[str]) -> Outcome:
        """Read commands from the standard input, and run each as soon as it is complete."""
        self._execution.repeatable = False
        self._execute(shell, self._format_prelude())
        pending = ""
        while line := self._input.read_lines(1):
            pending += line.decode(errors="replace")
            if not _is_complete(shell, pending):
                continue
            checker = analysis.ScriptChecker(_get_parser(), self._files, self._execution.context)
            checker.find_obstacle(pending)
            if unsupported := self._find_unsupported(checker):
                if not self._execution.interactive:
                    return Abandoned(unsupported)
                pending = f"echo {shlex.quote(f'kube32-sim: {unsupported}')} >&2; false"
            self._has_syntax_error = checker.has_syntax_error
            # bashkit resets the options and `$?` for each call.
            restore = f"(exit {self._status}); " if "$?" in pending or "exit" in pending else ""
            script = format_input_functions(pending) + restore + _format_set(options) + pending
            if outcome := self._execute_part(shell, script):
                return outcome
            variables = shell.shell_state().variables
            options = [f"-{flag}" for flag in "eu" if variables.get(f"SHOPT_{flag}") == "1"]
            pending = ""
        return self._execute(shell, analysis.expose_final_operator(pending)) if pending else Exited(self._status)

    def _copy_input(self) -> Outcome:
        """Run `cat` without bashkit, which cannot print binary data as it arrives."""
        while data := self._input.read_available():
            self._execution.print(data)
        return Exited(0)

    def _run_trap(self, shell: bashkit.Bash) -> Outcome:
        """Run the trap for the signal that interrupted the script. bashkit cannot continue the script afterwards."""
        name = self._execution.received_signal
        self._execution.received_signal = ""
        self._execution.traps = dict.fromkeys(self._execution.traps, True)
        traps = {analysis.normalize_signal(key): value for key, value in shell.shell_state().traps.items()}
        shell.clear_cancel()
        self._files.expire_volumes()
        outcome = self._execute_part(shell, traps[name]) if name in traps else None
        return outcome or Abandoned(f"the sandbox cannot continue a script after SIG{name}", self._execution.endless)

    def _note_continued(self, call: BuiltinContext) -> str:
        self._continued = True
        self._status = int(call.argv[0]) if call.argv and call.argv[0].isdigit() else 0
        return ""

    def _report_unknown_program(self, call: BuiltinContext) -> BuiltinResult:
        if not self._execution.interactive:
            self._execution.abandon(describe_unknown_program(call.name))
        return BuiltinResult(stderr=f"sh: {call.name}: command not found\n", exit_code=127)

    def _print(self, stdout: str, stderr: str) -> None:
        execution = self._execution
        if execution.received_signal:
            return  # bashkit reports that we cancelled the script.
        self._files.check_lookups()
        if stderr:
            self._check_messages(stderr)
        if "command not found" in stderr and execution.interactive:
            stderr = _NOT_FOUND.sub(r": \1: not found", stderr) + _NOT_FOUND_HINT
        execution.print(stdout.encode())
        execution.print(stderr.encode(), "stderr")

    def _check_messages(self, stderr: str) -> None:
        if self._execution.interactive:
            return
        if ": line " in stderr and (match := _NOT_FOUND.search(stderr[:4096])):
            self._execution.abandon(describe_unknown_program(match[1]))
        elif match := _SANDBOX_ERROR.search(stderr[-4096:]):
            is_empty = self._execution.context.variables.get(match["variable"] or "") == ""  # whatever the image sets
            if is_empty or (self._has_syntax_error and "syntax error" in match[0]):
                return
            reason = f"the sandbox's shell reported: {match[0]}"
            self._execution.end(Abandoned(reason, endless=self._execution.endless and "limit" in match[0]))

    def _check_error(self, result: bashkit.ExecResult) -> None:
        if result.error:
            endless = self._execution.endless and "limit" in result.error
            self._execution.end(Abandoned(f"the sandbox's shell reported: {result.error}", endless))

    @staticmethod
    def _cancel_shells(shells: Sequence[bashkit.Bash]) -> None:
        for shell in shells:
            shell.cancel()


def _format_set(options: list[str]) -> str:
    return f"set {shlex.join(options)}; " if options else ""


def _is_complete(shell: bashkit.Bash, script: str) -> bool:
    """Return whether a script does not end inside a quotation, a compound command or a here-document."""
    delimiters = re.findall(r"(?<!<)<<-? ?['\"]?(\w+)", script)
    lines = {line.strip() for line in script.splitlines()}
    if script.endswith("\\\n") or not lines.issuperset(delimiters):
        return False
    try:
        shell.analyze(analysis.expose_final_operator(script))
    except bashkit.BashError as error:
        return "unexpected token" in str(error)  # More input would not help.
    return True
