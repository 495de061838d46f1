"""The argument parser, and the options and help layout that commands share."""

import argparse
import difflib
import sys
import textwrap
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from itertools import takewhile
from typing import Any, NoReturn

from kube32_sim.apimachinery.output.commands import get_program_name, is_started_by_run_py
from kube32_sim.apimachinery.output.terminal import escape_unprintable
from kube32_sim.options import format_choices, format_invalid_value
from kube32_sim.options.values import Duration

RUN_PY_COMMANDS = ("kubectl", "test")
"""Commands that only `run.py` provides."""
_SYNONYMS = {"run": "serve", "start": "serve", "status": "show", "get": "show", "step": "advance", "k8s": "kubernetes"}
"""Words from other tools, mapped to the command or value to suggest."""
_KUBE32_FLAGS = (
    *("--data-dir", "--egress-ca", "--enable-flash", "--heap-budget", "--ingress-port", "--ipc-port", "--join"),
    *("--kubelet-name", "--node-id", "--node-ip", "--node-name", "--peer", "--pod-port", "--psram", "--role"),
    *("--sim-i2c", "--system-reserved", "--tls", "--token", "--workers"),
)
"""The options that only kube32's own `kube32-sim` has. That program has no commands."""


def _describe_two_programs() -> str:
    return (
        "Two programs are named kube32-sim, and `kube32 sim` starts the first one on PATH. This one simulates kube32's "
        f"API and runs no Wasm; start it with `{get_program_name()} serve`. To run kube32's own, put it first on PATH "
        "or use `kube32 sim --docker`"
    )


class Parser(argparse.ArgumentParser):
    """Argument parser whose errors name the option, the invalid value and the valid values."""

    def parse_known_args(self, args: Iterable[str] | None = None, namespace: Any = None) -> tuple[Any, list[str]]:
        arguments = list(sys.argv[1:] if args is None else args)
        ends = {"--", *self._get_subcommands()}
        own_arguments = list(takewhile(lambda argument: argument not in ends, arguments))
        self._reject_kube32_options(own_arguments)
        self._reject_misplaced_option(arguments)
        self._reject_misspelled_options(own_arguments)
        return super().parse_known_args(arguments, namespace)

    def _reject_kube32_options(self, arguments: Sequence[str]) -> None:
        """Report arguments that are meant for kube32's own simulator, with or without `serve` before them."""
        if self.get_default("command") != "serve" and "serve" not in self._get_subcommands():
            return
        for argument in arguments:
            option = argument.partition("=")[0]
            # After `serve`, a suggestion helps more for `--token` and `--tls`.
            if option in _KUBE32_FLAGS and not any(name.startswith(option) for name in self._option_string_actions):
                self.error(f"{option} is an option of kube32's own simulator. {_describe_two_programs()}")

    def _reject_misplaced_option(self, arguments: Sequence[str]) -> None:
        """Report a subcommand's option that comes first. argparse would take its value for an unknown command."""
        first = arguments[0] if arguments else ""
        option = first.partition("=")[0] if first.startswith("--") else first[:2]  # as in --output=json and -ojson
        if option in self._option_string_actions:
            return
        owners = list(self._iter_commands_with(option))
        typed = [command for command in owners if set(command.split()) <= set(arguments)]
        if names := [f"`{command}`" for command in typed or owners]:
            self.error(f"{option} must follow {'one of ' if len(names) > 1 else ''}{', '.join(names)}")

    def _reject_misspelled_options(self, arguments: Sequence[str]) -> None:
        """Report a likely typo first, because argparse would complain about its effects, such as a missing option."""
        known = [option for option in self._option_string_actions if option.startswith("--")]
        for argument in arguments:
            option = argument.partition("=")[0]
            if option.startswith("--") and option not in known and " " not in argument:
                # The dashes would make all short options look alike.
                for name in difflib.get_close_matches(option[2:], [option[2:] for option in known], 1, cutoff=0.7):
                    self.error(f"unrecognized arguments: {argument}; did you mean --{name}?")

    def print_help(self, file: Any = None) -> None:
        # argparse ignores write errors, so the exit code for a closed pipe would depend on the length of the help.
        print(self.format_help(), end="", file=file)

    def error(self, message: str) -> NoReturn:
        # argparse treats a value that starts with "-" as an option, and then reports the value as missing.
        if message.endswith("expected one argument"):
            message += ' (use OPTION=VALUE if the value starts with "-")'
        elif message.endswith("required: ACTION"):
            message += f" ({', '.join(self._get_subcommands())})"
        elif message == "the following arguments are required: COMMAND":  # This is what a plain `kube32 sim` runs.
            self.exit(
                2,
                f"{self.format_usage()}{self.prog}: error: {message} ({', '.join(self._list_commands())})\n"
                "If you meant `kube32 sim`, which runs Wasm, put kube32's own kube32-sim first on PATH, "
                "or use `kube32 sim --docker`.\n",
            )
        # A file may have several errors, one on each line.
        super().error(f"\n{self.prog}: error: ".join(map(escape_unprintable, message.split("\n"))))

    def _get_value(self, action: argparse.Action, arg_string: str) -> Any:
        try:
            return super()._get_value(action, arg_string)
        except argparse.ArgumentError as error:
            reason = "must be an integer" if action.type is int else error.message
            self.error(format_invalid_value(_get_argument_name(action), arg_string, reason))

    def _check_value(self, action: argparse.Action, value: Any) -> None:
        if action.choices is None or value in action.choices:
            return
        choices = self._list_commands() if action.metavar == "COMMAND" else list(action.choices)
        # Someone who means run.py's `test` is not helped by a suggestion of `envtest`.
        candidates = [*choices, *RUN_PY_COMMANDS] if action.metavar == "COMMAND" else choices
        (closest,) = difflib.get_close_matches(value, candidates, 1) or [_SYNONYMS.get(value)]
        suggestion = f'; did you mean "{closest}"?' if closest in choices else ""
        self.error(format_invalid_value(_get_argument_name(action), value, format_choices(choices) + suggestion))

    def _list_commands(self) -> list[str]:
        """Return the top-level commands, including those of `run.py` if it has started this program."""
        commands = list(self._get_subcommands())
        return [*commands, *RUN_PY_COMMANDS] if is_started_by_run_py() else commands

    def _get_subcommands(self) -> Mapping[str, Parser]:
        return next((action.choices for action in self._actions if isinstance(action, argparse._SubParsersAction)), {})

    def _iter_commands_with(self, option: str) -> Iterator[str]:
        """Yield the subcommands at any depth that take an option, such as `clock show`."""
        for parser in self._get_subcommands().values():
            name = parser.prog.rpartition(" ")[2]
            if option in parser._option_string_actions:
                yield name
            yield from (f"{name} {action}" for action in parser._iter_commands_with(option))


def _get_argument_name(action: argparse.Action) -> str:
    return action.option_strings[-1] if action.option_strings else str(action.metavar)


type Commands = argparse._SubParsersAction[Parser]

SERVER_LOOKUP_HELP = (
    "The server is taken from --server or --kubeconfig, then from $KUBECONFIG, then from the kubeconfig that `serve` "
    "writes by default."
)
"""Help paragraph for commands that connect to a server."""


def to_argument_type[T](parse: Callable[[str], T]) -> Callable[[str], T]:
    """Adapt a function that raises ValueError with a reason, which argparse would discard, for use as a `type`."""

    def parse_argument(text: str) -> T:
        try:
            return parse(text)
        except ValueError as error:
            raise argparse.ArgumentTypeError(str(error)) from None

    return parse_argument


parse_duration_argument = to_argument_type(Duration().parse_flag)
"""Parses a duration argument such as `1m30s` and returns it in seconds. A bare number means seconds."""


def build_parser_settings(summary: str, details: Sequence[str], examples: Mapping[str, str]) -> dict[str, Any]:
    """Return the `Parser` arguments that give every command the same help layout.

    Args:
        summary: One line without a final period.
        details: Paragraphs that follow the summary.
        examples: Maps the description of each example to the arguments that follow the command's name.
    """
    paragraphs = [textwrap.fill(text, 78, break_on_hyphens=False) for text in details]
    entries = [f"  # {comment}\n  %(prog)s {arguments}".rstrip() for comment, arguments in examples.items()]
    return {
        "description": "\n\n".join([f"{summary}.", *paragraphs]),
        "epilog": "examples:\n" + "\n\n".join(entries),
        "formatter_class": argparse.RawDescriptionHelpFormatter,
        "allow_abbrev": False,
    }


def add_command(
    commands: Commands, name: str, summary: str, *, usage: str, details: Sequence[str] = (), examples: Mapping[str, str]
) -> Parser:
    """Add a command, whose name is stored in `parsed.command`. See `build_parser_settings` for the help arguments."""
    settings = build_parser_settings(summary, details, examples)
    parser = commands.add_parser(name, help=summary, usage=f"%(prog)s {usage}", **settings)
    parser.set_defaults(command=name, error=parser.error)
    return parser


def add_help_all_option(parser: Parser, advanced: Collection[argparse.Action]) -> None:
    """Leave the `advanced` options out of `--help`, and add `--help-all`, which shows them too.

    Unlike `argparse.SUPPRESS`, this keeps them in shell completion and in the reference page.
    """

    class CommonOptionsFormatter(argparse.RawDescriptionHelpFormatter):
        def add_argument(self, action: argparse.Action) -> None:
            if action not in advanced:
                super().add_argument(action)

    parser.formatter_class = CommonOptionsFormatter
    parser.add_argument("--help-all", action=_HelpAllAction, help="show all options and exit")


class _HelpAllAction(argparse._HelpAction):
    def __call__(self, parser: argparse.ArgumentParser, *arguments: Any, **keywords: Any) -> None:
        parser.formatter_class = argparse.RawDescriptionHelpFormatter
        super().__call__(parser, *arguments, **keywords)


def add_action_subparsers(parser: Parser) -> Commands:
    """Make a command require a subcommand, whose name is stored in `parsed.action`."""
    hint = "Run `%(prog)s ACTION --help` for the options of an action."
    return parser.add_subparsers(title="actions", description=hint, prog=parser.prog, metavar="ACTION", required=True)


def add_action(actions: Commands, name: str, summary: str, *, usage: str, examples: Mapping[str, str]) -> Parser:
    """Add a subcommand that connects to a server."""
    settings = build_parser_settings(summary, [SERVER_LOOKUP_HELP], examples)
    parser = actions.add_parser(name, help=summary, usage=f"%(prog)s {usage}", **settings)
    parser.set_defaults(action=name, error=parser.error)
    add_server_options(parser)
    return parser


def add_output_option(parser: argparse.ArgumentParser) -> None:
    """Add `-o json|yaml`, which defaults to the empty string."""
    parser.add_argument(
        "-o", "--output", choices=("json", "yaml"), default="", metavar="FORMAT", help="Output format: json or yaml."
    )


def add_context_option(parser: argparse.ArgumentParser) -> None:
    """Add `--context` to a command that reads a kubeconfig."""
    parser.add_argument(
        "--context", default="", metavar="NAME", help="Kubeconfig context to use instead of the current context."
    )


def add_server_options(parser: argparse.ArgumentParser) -> argparse._MutuallyExclusiveGroup:
    """Add `--context`, `--server` and `--kubeconfig` to a parser.

    Return the mutually exclusive group that contains `--server` and `--kubeconfig`.
    """
    add_context_option(parser)
    group = parser.add_mutually_exclusive_group()
    group.add_argument("--server", default="", metavar="URL", help="URL of the API server.")
    group.add_argument("--kubeconfig", default="", metavar="FILE", help="Path to the kubeconfig file.")
    return group


def add_replica_options(parser: argparse.ArgumentParser) -> None:
    """Add `--context`, and `--server` and `--kubeconfig` options that can be repeated for each replica."""
    add_context_option(parser)
    group = parser.add_mutually_exclusive_group()
    group.add_argument(
        "--server",
        action="append",
        default=[],
        metavar="URL",
        help="URL of the API server. To fail over between replicas, repeat the option or separate the URLs with "
        "commas.",
    )
    group.add_argument(
        "--kubeconfig",
        action="append",
        default=[],
        metavar="FILE",
        help="Path to the kubeconfig file. Can be repeated, once per replica.",
    )
