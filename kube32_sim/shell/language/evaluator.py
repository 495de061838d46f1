"""Run the commands of a syntax tree."""

import shlex
from collections.abc import Awaitable, Callable, Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from typing import Any

from kube32_sim.shell.errors import NotSimulated, unsupported
from kube32_sim.shell.language import arithmetic, syntax
from kube32_sim.shell.language.builtins import BUILTINS, SPECIAL_BUILTINS
from kube32_sim.shell.language.conditional import run_conditional
from kube32_sim.shell.language.declarations import assign, declare
from kube32_sim.shell.language.dialects import Dialects
from kube32_sim.shell.language.expansion import expand_number, expand_pattern, expand_text, expand_words
from kube32_sim.shell.language.parser import DECLARATIONS, Parser, estimate_parsing_steps
from kube32_sim.shell.language.polling import Poller
from kube32_sim.shell.language.redirections import Redirections
from kube32_sim.shell.language.state import EXIT_TRAP, Exit, LoopJump, Return, Shell, Tail, measure_words
from kube32_sim.shell.language.syntax import Assignment, Command, ScriptSyntaxError
from kube32_sim.shell.language.variables import Variables
from kube32_sim.shell.system import loader
from kube32_sim.shell.system.limits import MAX_PROCESSES, check_script_size, check_size, exceeded
from kube32_sim.shell.system.processes import Process
from kube32_sim.shell.system.signals import KILLED, SIGINT, SIGQUIT, SIGTERM
from kube32_sim.shell.system.streams import Device, PipeReader, PipeWriter, Stream

# Each level of nested commands takes up to four stack frames, and Python allows 1,000.
_MAX_DEPTH = 128
_TREE_BYTES_PER_CHARACTER = 16


class Interpreter(Shell):
    """A shell that can run commands.

    Attributes:
        checks_errors: Whether `set -e` applies here. It does not in conditions, nor in some shells' substitutions.
            None if that depends on a dialect that is unknown.
    """

    def __init__(self, process: Process, dialects: Dialects, variables: Variables) -> None:
        super().__init__(process, dialects, variables)
        self.checks_errors: bool | None = True
        self._depth = 0

    async def run_to_exit(self, body: Awaitable[int]) -> int:
        """Run the whole work of a process and then its EXIT trap, and return its exit code."""
        status = await self._catch_exit(body)
        if action := self.traps.pop(EXIT_TRAP, ""):
            self.status = self.status_before_trap = status
            self.checks_errors = True
            self.loop_depth = 0
            self.can_return = False
            status = await self._catch_exit(self._run_exit_trap(action, status))
        return status

    async def run_text(self, text: str, tail: Tail = "no") -> int:
        check_script_size(text)
        self.process.allocate(len(text) * _TREE_BYTES_PER_CHARACTER)
        parser = Parser(text, self.dialects, self.meter)
        end = len(text.rstrip(" \t\n"))
        status = 0
        try:
            await self.meter.step(estimate_parsing_steps(text))
            while (command := parser.parse_line()) is not None:
                status = await self.execute(command, tail if parser.position >= end else "no")
        except ScriptSyntaxError as error:
            if self._depth:
                self.dialects.require("a syntax error in eval, a trap or a sourced file", "ash", "dash")
            raise Exit(2, f"syntax error: {error}", is_error=True) from None
        finally:
            self.process.allocate(-len(text) * _TREE_BYTES_PER_CHARACTER)
        return status

    async def execute(self, command: Command, tail: Tail = "no") -> int:
        await self.meter.step()
        if self._depth >= _MAX_DEPTH:
            raise exceeded(f"{_MAX_DEPTH} levels of nested commands")
        self._depth += 1
        self.substitution_status = None
        try:
            self.status = status = await _HANDLERS[type(command)](self, command, tail)
        finally:
            self._depth -= 1
        if self.process.pending:
            await self.run_traps()
        if isinstance(command, _CHECKED_COMMANDS):
            if not isinstance(command, syntax.Pipeline):
                self.statuses = (status,)
            if status and "e" in self.options:
                self._exit_on_error(status, tail)
        return status

    async def capture(self, command: Command) -> str:
        if isinstance(command, syntax.Simple) and not command.words and command.redirects:
            if command.assignments or [(each.descriptor, each.operator) for each in command.redirects] != [(0, "<")]:
                raise unsupported("a substitution that has only redirections")
            self.dialects.require("$(<file)", "bash")
            command = replace(command, words=((syntax.Text("/bin/cat", is_quoted=False),),))
        process = self.process
        reader = PipeReader(self.meter)
        child = self._start_substitution(command, reader)
        reader.references += 1
        chunks = []
        size = 0
        try:
            while chunk := await process.read(reader):
                chunks.append(chunk)
                size += len(chunk)
                process.allocate(len(chunk))
                check_size(size)
        finally:
            reader.release()
            process.allocate(-size)
        self.substitution_status = await self._wait_in_foreground(child)
        return "".join(chunks).replace("\0", "").rstrip("\n")

    async def run_traps(self) -> None:
        pending = self.process.pending
        while pending:
            if self.is_in_signal_trap:
                raise unsupported("a signal that arrives during a signal's trap")
            number = min(pending)
            pending.remove(number)
            if action := self.traps.get(number):
                saved = (self.status, self.status_before_trap, self.checks_errors, self.loop_depth, self.statuses)
                self.status_before_trap = self.status
                # If the trap interrupts a condition, where `set -e` is suspended, shells differ in whether it is also
                # suspended in the trap. None stands for that uncertainty.
                self.checks_errors = self.checks_errors or None
                self.loop_depth = 0
                self.is_in_signal_trap = True
                try:
                    await self.run_text(action)
                finally:
                    self.is_in_signal_trap = False
                    self.status, self.status_before_trap, self.checks_errors, self.loop_depth, self.statuses = saved
            elif not self.is_interactive:
                self.dialects.require("a fatal signal", "bash")
                if number == SIGINT:
                    raise unsupported("SIGINT for a shell without a trap")
                raise Exit(KILLED + number)
            elif number != SIGTERM:
                raise Exit(KILLED + number, is_error=number == SIGINT)

    # Processes

    def _fork(self, command: Command, streams: Mapping[int, Stream], *, unset_status: int | None = None) -> Interpreter:
        """Start a subshell that runs a command."""
        process = self.process.spawn(lambda _: child.run_to_exit(child.execute(command, "yes")), streams)
        child = Interpreter(process, self.dialects, self.variables.copy(process))
        self.meter.charge(len(self.functions) // 64)
        child.main_process = self.main_process
        child.name = self.name
        child.arguments = self.arguments
        child.options = self.options
        child.functions = self.functions.copy()
        child.traps = {number: "" for number, action in self.traps.items() if not action}
        child.ignored_at_start = self.ignored_at_start
        child.last_job = self.last_job
        child.status = self.status
        child.substitution_status = self.substitution_status
        child._keep_substitution_status()
        child.statuses = self.statuses
        child.function_depth = self.function_depth
        child.can_return = self.can_return
        child.unset_status = unset_status
        child.timer_start = self.timer_start
        child.checks_errors = self.checks_errors
        return child

    def _start_reader(self, command: Command) -> Stream:
        reader = PipeReader(self.meter)
        self._fork(command, {1: PipeWriter(reader)})
        return reader

    def _start_substitution(self, command: Command, reader: PipeReader) -> Process:
        child = self._fork(command, {1: PipeWriter(reader)}, unset_status=1)
        # In a command substitution, ash and Bash turn `set -e` off. dash keeps it on, even if the substitution is part
        # of a condition.
        if self.dialects.possible == ("dash",):
            child.checks_errors = True
        elif "dash" in self.dialects.possible:
            child.checks_errors = None
        else:
            child.options -= {"e"}
            child.checks_errors = self.checks_errors or None
        return child.process

    def _start_pipeline(self, commands: Sequence[Command], source: Stream | None = None) -> list[Interpreter]:
        children = []
        for position, command in enumerate(commands, 1):
            streams = {} if source is None else {0: source}
            if position < len(commands):
                source = PipeReader(self.meter)
                streams[1] = PipeWriter(source)
            children.append(self._fork(command, streams))
        return children

    async def _wait_in_foreground(self, child: Process) -> int:
        """Wait for a child, and return its status.

        A signal's trap runs only after the child has ended. But Bash also catches signals that have no trap, so that
        it can run the EXIT trap, and such a signal ends the shell at once.
        """
        while child.status is None:
            if not self.is_interactive and any(number not in self.traps for number in self.process.pending):
                await self.run_traps()
            await self.process.suspend()
        return child.status

    async def run_program(self, arguments: Sequence[str], tail: Tail = "no") -> int:
        process = self.process
        process.environment = self.variables.build_environment()
        search_path = self.variables.get_text("PATH")
        if tail == "yes":
            self.traps = {}
            process.caught = frozenset()
            return await loader.execute(process, arguments, search_path)
        child = process.spawn(lambda child: loader.execute(child, arguments, search_path))
        process.replacement = child if tail == "maybe" else None
        return await self._wait_in_foreground(child)

    async def _catch_exit(self, body: Awaitable[int]) -> int:
        try:
            return await body
        except Exit as exit_request:
            if exit_request.message:
                await self.process.report(exit_request.message)
            return exit_request.status
        except Return as returned:
            return returned.status

    async def _run_exit_trap(self, action: str, status: int) -> int:
        self._depth += 1
        await self.run_text(action)
        return status

    def _is_ending(self, tail: Tail) -> bool:
        """Return whether the process runs nothing after the current command.

        It must then close the descriptors that redirections have saved, or it would keep a pipe open for its reader.
        """
        return tail == "yes" and not any(self.traps.values())

    def _exit_on_error(self, status: int, tail: Tail) -> None:
        if self.checks_errors is None and tail != "yes":
            raise NotSimulated("shells differ in whether set -e applies to a command that failed")
        if self.checks_errors:
            raise Exit(status)

    async def _run_condition(self, command: Command) -> int:
        saved = self.checks_errors
        self.checks_errors = False
        try:
            return await self.execute(command)
        finally:
            self.checks_errors = saved

    # Simple commands

    async def _run_simple(self, command: syntax.Simple, tail: Tail) -> int:
        words = command.words
        arguments = await expand_words(self, [word for word in words if not isinstance(word, Assignment)])
        if not command.redirects:
            return await self._run_assigned(command, arguments, tail, None)
        with Redirections(self, self._start_reader) as redirections:
            name = arguments[0] if arguments else None
            called = next((argument for argument in arguments if argument != "command"), None)
            is_program = called is not None and not called.startswith("-") and self._is_program(called)
            if status := await redirections.apply(command.redirects, "program" if is_program else "internal"):
                if name in SPECIAL_BUILTINS and self.dialects.choose(
                    "a failed redirection", ash=True, dash=True, bash=False
                ):
                    raise Exit(status, is_error=True)
                if command.assignments and not arguments:
                    raise unsupported("an assignment with a failed redirection")
                return status
            return await self._run_assigned(command, arguments, tail, redirections)

    def _is_program(self, name: str) -> bool:
        return name not in BUILTINS and name not in DECLARATIONS and name not in self.functions

    async def _run_assigned(
        self, command: syntax.Simple, arguments: list[str], tail: Tail, redirections: Redirections | None
    ) -> int:
        """Make a command's assignments, and run it."""
        if not arguments:
            await self._trace([await assign(self, assignment) for assignment in command.assignments], (), redirections)
            return self.substitution_status or 0
        name = arguments[0]
        if name in DECLARATIONS and name not in self.functions and not command.assignments:
            if name in ("declare", "typeset") and not self.dialects.choose(name, ash=False, dash=False, bash=True):
                return await self.run_program([name])
            assignments = [word for word in command.words if isinstance(word, Assignment)]
            await self._trace([*arguments, *await declare(self, name, arguments[1:], assignments)], (), redirections)
            return 0
        if any(isinstance(word, Assignment) for word in command.words):
            raise unsupported(f"this use of {name}")
        if not command.assignments:
            if "x" in self.options:
                await self._trace([], arguments, redirections)
            return await self._call(arguments, tail, redirections)
        if name in SPECIAL_BUILTINS and (name != "exec" or len(arguments) == 1):
            raise unsupported(f"an assignment before {name}")
        self.variables.push_scope()
        try:
            assigned = []
            for assignment in command.assignments:
                self.variables.make_local(assignment.name)
                assigned.append(await assign(self, assignment))
                self.variables.export(assignment.name)
            await self._trace(assigned, arguments, redirections)
            return await self._call(arguments, tail, redirections)
        finally:
            self.variables.pop_scope()

    async def _trace(self, assigned: list[str], arguments: Sequence[str], redirections: Redirections | None) -> None:
        """Show a command for `set -x`, on the standard error that the shell had before the command's redirections."""
        if "x" not in self.options:
            return
        stream = self.process.streams.get(2) if redirections is None else redirections.find_original(2)
        words = arguments if self.dialects.possible == ("dash",) else map(shlex.quote, arguments)
        if stream is not None:
            with suppress(OSError):
                await self.process.write(f"+ {' '.join([*assigned, *words])}\n", stream)

    async def _call(self, arguments: list[str], tail: Tail, redirections: Redirections | None) -> int:
        name = arguments[0]
        if redirections is not None and (name == "exec" or (self._is_program(name) and self._is_ending(tail))):
            redirections.keep()
        if name in self.functions:
            return await self._call_function(self.functions[name], arguments[1:])
        if name in BUILTINS:
            try:
                return await BUILTINS[name](self, arguments[1:])
            except OSError as error:
                await self.process.report(f"{name}: {error.strerror}")
                return 1
        return await self.run_program(arguments, "no" if any(self.traps.values()) else tail)

    async def _call_function(self, body: Command, arguments: list[str]) -> int:
        saved = (self.arguments, self.loop_depth, self.can_return)
        self.process.allocate(measure_words(arguments))
        self.arguments = arguments
        self.loop_depth = 0
        self.can_return = True
        self.function_depth += 1
        self.variables.push_scope()
        try:
            return await self.execute(body)
        except Return as returned:
            return returned.status
        finally:
            self.variables.pop_scope()
            self.function_depth -= 1
            self.process.allocate(-measure_words(self.arguments))
            self.arguments, self.loop_depth, self.can_return = saved

    # Lists and pipelines

    async def _run_block(self, block: syntax.Block, tail: Tail) -> int:
        status = 0
        for position, command in enumerate(block.commands, 1):
            status = await self.execute(command, tail if position == len(block.commands) else "no")
        return status

    async def _run_and_or(self, chain: syntax.AndOr, tail: Tail) -> int:
        status = 0
        for position, (operator, command) in enumerate(chain.commands, 1):
            if not operator or (operator == "&&") == (status == 0):
                is_last = position == len(chain.commands)
                status = await (self.execute(command, tail) if is_last else self._run_condition(command))
        return status

    async def _run_negation(self, negation: syntax.Negation, tail: Tail) -> int:
        return int(not await self._run_condition(negation.command))

    async def _run_pipeline(self, pipeline: syntax.Pipeline, tail: Tail) -> int:
        processes = [child.process for child in self._start_pipeline(pipeline.commands)]
        self.statuses = [await self._wait_in_foreground(process) for process in processes]
        return self.combine_statuses(self.statuses)

    async def _run_background(self, background: syntax.Background, tail: Tail) -> int:
        command = background.command
        commands = command.commands if isinstance(command, syntax.Pipeline) else (command,)
        job = []
        for child in self._start_pipeline(commands, Device()):
            child.process.is_background = True
            if not self.is_interactive:
                child.ignored_at_start |= {SIGINT, SIGQUIT}
                child.update_signals()
            job.append(child.process)
        if len(self.jobs) >= MAX_PROCESSES:
            self.meter.charge(len(self.jobs) // 16)
            self.jobs = {last: job for last, job in self.jobs.items() if last.status is None or last.pid}
            if len(self.jobs) >= 4 * MAX_PROCESSES:
                del self.jobs[next(last for last in self.jobs if last.status is not None)]
        self.last_job = job[-1]
        self.jobs[job[-1]] = job
        return 0

    async def _run_subshell(self, subshell: syntax.Subshell, tail: Tail) -> int:
        if self._is_ending(tail) and self.process.is_background:
            # Run `(...) &` in the background process itself, as real shells do. With a second process, `kill $!` would
            # not stop the commands.
            return await self.execute(subshell.body, tail)
        return await self._wait_in_foreground(self._fork(subshell.body, {}, unset_status=1).process)

    async def _run_redirected(self, redirected: syntax.Redirected, tail: Tail) -> int:
        body = _strip_braces(redirected.command)
        if isinstance(body, syntax.Redirected) and isinstance(_strip_braces(body.command), syntax.Subshell):
            # In `{ (command) >a; } 2>b`, ash and dash drop the inner redirection. An image's version may not have that
            # bug.
            self.dialects.require("a redirected group that has only a redirected subshell", "bash")
        with Redirections(self, self._start_reader) as redirections:
            is_subshell = isinstance(redirected.command, syntax.Subshell)
            status = await redirections.apply(redirected.redirects, "subshell" if is_subshell else "internal")
            if status == 0:
                if self._is_ending(tail) and self.process.is_background:
                    redirections.keep()
                return await self.execute(redirected.command, tail)
        if "e" in self.options or isinstance(body, syntax.Subshell):
            self.dialects.require("a failed redirection of a compound command", "dash", "bash")
        if "e" in self.options:
            self._exit_on_error(status, tail)
        return status

    # Compound commands

    async def _run_if(self, command: syntax.If, tail: Tail) -> int:
        for condition, body in command.branches:
            if await self._run_condition(condition) == 0:
                return await self.execute(body, tail)
        return 0 if command.otherwise is None else await self.execute(command.otherwise, tail)

    async def _run_loop(self, advance: Callable[[], Awaitable[bool]], body: Command) -> int:
        """Run `body` for as long as `advance` returns True."""
        status = 0
        self.loop_depth += 1
        try:
            while True:
                try:
                    if not await advance():
                        return status
                    status = await self.execute(body)
                except LoopJump as jump:
                    self.status = status = 0
                    jump.levels -= 1
                    if jump.levels:
                        raise
                    if jump.is_break:
                        return 0
        finally:
            self.loop_depth -= 1

    async def _run_while(self, loop: syntax.While, tail: Tail) -> int:
        poller = Poller(self)

        async def advance() -> bool:
            if poller.has_polled:
                await poller.end_round()
                await self.run_traps()
            continues = bool(await self._run_condition(loop.condition)) == loop.is_until
            if continues:
                poller.check_condition()
            return continues

        return await self._run_loop(advance, loop.body)

    async def _run_for(self, loop: syntax.For, tail: Tail) -> int:
        values = (await expand_words(self, loop.words))[::-1]
        self._keep_substitution_status()
        size = measure_words(values)
        self.process.allocate(size)

        async def advance() -> bool:
            if not values:
                return False
            self.set_variable(loop.name, values.pop())
            return True

        try:
            return await self._run_loop(advance, loop.body)
        finally:
            self.process.allocate(-size)

    async def _run_arithmetic_for(self, loop: syntax.ArithmeticFor, tail: Tail) -> int:
        update = loop.start

        async def advance() -> bool:
            nonlocal update
            await expand_number(self, update)
            update = loop.step
            condition = await expand_text(self, loop.condition)
            return not condition.strip() or bool(arithmetic.evaluate(self, condition))

        return await self._run_loop(advance, loop.body)

    async def _run_case(self, command: syntax.Case, tail: Tail) -> int:
        subject = await expand_text(self, command.subject)
        for patterns, body in command.branches:
            for word in patterns:
                await self.meter.step()
                if (await expand_pattern(self, word)).matches(subject):
                    self._keep_substitution_status()
                    return await self.execute(body, tail)
        return 0

    def _keep_substitution_status(self) -> None:
        """Let `$?` reflect a substitution in the words of the enclosing command, as in Bash."""
        if self.substitution_status is not None and self.dialects.is_bash:
            self.status = self.substitution_status

    async def _define_function(self, function: syntax.Function, tail: Tail) -> int:
        if function.name in SPECIAL_BUILTINS:
            raise unsupported(f"a function named {function.name}")
        if self.functions.get(function.name) is not function.body:
            self.process.allocate(function.size * _TREE_BYTES_PER_CHARACTER)
        self.functions[function.name] = function.body
        return 0

    async def _run_arithmetic(self, command: syntax.ArithmeticCommand, tail: Tail) -> int:
        return int(not await expand_number(self, command.expression))

    async def _run_conditional(self, command: syntax.Conditional, tail: Tail) -> int:
        return await run_conditional(self, command.expression)


def _strip_braces(command: Command) -> Command:
    """Return the only command of a group, or any other command as it is. ash and dash do not tell the two apart."""
    while isinstance(command, syntax.Block) and len(command.commands) == 1:
        command = command.commands[0]
    return command


_CHECKED_COMMANDS = (syntax.Simple, syntax.Pipeline, syntax.Subshell, syntax.ArithmeticCommand, syntax.Conditional)
"""The commands whose failure `set -e` reacts to. Others fail only through one of these."""

_HANDLERS: dict[type[Command], Callable[[Interpreter, Any, Tail], Awaitable[int]]] = {
    syntax.Simple: Interpreter._run_simple,
    syntax.Pipeline: Interpreter._run_pipeline,
    syntax.Negation: Interpreter._run_negation,
    syntax.AndOr: Interpreter._run_and_or,
    syntax.Background: Interpreter._run_background,
    syntax.Block: Interpreter._run_block,
    syntax.Subshell: Interpreter._run_subshell,
    syntax.Redirected: Interpreter._run_redirected,
    syntax.If: Interpreter._run_if,
    syntax.While: Interpreter._run_while,
    syntax.For: Interpreter._run_for,
    syntax.ArithmeticFor: Interpreter._run_arithmetic_for,
    syntax.Case: Interpreter._run_case,
    syntax.Function: Interpreter._define_function,
    syntax.ArithmeticCommand: Interpreter._run_arithmetic,
    syntax.Conditional: Interpreter._run_conditional,
}
