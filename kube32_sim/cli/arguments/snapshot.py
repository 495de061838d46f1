"""Arguments of `kube32-sim snapshot`."""

from kube32_sim.cli.arguments.parser import Commands, add_action, add_action_subparsers, add_command


def add_parser(commands: Commands) -> None:
    parser = add_command(
        commands,
        "snapshot",
        "Save cluster state to a file, or load it into a running simulator",
        usage="ACTION [OPTION]...",
        examples={
            "Save the state of the simulator": "save state.jsonl",
            "Load a saved state": "load state.jsonl",
        },
    )
    actions = add_action_subparsers(parser)
    _add_save_action(actions)
    _add_load_action(actions)


def _add_save_action(actions: Commands) -> None:
    save = add_action(
        actions,
        "save",
        "Save a snapshot of all objects in a cluster",
        usage="FILE [OPTION]...",
        examples={
            "Save the state of the simulator": "state.jsonl",
            "Save a real cluster": "prod.jsonl.gz --kubeconfig ~/.kube/config",
        },
    )
    save.add_argument(
        "file",
        metavar="FILE",
        help="Output file, or - for standard output. The format is JSON Lines, or YAML if the name ends in "
        ".yaml. Append .gz to compress it.",
    )
    secrets = save.add_mutually_exclusive_group()
    secrets.add_argument(
        "--with-secrets",
        action="store_true",
        help="Save the values of a real cluster's Secrets. By default, only their keys are saved. "
        "A simulator's Secrets are always saved with their values.",
    )
    secrets.add_argument("--without-secrets", action="store_true", help="Omit Secrets, even their names and keys.")


def _add_load_action(actions: Commands) -> None:
    load = add_action(
        actions,
        "load",
        "Load objects, including their status, into a running simulator",
        usage="FILE... [OPTION]...",
        examples={
            "Load a snapshot": "state.jsonl",
            "Overwrite objects that already exist": "state.jsonl --on-conflict replace",
        },
    )
    load.add_argument(
        "files",
        nargs="+",
        metavar="FILE",
        help="Snapshot, YAML or JSON output of `kubectl get`, or - for standard input.",
    )
    load.add_argument(
        "--on-conflict",
        choices=("fail", "skip", "replace"),
        default="fail",
        metavar="POLICY",
        help="How to handle objects that already exist: fail, skip or replace. (default: %(default)s)",
    )
    load.add_argument(
        "--dry-run", action="store_true", help="Report what would be loaded without changing the cluster."
    )
    load.add_argument(
        "--strict",
        action="store_true",
        help="Fail without loading anything if a resource type is not served, a field is unknown, a webhook is "
        "external, or a pin annotation or inline module is malformed.",
    )
    load.add_argument(
        "--leave-nodes", action="store_true", help="Do not start simulated kubelets for the loaded nodes."
    )
