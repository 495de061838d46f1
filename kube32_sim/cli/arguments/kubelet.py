"""Arguments of `kube32-sim kubelet`."""

from kube32_sim.cli.arguments.flags import add_flag, add_serve_flags
from kube32_sim.cli.arguments.parser import SERVER_LOOKUP_HELP, Commands, add_command, add_replica_options
from kube32_sim.options import DEFAULT_PROFILE, SERVE_OPTIONS


def add_parser(commands: Commands) -> None:
    parser = add_command(
        commands,
        "kubelet",
        "Run simulated nodes in a separate process",
        usage="--name NAME [OPTION]...",
        details=[
            "The nodes communicate with the API server only through its HTTP API. They always take 500 ms to start or "
            "remove a pod, whatever the server's --pod-start-latency and --pod-stop-latency are.",
            SERVER_LOOKUP_HELP,
        ],
        examples={
            "Add one ESP32-C6 node": "--name bench --board esp32-c6",
            "Add a Linux node to a server with the kubernetes profile": "--name worker --profile kubernetes",
            "Add the nodes board-0 to board-999": "--server http://127.0.0.1:6443 --name board --count 1000",
            "Fail over between two replicas": "--server http://one:6443,http://two:6443 --name board",
        },
    )
    add_replica_options(parser)
    parser.add_argument("--name", required=True, help="Node name, or the name prefix if --count is greater than 1.")
    parser.add_argument(
        "--count",
        type=int,
        default=1,
        metavar="N",
        help="Number of nodes. Multiple nodes are named NAME-0, NAME-1 and so on. (default: %(default)s)",
    )
    profile = SERVE_OPTIONS["profile"]._replace(
        help="Kubelet behavior to simulate: kube32, kestrel (the same as kube32) or kubernetes. Should match the "
        "server's --profile.",
        default_text=DEFAULT_PROFILE,
    )
    add_flag(parser, "profile", profile)
    firmware = SERVE_OPTIONS["firmware"]._replace(default_text="the server's")
    add_flag(parser, "firmware", firmware)
    parser.add_argument(
        "--allow-real-cluster",
        action="store_true",
        help="Join a server other than this simulator, such as real kube32 boards or Kubernetes. The nodes overwrite "
        "any Node of the same name, and report pods as running or completed without running them.",
    )
    board = SERVE_OPTIONS["board"]._replace(default_text="generic, or linux with --profile kubernetes")
    add_flag(parser, "board", board)
    add_serve_flags(parser, "board_file")
    add_serve_flags(parser, "lease_interval", "node_lease_duration_seconds", "node_status_update_frequency")
