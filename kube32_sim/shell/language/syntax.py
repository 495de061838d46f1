"""The syntax tree of a script."""

from dataclasses import dataclass


class ScriptSyntaxError(Exception):
    """Every shell that might be running the script rejects it."""


class IncompleteScriptError(ScriptSyntaxError):
    """The text ends in the middle of a command."""


@dataclass(frozen=True, slots=True)
class Text:
    """Literal characters in a word."""

    text: str
    is_quoted: bool


@dataclass(frozen=True, slots=True)
class Parameter:
    """`${name[index] operator operands}`, or an unquoted `$name` if `is_bare`.

    The operators `length`, `indirect` and `keys` stand for `${#name}`, `${!name}` and `${!name[@]}`.
    """

    name: str
    is_quoted: bool
    subscript: Word | None = None
    operator: str = ""
    operands: tuple[Word, ...] = ()
    is_bare: bool = False


@dataclass(frozen=True, slots=True)
class Substitution:
    """`$(body)`, or the same in backquotes."""

    body: Command
    is_quoted: bool


@dataclass(frozen=True, slots=True)
class Arithmetic:
    """`$((expression))`."""

    expression: Word
    is_quoted: bool


Part = Text | Parameter | Substitution | Arithmetic
Word = tuple[Part, ...]


@dataclass(frozen=True, slots=True)
class Assignment:
    """`name=value`, `name[index]=value` or `name=(elements)`, with `+=` if `is_append`."""

    name: str
    value: Word = ()
    subscript: Word | None = None
    elements: tuple[Word, ...] | None = None
    is_append: bool = False


@dataclass(slots=True)
class Redirect:
    """A redirection. The target of `<<` is the document, which the parser fills in at the end of the line.

    Attributes:
        source: The command in `< <(command)`.
    """

    descriptor: int
    operator: str
    target: Word = ()
    source: Command | None = None


@dataclass(frozen=True, slots=True)
class Simple:
    """A simple command. After `export` and its relatives, `words` can contain assignments."""

    assignments: tuple[Assignment, ...]
    words: tuple[Word | Assignment, ...]
    redirects: tuple[Redirect, ...]


@dataclass(frozen=True, slots=True)
class Pipeline:
    """Two or more commands that are joined by `|`."""

    commands: tuple[Command, ...]


@dataclass(frozen=True, slots=True)
class Negation:
    """`! command`."""

    command: Command


@dataclass(frozen=True, slots=True)
class AndOr:
    """Commands, each with the `&&` or `||` before it. The first has no operator."""

    commands: tuple[tuple[str, Command], ...]


@dataclass(frozen=True, slots=True)
class Background:
    """`command &`."""

    command: Command


@dataclass(frozen=True, slots=True)
class Block:
    """Commands that run one after another."""

    commands: tuple[Command, ...]


@dataclass(frozen=True, slots=True)
class Subshell:
    """`(body)`."""

    body: Command


@dataclass(frozen=True, slots=True)
class Redirected:
    """A compound command with redirections."""

    command: Command
    redirects: tuple[Redirect, ...]


@dataclass(frozen=True, slots=True)
class If:
    """`if`, whose branches are pairs of a condition and a body."""

    branches: tuple[tuple[Command, Command], ...]
    otherwise: Command | None


@dataclass(frozen=True, slots=True)
class While:
    """`while` or `until`."""

    condition: Command
    body: Command
    is_until: bool


@dataclass(frozen=True, slots=True)
class For:
    """`for name in words`."""

    name: str
    words: tuple[Word, ...]
    body: Command


@dataclass(frozen=True, slots=True)
class ArithmeticFor:
    """`for ((start; condition; step))`."""

    start: Word
    condition: Word
    step: Word
    body: Command


@dataclass(frozen=True, slots=True)
class Case:
    """`case`, whose branches are pairs of patterns and a body."""

    subject: Word
    branches: tuple[tuple[tuple[Word, ...], Command], ...]


@dataclass(frozen=True, slots=True)
class Function:
    """A function definition. `size` is the length of its text."""

    name: str
    body: Command
    size: int


@dataclass(frozen=True, slots=True)
class ArithmeticCommand:
    """`((expression))`."""

    expression: Word


@dataclass(frozen=True, slots=True)
class Test:
    """A unary or binary test in `[[`."""

    operator: str
    operands: tuple[Word, ...]


@dataclass(frozen=True, slots=True)
class Logic:
    """`!`, `&&` or `||` in `[[`."""

    operator: str
    operands: tuple[Test | Logic, ...]


@dataclass(frozen=True, slots=True)
class Conditional:
    """`[[ expression ]]`."""

    expression: Test | Logic


Command = (
    Simple
    | Pipeline
    | Negation
    | AndOr
    | Background
    | Block
    | Subshell
    | Redirected
    | If
    | While
    | For
    | ArithmeticFor
    | Case
    | Function
    | ArithmeticCommand
    | Conditional
)

UNARY_TESTS = frozenset(f"-{letter}" for letter in "nzefdsrwxLhcbpSt")
INTEGER_TESTS = frozenset({"-eq", "-ne", "-lt", "-le", "-gt", "-ge"})
BINARY_TESTS = INTEGER_TESTS | {"=", "==", "!=", "<", ">"}


def get_literal(word: Word) -> str | None:
    """Return the text of a word that has neither quotes nor expansions."""
    if len(word) == 1 and isinstance(word[0], Text) and not word[0].is_quoted:
        return word[0].text
    return None
