"""Parse words: quotes, parameters and substitutions."""

import string
from abc import ABC, abstractmethod
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Self

from kube32_sim.shell.errors import NotSimulated, quote, unsupported
from kube32_sim.shell.escapes import decode_escapes
from kube32_sim.shell.language.dialects import Dialects
from kube32_sim.shell.language.syntax import (
    Arithmetic,
    Command,
    IncompleteScriptError,
    Parameter,
    Part,
    Substitution,
    Text,
    Word,
)
from kube32_sim.shell.system.limits import exceeded
from kube32_sim.shell.system.meter import Meter
from kube32_sim.shell.text import NAME_CHARACTERS, skip

METACHARACTERS = " \t\n;&|<>()"
CONTINUATION = "\\\n"
_SPECIAL_PARAMETERS = "@*#?$!-"
_MAX_DEPTH = 24
_CHARACTERS_PER_STEP = 256
_DEFAULT_OPERATORS = (":-", ":=", ":?", ":+", "-", "=", "?", "+")
_PATTERN_OPERATORS = ("##", "#", "%%", "%")
_CASE_OPERATORS = ("^^", "^", ",,", ",")
_REPLACE_OPERATORS = ("//", "/")


class WordParser(ABC):
    """A position in a script, from which words can be read."""

    def __init__(self, text: str, dialects: Dialects, meter: Meter, depth: int = 0) -> None:
        self.text = text
        self.position = 0
        self.dialects = dialects
        self._meter = meter
        self._depth = depth

    @abstractmethod
    def parse_substitution(self, closer: str) -> Command:
        """Parse commands up to and including `closer`, which is `)` or "" for the end of the text."""

    def peek(self) -> str:
        return self.text[self.position : self.position + 1]

    def is_at(self, prefix: str | tuple[str, ...]) -> bool:
        return self.text.startswith(prefix, self.position)

    def accept(self, *candidates: str) -> str:
        """Consume and return the first candidate that the text continues with, or return ""."""
        for candidate in candidates:
            if self.text.startswith(candidate, self.position):
                self.position += len(candidate)
                return candidate
        return ""

    def take(self, characters: str | frozenset[str]) -> str:
        start = self.position
        self.position = skip(self.text, start, characters)
        return self.text[start : self.position]

    @contextmanager
    def nested(self) -> Iterator[None]:
        self._meter.charge(1)
        self._depth += 1
        if self._depth > _MAX_DEPTH:
            raise exceeded(f"{_MAX_DEPTH} levels of nested syntax")
        yield
        self._depth -= 1

    def reject(self) -> NotSimulated:
        """Return the error for syntax that some shell may accept."""
        excerpt = self.text[max(0, self.position - 10) : self.position + 20]
        return unsupported(f"the syntax at {quote(excerpt, source=self.text)}")

    def create_parser(self, text: str) -> Self:
        return type(self)(text, self.dialects, self._meter, self._depth)

    def read_word(self, stops: str = METACHARACTERS) -> Word:
        """Read unquoted text up to one of `stops` or the end."""
        parts: list[Part] = []
        while (character := self.peek()) and character not in stops:
            self._meter.charge(1)
            if self.accept(CONTINUATION):
                continue
            if self.accept("\\"):
                if not self.peek():
                    raise self.reject()
                parts.append(Text(self.peek(), is_quoted=True))
                self.position += 1
            elif self.accept("'"):
                parts.append(Text(self._read_until("'"), is_quoted=True))
            elif self.accept('"'):
                parts.extend(self.read_quoted('"') or [Text("", is_quoted=True)])
                self._expect_closer('"')
            elif character in "$`":
                parts.append(self._read_expansion(is_quoted=False))
            else:
                self._append_run(parts, stops + "\\'\"$`", is_quoted=False)
        return tuple(parts)

    def read_quoted(self, stops: str) -> Word:
        """Read text as in double quotes, up to one of `stops` or the end. A here-document has no `stops`."""
        parts: list[Part] = []
        escapable = "$`\\" + stops
        while (character := self.peek()) and character not in stops:
            self._meter.charge(1)
            if self.accept(CONTINUATION):
                continue
            if self.accept("\\"):
                escaped = self.accept(*escapable)
                parts.append(Text(escaped or "\\", is_quoted=True))
            elif character in "$`":
                parts.append(self._read_expansion(is_quoted=True))
            else:
                self._append_run(parts, escapable, is_quoted=True)
        return tuple(parts)

    def read_arithmetic(self, closer: str) -> Word:
        """Read an expression and the `closer` that follows it outside parentheses."""
        parts: list[Part] = []
        depth = 0
        while depth or not self.accept(closer):
            parts.extend(self.read_quoted("()[]" + closer[0] + "\"'"))
            character = self.peek()
            if not depth and self.is_at(closer):
                continue
            if closer == "))" and self.dialects.is_bash and self.accept('"'):
                parts.extend(self.read_quoted('"'))
                self._expect_closer('"')
                continue
            depth += (character in "([") - (character in ")]")
            if not character or character in "\"'" or depth < 0:
                raise self.reject()
            self._meter.charge(1)
            parts.append(Text(character, is_quoted=True))
            self.position += 1
        return tuple(parts)

    def _append_run(self, parts: list[Part], stops: str, *, is_quoted: bool) -> None:
        text = self._take_until(stops)
        if parts and isinstance(last := parts[-1], Text) and last.is_quoted == is_quoted:
            parts[-1] = Text(last.text + text, is_quoted)
        else:
            parts.append(Text(text, is_quoted))

    def _take_until(self, stops: str) -> str:
        text = self.text
        start = end = self.position
        while end < len(text) and text[end] not in stops:
            end += 1
        self.position = end
        self._meter.charge((end - start) // _CHARACTERS_PER_STEP)
        return text[start:end]

    def _expect_closer(self, closer: str) -> None:
        if not self.accept(closer):
            raise IncompleteScriptError(f"missing {closer}")

    def _read_until(self, closer: str) -> str:
        end = self.text.find(closer, self.position)
        if end < 0:
            raise IncompleteScriptError("unterminated quoted string")
        text = self.text[self.position : end]
        self.position = end + 1
        return text

    def _read_expansion(self, *, is_quoted: bool) -> Part:
        with self.nested():
            if self.accept("`"):
                return Substitution(self._read_backquoted(is_quoted=is_quoted), is_quoted)
            self.position += 1
            if self.accept("(("):
                return Arithmetic(self.read_arithmetic("))"), is_quoted)
            if self.accept("("):
                return Substitution(self.parse_substitution(")"), is_quoted)
            if self.accept("{"):
                return self._read_braced(is_quoted=is_quoted)
        if not is_quoted and self.accept("'"):
            return Text(self._read_escaped_string(), is_quoted=True)
        name = self.accept(*_SPECIAL_PARAMETERS, *string.digits) or self.take(NAME_CHARACTERS)
        if not name and (self.is_at(("[", CONTINUATION)) or (self.is_at('"') and not is_quoted)):
            raise self.reject()
        if self.is_at(CONTINUATION) and self.text[self.position + 2 : self.position + 3] in NAME_CHARACTERS:
            raise self.reject()
        return Parameter(name, is_quoted, is_bare=not is_quoted) if name else Text("$", is_quoted)

    def _read_escaped_string(self) -> str:
        self.dialects.require("$'...'", "ash", "bash")
        start = self.position
        while not self.accept("'"):
            if not self.peek():
                raise IncompleteScriptError("unterminated quoted string")
            self.position += 2 if self.peek() == "\\" else 1
        extra = "x\"'e" if self.dialects.is_bash else "x\"'"
        text = decode_escapes(self.text[start : self.position - 1], self._meter, "plain", extra)
        if "\0" in text:
            raise self.reject()
        return text

    def _read_backquoted(self, *, is_quoted: bool) -> Command:
        characters = []
        while not self.accept("`"):
            self._meter.charge(1)
            if not self.peek():
                raise IncompleteScriptError("missing `")
            if self.accept("\\"):
                if self.is_at("\n"):
                    raise self.reject()
                characters.append(self.accept(*'$`\\"' if is_quoted else "$`\\") or "\\")
            else:
                characters.append(self._take_until("`\\"))
        return self.create_parser("".join(characters)).parse_substitution("")

    def _read_braced(self, *, is_quoted: bool) -> Parameter:
        prefix = "" if self.is_at(("#}", "!}")) else self.accept("#", "!")
        name = self.take(string.digits) or self.take(NAME_CHARACTERS) or self.accept(*_SPECIAL_PARAMETERS)
        if not name:
            raise self.reject()
        index = None
        if self.accept("["):
            self.dialects.require("an array", "bash")
            index = self.read_arithmetic("]")
        operator = ""
        operands: tuple[Word, ...] = ()
        if prefix == "!":
            self.dialects.require("${!name}", "bash")
            operator = "indirect" if index is None else "keys"
        elif prefix:
            operator = "length"
        elif not self.is_at("}"):
            operator, operands = self._read_operation(is_quoted=is_quoted)
        if not self.accept("}"):
            raise self.reject()
        return Parameter(name, is_quoted, index, operator, operands)

    def _read_operation(self, *, is_quoted: bool) -> tuple[str, tuple[Word, ...]]:
        if operator := self.accept(*_DEFAULT_OPERATORS):
            return operator, (self._read_quoted_operand() if is_quoted else self.read_word("}"),)
        if operator := self.accept(*_PATTERN_OPERATORS):
            return operator, (self.read_word("}"),)
        if operator := self.accept(*_CASE_OPERATORS):
            self.dialects.require("${name^}", "bash")
            return operator, ()
        if operator := self.accept(*_REPLACE_OPERATORS):
            self.dialects.require("${name/pattern/text}", "ash", "bash")
            if self.is_at(("#", "%", "/")):
                raise self.reject()
            pattern = self.read_word("/}")
            return operator, (pattern, self.read_word("}") if self.accept("/") else ())
        if self.accept(":"):
            self.dialects.require("${name:offset}", "ash", "bash")
            offset = self.read_quoted(":}")
            if not offset:
                raise self.reject()
            return ":", (offset, self.read_quoted("}")) if self.accept(":") else (offset,)
        raise self.reject()

    def _read_quoted_operand(self) -> Word:
        """Read the word of `"${name:-word}"`, in which double quotes nest and single quotes are ordinary."""
        parts = list(self.read_quoted('}"'))
        while self.accept('"'):
            parts.extend(self.read_quoted('"'))
            self._expect_closer('"')
            parts.extend(self.read_quoted('}"'))
        # While Bash looks for the closing brace, it treats single quotes as pairs and other shells do not. With an odd
        # number of them, shells therefore disagree on where the word ends.
        if sum(part.text.count("'") for part in parts if isinstance(part, Text)) % 2:
            raise self.reject()
        return tuple(parts)
