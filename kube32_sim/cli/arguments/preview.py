"""Arguments of `kube32-sim preview`."""

import argparse

from kube32_sim.cli.arguments.flags import add_flag, add_serve_flags
from kube32_sim.cli.arguments.parser import SERVER_LOOKUP_HELP, Commands, add_command, add_server_options
from kube32_sim.options import SERVE_OPTIONS


class _StoreQuestion(argparse.Action):
    """Rejects a second value, because an answer for only the last one would be taken for an answer for both."""

    def __call__(
        self,
        parser: argparse.ArgumentParser,
        namespace: argparse.Namespace,
        values: object,
        option_string: str | None = None,
    ) -> None:
        if getattr(namespace, self.dest) not in (None, values):
            remedy = "ask one question at a time"
            if self.dest == "drain":
                remedy = "to drain several nodes, use a selector such as 'kubernetes.io/hostname in (a,b)'"
            parser.error(f"{option_string} is given more than once; {remedy}")
        setattr(namespace, self.dest, values)


def add_parser(commands: Commands) -> None:
    parser = add_command(
        commands,
        "preview",
        "Show where pods would be scheduled, without creating them",
        usage="(-f FILE... | QUESTION | --operations FILE) [OPTION]...",
        details=[
            "The preview applies your manifests to a temporary copy of the cluster, and reports where the pods end up.",
            "You can also ask a QUESTION about the cluster's capacity, with --explain, --how-many, --survive, "
            "--drain or --nodes-needed. Add -f to include new manifests in the answer. These questions are "
            "provisional: their options and output can change in any release.",
            SERVER_LOOKUP_HELP,
            "To work offline, pass a file from `kube32-sim snapshot save` to --nodes.",
        ],
        examples={
            "Preview a manifest on the running simulator": "-f manifests/blinky.yaml",
            "Show the result for every pod on every node": "-f app/ -o wide",
            "Preview on another cluster": "-f app.yaml --kubeconfig ~/.kube/config",
            "Preview on the nodes and pods in a file": "-f app.yaml --nodes state.yaml",
            "Preview on six new nodes": "-f app.yaml --nodes 6",
            "Suggest changes that would make a pod in the manifest fit": "-f app.yaml --explain web-2",
            "Suggest changes for a Pending pod in the cluster": "--explain web-2",
            "Count how many more pods fit": "-f app.yaml --how-many",
            "Count how many more pods fit if any one node fails": "-f app.yaml --how-many --survive node",
            "Check whether a node can be drained": "--drain worker-3",
            "Count the nodes to add": "-f app.yaml --nodes-needed",
            "Count the nodes to add so that the workers of any zone may fail": "--nodes-needed --survive zone "
            "--workers-only",
            "Run Kestrel operations on an empty cluster": "--operations replay.json",
        },
    )
    parser.add_argument(
        "-f",
        "--filename",
        nargs="+",
        action="extend",
        default=[],
        metavar="FILE",
        help="Manifest files or directories, or - for standard input.",
    )
    parser.add_argument(
        "-n",
        "--namespace",
        default="",
        metavar="NAME",
        help="Namespace for objects that do not specify one. (default: from the kubeconfig, or default)",
    )
    source = add_server_options(parser)
    source.add_argument(
        "--nodes",
        default="",
        metavar="FILE|N",
        help="Read the cluster from a file instead of a server, or use an empty cluster with N nodes or with counts "
        "by type, such as esp32-s3=20,linux=2.",
    )
    add_serve_flags(parser, "board_file")
    config = SERVE_OPTIONS["scheduler_config"]
    add_flag(parser, "scheduler_config", config._replace(help=config.help.replace("--scheduler-profile", "--profile")))
    _add_scheduling_options(parser)


def _add_scheduling_options(parser: argparse.ArgumentParser) -> None:
    """Add the options that control scheduling and its output."""
    parser.add_argument(
        "--profile",
        choices=("kube32", "kestrel", "kubernetes"),
        metavar="NAME",
        help="Scheduler profile: kube32 (memory and pins), kubernetes (kube-scheduler's default plugins) or kestrel. "
        "(default: the simulator's scheduler; for other clusters, kube32 if they have boards, else kubernetes)",
    )
    parser.add_argument(
        "--strict",
        action="store_true",
        help="Answer as `serve --strict` would: count the memory of the Wasm runtime, load each pod's module, and "
        "reject what kube32 does not serve. Requires the kube32 or kestrel profile.",
    )
    firmware = SERVE_OPTIONS["firmware"]._replace(
        default_text="the simulator's; for other clusters and files, the release that the server or the Nodes report"
    )
    add_flag(parser, "firmware", firmware)
    parser.add_argument(
        "-o",
        "--output",
        choices=("table", "wide", "json", "yaml"),
        metavar="FORMAT",
        help="Output format: table, wide, json or yaml. All formats except table include per-node results "
        "and all warnings. (default: table, or json with --operations)",
    )
    parser.add_argument(
        "--limit",
        type=int,
        default=0,
        metavar="K",
        help="With -o wide, json or yaml, show only the K best nodes for each pod and count the rest. (default: "
        "all nodes)",
    )
    add_analysis_options(parser)
    parser.add_argument(
        "--operations",
        default="",
        metavar="FILE",
        help="Run a JSON list of Kestrel operations instead of previewing manifests. Use - for standard input.",
    )


def add_analysis_options(parser: argparse.ArgumentParser) -> None:
    group = parser.add_argument_group("capacity questions (provisional)")
    group.add_argument(
        "--explain",
        action=_StoreQuestion,
        default=None,
        metavar="POD",
        help="Suggest the smallest changes that would make this pod fit. Without -f, POD is a Pending pod in the "
        "cluster.",
    )
    group.add_argument(
        "--how-many",
        action="store_true",
        help="Count how many more of these pods fit in addition to the existing pods. Multiple workloads are "
        "scaled in proportion.",
    )
    group.add_argument(
        "--count",
        type=_parse_count,
        action="append",
        default=[],
        metavar="NAME=N",
        help="With --how-many, use N instead of the replica count of the workload NAME. Can be repeated.",
    )
    group.add_argument(
        "--survive",
        action=_StoreQuestion,
        choices=("node", "zone"),
        metavar="DOMAIN",
        help="Check whether all pods still fit after the loss of any one DOMAIN: node or zone. With --how-many, "
        "count how many more pods fit in that case. With --nodes-needed, count the nodes to add for it.",
    )
    group.add_argument(
        "--workers-only",
        action="store_true",
        help="With --survive, fail no control-plane node. Otherwise, the answer is no if one failure takes them all.",
    )
    group.add_argument(
        "--drain",
        action=_StoreQuestion,
        default=None,
        metavar="NODE|SELECTOR",
        help="Check whether `kubectl drain --ignore-daemonsets` finishes for a node, or for the nodes that match a "
        "label selector, and show what blocks it.",
    )
    group.add_argument(
        "--nodes-needed",
        action="store_true",
        help="Count how many nodes you must add for all pods to fit, and show which existing nodes they should "
        "resemble.",
    )


def _parse_count(text: str) -> tuple[str, int]:
    name, _, number = text.rpartition("=")
    if not name or not (number.isascii() and number.isdigit()) or len(number) > 5:
        raise argparse.ArgumentTypeError("must be NAME=N, such as web=50, with N between 0 and 50000")
    if int(number) > 50_000:
        raise argparse.ArgumentTypeError("the count must be at most 50000")
    return name, int(number)
