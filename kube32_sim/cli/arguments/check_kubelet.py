"""Arguments of `kube32-sim check-kubelet`."""

from kube32_sim.cli.arguments.flags import add_flag
from kube32_sim.cli.arguments.parser import Commands, add_command, add_output_option, parse_duration_argument
from kube32_sim.options import SERVE_OPTIONS


def add_parser(commands: Commands) -> None:
    parser = add_command(
        commands,
        "check-kubelet",
        "Check that a kubelet script runs pods and survives faults",
        usage="[OPTION]... (-- COMMAND [ARGUMENT]... | --listen HOST:PORT)",
        details=[
            "Each check starts its own cluster and its own copy of the command. The exit status is 1 if a check fails.",
            "The checks are lease, pod, pods, memory, daemonset, job, endpoints, reboot, outage, no-response, "
            "eviction, rejoin, firmware.",
        ],
        examples={
            "Run all checks": "-- micropython kubelet.py {url} {name}",
            "Repeat two checks, and give up sooner": "--only job,rejoin --timeout 10s -- node kubelet.js {url}",
            "Check the firmware of a board on your network": "--firmware 0.2 --strict --listen 0.0.0.0:6443",
        },
    )
    parser.add_argument(
        "script",
        nargs="*",
        metavar="COMMAND",
        help="The program and its arguments, which run without a shell. {url} becomes the server's URL, which is "
        "also in $KUBECONFIG. {name} becomes a name for the node.",
    )
    for flag, verb in (("--only", "Run only"), ("--skip", "Skip")):
        parser.add_argument(
            flag,
            action="extend",
            type=lambda text: [name.strip() for name in text.split(",")],
            default=[],
            metavar="LIST",
            help=f"{verb} these checks, separated by commas.",
        )
    parser.add_argument(
        "--jobs",
        type=int,
        metavar="N",
        help="Checks at a time, for a script that binds a port or a file. (default: all)",
    )
    parser.add_argument(
        "--timeout",
        type=parse_duration_argument,
        metavar="DURATION",
        help="Real time to wait for each step. (default: 30s, or the duration of a longer Lease)",
    )
    parser.add_argument(
        "--strict",
        action="store_true",
        help="Use strict clusters, to rule out the listed differences of a board's API server.",
    )
    firmware = SERVE_OPTIONS["firmware"]._replace(default_text="baseline")
    add_flag(parser, "firmware", firmware)
    parser.add_argument(
        "--listen",
        metavar="HOST:PORT",
        help="Check a board instead of a command. The checks run in turn on this address, where they accept any "
        "client. The check reboot is skipped. So is firmware, whose image cannot boot, unless --only names it.",
    )
    add_output_option(parser)
