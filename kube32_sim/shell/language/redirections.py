"""Apply and undo redirections."""

from collections.abc import Callable, Sequence
from contextlib import nullcontext
from typing import Literal

from kube32_sim.shell.errors import quote, unsupported
from kube32_sim.shell.language.expansion import expand_text, expand_words
from kube32_sim.shell.language.state import Exit, Shell
from kube32_sim.shell.language.syntax import Command, Redirect, Text, Word
from kube32_sim.shell.system.files import OpenMode
from kube32_sim.shell.system.streams import PipeReader, Stream
from kube32_sim.shell.text import is_digits

_MODES: dict[str, OpenMode] = {"<": "read", ">": "write", ">|": "write", ">>": "append"}

CommandKind = Literal["program", "subshell", "internal"]
"""What is redirected. An `internal` command, such as a function or a loop, runs in the shell's own process."""


class Redirections:
    """The redirections of one command. Leaving the context undoes them, unless `keep` was called."""

    def __init__(self, shell: Shell, start_reader: Callable[[Command], Stream]) -> None:
        self._shell = shell
        self._start_reader = start_reader
        self._saved: dict[int, Stream | None] = {}

    def __enter__(self) -> Redirections:
        return self

    def __exit__(self, *exception: object) -> None:
        for descriptor, stream in self._saved.items():
            self._shell.process.set_stream(descriptor, stream)
        self.keep()

    def find_original(self, descriptor: int) -> Stream | None:
        """Return what a descriptor referred to before the redirections, or None if it was closed."""
        return self._saved.get(descriptor, self._shell.process.streams.get(descriptor))

    def keep(self) -> None:
        for stream in self._saved.values():
            if stream is not None:
                stream.release()
        self._saved = {}

    async def apply(self, redirects: Sequence[Redirect], kind: CommandKind) -> int:
        """Apply redirections in order, and return 0. If one fails, report it and return the command's exit code.

        Bash expands the redirections of a program or a subshell in the child process, and other shells do so for a
        subshell's here-documents. There, an error such as `${name:?}` ends only the child, and an assignment such as
        `${name:=value}` does not reach the shell. A variable that is assigned in that way becomes unknown.
        """
        shell = self._shell
        may_be_in_child = kind == "subshell" or (kind == "program" and "bash" in shell.dialects.possible)
        with shell.variables.make_writes_unknown() if may_be_in_child else nullcontext():
            for redirect in redirects:
                await shell.meter.step()
                try:
                    is_applied = await self._apply_one(redirect)
                except Exit as error:
                    # ash and dash treat an error in a here-document like a file that cannot be opened.
                    is_document = redirect.operator == "<<"
                    if not error.is_error or not shell.dialects.choose(
                        "an error in a redirection", ash=is_document, dash=is_document, bash=kind != "internal"
                    ):
                        raise
                    await shell.process.report(error.message)
                    return shell.dialects.choose_failure(ash=1, dash=2, bash=error.status)
                if not is_applied:
                    return shell.dialects.choose_failure(ash=1, dash=2, bash=1)
        return 0

    async def _apply_one(self, redirect: Redirect) -> bool:
        shell = self._shell
        if redirect.source is not None:
            self._replace(redirect.descriptor, self._start_reader(redirect.source))
        elif redirect.operator in ("<<", "<<<"):
            reader = PipeReader(shell.meter)
            if text := await expand_text(shell, redirect.target) + "\n" * (redirect.operator == "<<<"):
                reader.append(text)
            reader.end()
            self._replace(redirect.descriptor, reader)
        else:
            return await self._redirect(redirect, await self._expand_target(redirect.target))
        return True

    async def _expand_target(self, word: Word) -> str:
        shell = self._shell
        if "bash" not in shell.dialects.possible:
            return await expand_text(shell, word)
        if not shell.dialects.is_bash and not all(isinstance(part, Text) for part in word):
            # The image's `sh` may be ash, dash or Bash. Bash normally splits the target and matches it against files,
            # but not when it runs as `sh`, so all three shells expand it as plain text.
            return await expand_text(shell, word)
        targets = await expand_words(shell, [word])
        if len(targets) != 1:
            raise unsupported("an ambiguous redirection")
        return targets[0]

    async def _redirect(self, redirect: Redirect, target: str) -> bool:
        process = self._shell.process
        if redirect.operator in _MODES:
            try:
                stream = await process.open(target, _MODES[redirect.operator])
            except OSError as error:
                verb = "open" if redirect.operator == "<" else "create"
                subject = target if self._shell.dialects.is_bash else f"can't {verb} {target}"
                await process.report(f"{subject}: {error.strerror}")
                return False
            self._replace(redirect.descriptor, stream)
            stream.release()
        elif target == "-":
            self._replace(redirect.descriptor, None)
        elif is_digits(target):
            self._replace(redirect.descriptor, process.get_stream(int(target)))
        else:
            raise unsupported(f"the redirection {quote(redirect.operator + target)}")
        return True

    def _replace(self, descriptor: int, stream: Stream | None) -> None:
        process = self._shell.process
        if descriptor not in self._saved:
            previous = self._saved[descriptor] = process.streams.get(descriptor)
            if previous is not None:
                previous.references += 1
        process.set_stream(descriptor, stream)
