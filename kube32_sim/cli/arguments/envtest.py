"""Arguments of `kube32-sim envtest`."""

from pathlib import Path

from kube32_sim.cli.arguments.parser import Commands, add_command


def add_parser(commands: Commands) -> None:
    parser = add_command(
        commands,
        "envtest",
        "Prepare a directory for envtest's KUBEBUILDER_ASSETS and print its path",
        usage="[OPTION]...",
        details=[
            "The directory contains substitutes for etcd and kube-apiserver, and a script that runs your kubectl. By "
            "default they simulate a bare API server, without controllers or nodes.",
        ],
        examples={
            "Print the directory of a bare API server": "",
            "Add all controllers and two nodes, so that pods run": "--controllers",
            "Add only garbage collection and namespace deletion": "--controllers garbage-collector,namespace",
        },
    )
    parser.add_argument(
        "--controllers",
        nargs="?",
        const="*",
        metavar="LIST",
        help="Also run controllers: all of them, or a list as for `serve`. (default: none, or all with --nodes)",
    )
    parser.add_argument(
        "--nodes",
        metavar="N",
        help="Number of simulated nodes. (default: 2 if the scheduler runs, otherwise 0)",
    )
    parser.add_argument(
        "--bin-dir",
        type=Path,
        metavar="DIR",
        help="Directory to prepare. (default: one for these options in ~/.cache/kube32-sim/envtest)",
    )
