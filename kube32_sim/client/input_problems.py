"""Problems in a user's input. A command prints each as a line, and the API blames it on a field."""

from typing import NamedTuple

from kube32_sim.options import CommandError


class InputProblem(NamedTuple):
    """One line of an error.

    Attributes:
        location: A manifest's `source` or `display_name`, the name of another subject, or "" if there is none.
        field: The path of the field in that manifest, if the problem concerns one.
        separator: What stands between the field and the message, which is a space if they form one sentence.
    """

    location: str
    message: str
    field: str = ""
    separator: str = ": "

    def __str__(self) -> str:
        text = f"{self.field}{self.separator}{self.message}" if self.field else self.message
        return f"{self.location}: {text}" if self.location else text


class InputProblemsError(CommandError):
    """Input cannot be used. The message has one line per problem, and a string is a problem without a location."""

    def __init__(self, *problems: InputProblem | str) -> None:
        self.problems = [InputProblem("", problem) if isinstance(problem, str) else problem for problem in problems]
        super().__init__("\n".join(map(str, self.problems)))
