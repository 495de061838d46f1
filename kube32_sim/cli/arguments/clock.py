"""Arguments of `kube32-sim clock`."""

from kube32_sim.cli.arguments.parser import (
    Commands,
    add_action,
    add_action_subparsers,
    add_command,
    add_output_option,
    parse_duration_argument,
)


def add_parser(commands: Commands) -> None:
    parser = add_command(
        commands,
        "clock",
        "Show or advance the clock of a running simulator",
        usage="ACTION [OPTION]...",
        details=["A skip cannot be undone. A server with `--clock real` or on etcd cannot skip time."],
        examples={"Show the current time": "show", "Skip five minutes": "advance 5m"},
    )
    actions = add_action_subparsers(parser)
    add_output_option(
        add_action(
            actions,
            "show",
            "Show the clock mode (real, virtual, ticking or shared) and the current time",
            usage="[OPTION]...",
            examples={"Show the current time": "", "Print the Clock object": "-o yaml"},
        )
    )
    advance = add_action(
        actions,
        "advance",
        "Advance a virtual or ticking clock and wait for all work that becomes due",
        usage="DURATION [OPTION]...",
        examples={"Skip five minutes": "5m", "Skip 330 seconds and print the result as JSON": "330 -o json"},
    )
    add_output_option(advance)
    advance.add_argument(
        "duration",
        type=parse_duration_argument,
        metavar="DURATION",
        help="Time to skip: a duration such as 500ms, 15s or 1h30m, or a number of seconds.",
    )
