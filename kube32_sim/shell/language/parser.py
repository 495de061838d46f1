"""Parse commands, one line at a time, as shells do."""

import string
from dataclasses import replace
from typing import NamedTuple

from kube32_sim.shell.errors import quote, unsupported
from kube32_sim.shell.language import syntax
from kube32_sim.shell.language.dialects import Dialects
from kube32_sim.shell.language.syntax import (
    Assignment,
    Command,
    IncompleteScriptError,
    Logic,
    Redirect,
    ScriptSyntaxError,
    Test,
    Text,
    Word,
    get_literal,
)
from kube32_sim.shell.language.words import CONTINUATION, METACHARACTERS, WordParser
from kube32_sim.shell.system.meter import Meter
from kube32_sim.shell.text import NAME_CHARACTERS, from_unicode, is_name, skip

DECLARATIONS = frozenset({"export", "readonly", "local", "declare", "typeset"})
_CLOSING_KEYWORDS = frozenset({"then", "elif", "else", "fi", "do", "done", "esac", "}"})
_UNSUPPORTED_KEYWORDS = frozenset({"select", "coproc", "time", "in", "]]", "!"})
_KEYWORD_CHARACTERS = string.ascii_lowercase + "{}[]!"
_REDIRECT_OPERATORS = ("<<<", "<<-", "<<", "<&", "<>", "<", ">>", ">&", ">|", ">")
_ALL_ARGUMENTS: Word = (syntax.Parameter("@", is_quoted=True),)


def estimate_parsing_steps(text: str) -> int:
    """Return the steps for scanning a script's characters and lines. The parser itself charges for each word."""
    return len(text) // 64 + text.count("\n") // 8


class _Document(NamedTuple):
    """A here-document whose text starts on the next line."""

    redirect: Redirect
    delimiter: str
    is_quoted: bool
    strips_tabs: bool


class Parser(WordParser):
    """Parses the commands of a script.

    It raises ScriptSyntaxError for text that every possible shell rejects, and NotSimulated for other unknown syntax.

    Attributes:
        is_partial: More text may follow, so a here-document does not end with the text.
    """

    def __init__(self, text: str, dialects: Dialects, meter: Meter, depth: int = 0) -> None:
        super().__init__(text, dialects, meter, depth)
        self.is_partial = False
        self._documents: list[_Document] = []
        self._document_count = 0

    def parse_line(self) -> Command | None:
        """Parse the commands up to the next newline that ends one. Return None at the end of the text."""
        self._skip_newlines()
        if not self.peek():
            return None
        commands = []
        while self.peek() not in ("", "\n"):
            command, is_terminated = self._parse_item()
            commands.append(command)
            if not is_terminated and self.peek() not in ("", "\n"):
                raise self._unexpected()
        self.accept("\n")
        self._read_documents()
        return _join(commands)

    def parse_substitution(self, closer: str) -> Command:
        outer_documents, self._documents = self._documents, []
        outer_count = self._document_count
        try:
            body = self._parse_block(may_be_empty=True)
            if not self.accept(")") if closer else self.peek():
                raise self._unexpected()
        except ScriptSyntaxError as error:
            if self.is_partial and isinstance(error, IncompleteScriptError):
                raise
            # For a syntax error in a substitution, shells differ in when they notice it and in the exit code, so it is
            # not simulated.
            raise self.reject() from None
        # Bash 5.2 runs a substitution incorrectly if it has both a list of commands and a here-document, so do not
        # simulate that.
        is_list = not isinstance(body, syntax.Simple | syntax.Pipeline) and "bash" in self.dialects.possible
        if self._documents or (is_list and self._document_count > outer_count):
            raise self.reject()
        self._documents = outer_documents
        return body

    # Tokens

    def _skip_blanks(self) -> None:
        self.take(" \t")
        while self.accept(CONTINUATION):
            if self.is_partial and not self.peek():
                raise IncompleteScriptError("unexpected end of file")
            self.take(" \t")
        if self.is_at("#"):
            end = self.text.find("\n", self.position)
            self.position = len(self.text) if end < 0 else end

    def _skip_newlines(self) -> None:
        self._skip_blanks()
        while self.accept("\n"):
            self._read_documents()
            self.take("\n")
            self._skip_blanks()

    def _peek_keyword(self) -> str:
        """Return the next word if it could be a reserved word."""
        end = after = skip(self.text, self.position, _KEYWORD_CHARACTERS, len("function"))
        while self.text.startswith(CONTINUATION, after):
            after += len(CONTINUATION)
        return self.text[self.position : end] if self.text[after : after + 1] in METACHARACTERS else ""

    def _accept_keyword(self, keyword: str) -> bool:
        self._skip_blanks()
        return self._peek_keyword() == keyword and bool(self.accept(keyword))

    def _expect_keyword(self, keyword: str) -> None:
        if not self._accept_keyword(keyword):
            raise self._unexpected()

    def _expect_word(self) -> Word:
        self._skip_blanks()
        word = self.read_word()
        if not word:
            raise self._unexpected()
        self._skip_blanks()
        return word

    def _unexpected(self) -> Exception:
        if not self.peek():
            return IncompleteScriptError("unexpected end of file")
        follows_operator = self.text[self.position - 1 : self.position] in ("<", ">", "|", ";", "=")
        if follows_operator and self.is_at(("(", "&")) and self.dialects.possible != ("dash",):
            # This may be process substitution, `|&` or `;&`, which some shells accept, so it is not certain to be a
            # syntax error.
            return self.reject()
        # `quote` returns Unicode, but the shell writes this message to standard error, which takes bytes.
        return ScriptSyntaxError(from_unicode(f"unexpected {quote(self._peek_keyword() or self.peek())}"))

    # Lists

    def _parse_item(self) -> tuple[Command, bool]:
        """Parse a command of a list. Also return whether `;` or `&` followed it."""
        commands = [("", self._parse_pipeline())]
        while operator := self.accept("&&", "||"):
            self._skip_newlines()
            commands.append((operator, self._parse_pipeline()))
        command = commands[0][1] if len(commands) == 1 else syntax.AndOr(tuple(commands))
        terminator = "" if self.is_at(";;") else self.accept(";", "&")
        self._skip_blanks()
        return syntax.Background(command) if terminator == "&" else command, bool(terminator)

    def _parse_block(self, *, may_be_empty: bool = False) -> Command:
        commands = []
        self._skip_newlines()
        while self.peek() and not self.is_at((")", ";;")) and self._peek_keyword() not in _CLOSING_KEYWORDS:
            command, is_terminated = self._parse_item()
            commands.append(command)
            if not is_terminated and not self.is_at("\n"):
                break
            self._skip_newlines()
        if not commands and not may_be_empty:
            raise self._unexpected()
        return _join(commands)

    def _parse_pipeline(self) -> Command:
        is_negated = self._accept_keyword("!")
        self._skip_blanks()
        if is_negated and self.peek() in "\n;":
            raise self.reject()
        commands = [self._parse_command()]
        while not self.is_at("||") and self.accept("|"):
            self._skip_newlines()
            commands.append(self._parse_command())
        command = commands[0] if len(commands) == 1 else syntax.Pipeline(tuple(commands))
        return syntax.Negation(command) if is_negated else command

    # Commands

    def _parse_command(self) -> Command:
        with self.nested():
            command = self._parse_compound()
            if command is None:
                return self._parse_simple()
            redirects: list[Redirect] = []
            self._skip_blanks()
            while self._parse_redirect(redirects):
                pass
            if redirects and self._peek_keyword() in _CLOSING_KEYWORDS:
                raise self.reject()
            return syntax.Redirected(command, tuple(redirects)) if redirects else command

    def _parse_compound(self) -> Command | None:
        if self.is_at("((") and self.dialects.choose("((", ash=False, dash=False, bash=True):
            self.accept("((")
            return syntax.ArithmeticCommand(self.read_arithmetic("))"))
        if self.accept("("):
            body = self._parse_block()
            if not self.accept(")"):
                raise self._unexpected()
            return syntax.Subshell(body)
        keyword = self._peek_keyword()
        if keyword in _CLOSING_KEYWORDS:
            raise self._unexpected()
        if keyword in _UNSUPPORTED_KEYWORDS:
            raise unsupported(f"the keyword {quote(keyword)}")
        if keyword == "[[" and not self.dialects.allow_extension("[["):
            return None
        parse = {
            "{": self._parse_group,
            "if": self._parse_if,
            "while": lambda: syntax.While(self._parse_block(), self._parse_loop_body(), is_until=False),
            "until": lambda: syntax.While(self._parse_block(), self._parse_loop_body(), is_until=True),
            "for": self._parse_for,
            "case": self._parse_case,
            "function": self._parse_function_keyword,
            "[[": self._parse_conditional,
        }.get(keyword)
        if parse is None:
            return None
        self.accept(keyword)
        return parse()

    def _parse_group(self) -> Command:
        body = self._parse_block()
        self._expect_keyword("}")
        return syntax.Block((body,))

    def _parse_if(self) -> Command:
        branches: list[tuple[Command, Command]] = []
        while not branches or self._accept_keyword("elif"):
            condition = self._parse_block()
            self._expect_keyword("then")
            branches.append((condition, self._parse_block()))
        otherwise = self._parse_block() if self._accept_keyword("else") else None
        self._expect_keyword("fi")
        return syntax.If(tuple(branches), otherwise)

    def _parse_loop_body(self) -> Command:
        self._skip_newlines()
        if self.is_at("{"):
            raise self.reject()
        self._expect_keyword("do")
        body = self._parse_block()
        self._expect_keyword("done")
        return body

    def _parse_for(self) -> Command:
        self._skip_blanks()
        if self.is_at("((") and self.dialects.choose("for ((", ash=False, dash=False, bash=True):
            self.accept("((")
            start = self.read_arithmetic(";")
            condition = self.read_arithmetic(";")
            step = self.read_arithmetic("))")
            self._skip_blanks()
            self.accept(";")
            return syntax.ArithmeticFor(start, condition, step, self._parse_loop_body())
        name = get_literal(self._expect_word())
        if name is None or not is_name(name):
            raise self.reject()
        words = [_ALL_ARGUMENTS]
        self._skip_newlines()
        if self._accept_keyword("in"):
            words = self._read_words()
            if not self.is_at((";", "\n")):
                raise self._unexpected()
        self.accept(";")
        return syntax.For(name, tuple(words), self._parse_loop_body())

    def _read_words(self) -> list[Word]:
        words = []
        self._skip_blanks()
        while self.peek() not in METACHARACTERS:
            words.append(self._expect_word())
        return words

    def _parse_case(self) -> Command:
        subject = self._expect_word()
        self._skip_newlines()
        self._expect_keyword("in")
        self._skip_newlines()
        branches = []
        while not self._accept_keyword("esac"):
            self.accept("(")
            patterns = [self._expect_word()]
            while self.accept("|"):
                patterns.append(self._expect_word())
            if not self.accept(")"):
                raise self._unexpected()
            branches.append((tuple(patterns), self._parse_block(may_be_empty=True)))
            if not self.accept(";;") and self._peek_keyword() != "esac":
                raise self._unexpected()
            self._skip_newlines()
        return syntax.Case(subject, tuple(branches))

    def _parse_function_keyword(self) -> Command:
        if not self.dialects.allow_extension("function"):
            raise unsupported('the keyword "function" in dash')
        return self._parse_function(self._expect_word())

    def _parse_function(self, word: Word) -> Command:
        if self.accept("("):
            self._skip_blanks()
            if not self.accept(")"):
                raise self._unexpected()
        name = get_literal(word) or ""
        if not is_name(name):
            self.dialects.require(f"the function name {quote(name)}", "bash")
            if not name or not is_name(name.replace("-", "_").replace(":", "_").replace(".", "_")):
                raise self.reject()
        self._skip_newlines()
        start = self.position
        if self.peek() and not self.is_at("(") and self._peek_keyword() != "{":
            raise self.reject()
        return syntax.Function(name, self._parse_command(), self.position - start)

    def _parse_simple(self) -> Command:
        assignments: list[Assignment] = []
        words: list[Word | Assignment] = []
        redirects: list[Redirect] = []
        first: Word = ()
        while True:
            if self._parse_redirect(redirects):
                continue
            if self.peek() in METACHARACTERS:
                break
            may_assign = not words or get_literal(first) in DECLARATIONS
            if may_assign and (assignment := self._parse_assignment()):
                (words if words else assignments).append(assignment)
                continue
            word = self.read_word()
            if self.is_at(("<", ">")) and (get_literal(word) or "").startswith("{"):
                raise self.reject()
            self._skip_blanks()
            first = first or word
            words.append(word)
        if self.is_at("(") and len(words) == 1 and not assignments and not redirects:
            return self._parse_function(first)
        if not (assignments or words or redirects):
            raise self._unexpected()
        return syntax.Simple(tuple(assignments), tuple(words), tuple(redirects))

    def _parse_assignment(self) -> Assignment | None:
        start = self.position
        name = self.take(NAME_CHARACTERS)
        is_extension = is_name(name) and self.is_at(("[", "+="))
        if is_extension and not self.dialects.choose("an array or +=", ash=False, dash=False, bash=True):
            name = ""
        index = self.read_arithmetic("]") if is_name(name) and self.accept("[") else None
        operator = self.accept("=", "+=") if is_name(name) else ""
        if not operator:
            if index is not None:
                raise self.reject()
            self.position = start
            return None
        assignment = Assignment(name, subscript=index, is_append=operator == "+=")
        if self.is_at("("):
            if not self.dialects.choose("an array", ash=False, dash=False, bash=True):
                raise ScriptSyntaxError('unexpected "("')
            assignment = replace(assignment, elements=self._parse_elements())
        else:
            assignment = replace(assignment, value=self.read_word())
        self._skip_blanks()
        return assignment

    def _parse_elements(self) -> tuple[Word, ...]:
        self.accept("(")
        elements = []
        self._skip_newlines()
        while not self.accept(")"):
            if self.peek() in METACHARACTERS + "[":
                raise self.reject()
            elements.append(self.read_word())
            self._skip_newlines()
        if self.peek() not in METACHARACTERS:
            raise self.reject()
        return tuple(elements)

    # Redirections

    def _parse_redirect(self, redirects: list[Redirect]) -> bool:
        """Add the redirection at the current position to `redirects`, and return whether there was one."""
        if self.is_at("&>") and self.dialects.allow_extension("&>"):
            self.accept("&")
            if self.is_at(">>"):
                self.dialects.require("&>>", "bash")
            redirects.append(Redirect(1, self.accept(">>", ">"), self._expect_word()))
            redirects.append(Redirect(2, ">&", (Text("1", is_quoted=False),)))
            return True
        start = self.position
        digits = self.take(string.digits)
        operator = self.accept(*_REDIRECT_OPERATORS)
        if not operator:
            self.position = start
            return False
        if len(digits) > 1 or operator == "<>" or self.is_at("("):
            raise self.reject()
        if operator == "<<<" and not self.dialects.choose("<<<", ash=False, dash=False, bash=True):
            raise ScriptSyntaxError("unexpected redirection")
        redirect = Redirect(int(digits) if digits else int(operator[0] == ">"), operator)
        redirects.append(redirect)
        self._skip_blanks()
        if operator == "<" and self.is_at("<("):
            self.dialects.require("<(...)", "bash")
            self.accept("<(")
            redirect.source = self.parse_substitution(")")
            self._skip_blanks()
            return True
        if self.is_at(("<(", ">(")) or self.text.startswith(("<", ">"), skip(self.text, self.position, string.digits)):
            raise self.reject()
        redirect.target = self._expect_word()
        if operator in ("<<", "<<-"):
            self._add_document(redirect)
        return True

    def _add_document(self, redirect: Redirect) -> None:
        parts = [part for part in redirect.target if isinstance(part, Text)]
        if len(parts) < len(redirect.target):
            raise self.reject()
        delimiter = "".join(part.text for part in parts)
        is_quoted = any(part.is_quoted for part in parts)
        self._documents.append(_Document(redirect, delimiter, is_quoted, redirect.operator == "<<-"))
        self._document_count += 1
        redirect.operator = "<<"

    def _read_documents(self) -> None:
        documents, self._documents = self._documents, []
        for document in documents:
            text = self._read_document_text(document)
            if document.is_quoted:
                document.redirect.target = (Text(text, is_quoted=True),)
                continue
            try:
                document.redirect.target = self.create_parser(text).read_quoted("")
            except ScriptSyntaxError:
                raise self.reject() from None

    def _read_document_text(self, document: _Document) -> str:
        lines: list[str] = []
        while self.peek():
            end = self.text.find("\n", self.position) + 1 or len(self.text)
            line = self.text[self.position : end]
            self.position = end
            stripped = line.lstrip("\t") if document.strips_tabs else line
            is_end = stripped.removesuffix("\n") == document.delimiter
            if lines and lines[-1].endswith(CONTINUATION) and not document.is_quoted and (is_end or stripped != line):
                raise self.reject()
            if is_end:
                return "".join(lines)
            lines.append(stripped)
        if self.is_partial:
            raise IncompleteScriptError("unterminated here-document")
        if lines and not lines[-1].endswith("\n"):
            lines.append(self.dialects.choose("an unterminated here-document", ash="", dash="", bash="\n"))
        return "".join(lines)

    # [[ ... ]]

    def _parse_conditional(self) -> Command:
        try:
            expression = self._parse_logic("||")
            self._expect_keyword("]]")
        except ScriptSyntaxError:
            raise self.reject() from None
        return syntax.Conditional(expression)

    def _parse_logic(self, operator: str) -> Test | Logic:
        operands: list[Test | Logic] = []
        while not operands or self.accept(operator):
            if self.dialects.is_bash:
                self._skip_newlines()
            operands.append(self._parse_logic("&&") if operator == "||" else self._parse_test())
            self._skip_blanks()
        return operands[0] if len(operands) == 1 else Logic(operator, tuple(operands))

    def _parse_test(self) -> Test | Logic:
        with self.nested():
            if self._accept_keyword("!"):
                return Logic("!", (self._parse_test(),))
            if self.dialects.is_bash and self.accept("("):
                expression = self._parse_logic("||")
                if not self.accept(")"):
                    raise self.reject()
                return expression
        first = self._expect_operand()
        literal = get_literal(first) or ""
        if literal in syntax.UNARY_TESTS or literal == "-v":
            return Test(literal, (self._expect_operand(),))
        if self.is_at(("&&", "||", ")")) or self._peek_keyword() == "]]":
            if literal.startswith("-"):
                raise self.reject()
            return Test("-n", (first,))
        operator = self.accept("<", ">") or get_literal(self._expect_word()) or ""
        if operator in ("<", ">", "=~"):
            self.dialects.require(f"{operator} in [[", "bash")
        if operator == "=~":
            return Test(operator, (first, self._read_regular_expression()))
        if operator not in syntax.BINARY_TESTS:
            raise self.reject()
        return Test(operator, (first, self._expect_operand()))

    def _expect_operand(self) -> Word:
        word = self._expect_word()
        if get_literal(word) == "]]":
            raise self.reject()
        return word

    def _read_regular_expression(self) -> Word:
        """Read a word in which `|` and parentheses are ordinary, and so is anything between parentheses."""
        parts: list[syntax.Part] = []
        depth = 0
        while True:
            parts.extend(self.read_word("()" if depth else " \t\n;&<>()"))
            character = self.accept("(", ")") if depth else self.accept("(")
            if not character:
                return tuple(parts)
            depth += 1 if character == "(" else -1
            self._meter.charge(1)
            parts.append(Text(character, is_quoted=False))


def _join(commands: list[Command]) -> Command:
    return commands[0] if len(commands) == 1 else syntax.Block(tuple(commands))
