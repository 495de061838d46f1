"""Arguments of `kube32-sim why`."""

from kube32_sim.cli.arguments.parser import (
    SERVER_LOOKUP_HELP,
    Commands,
    add_command,
    add_output_option,
    add_server_options,
)


def add_parser(commands: Commands) -> None:
    parser = add_command(
        commands,
        "why",
        "Explain the state of a pod, workload, Service or node",
        usage="([KIND/]NAME | KIND NAME) [OPTION]...",
        details=[SERVER_LOOKUP_HELP],
        examples={
            "Explain the pod blinky": "pod/blinky",
            "Explain a pod in the namespace lab, as YAML": "blinky-5ffcfbb848-cv6x9 -n lab -o yaml",
            "Explain why a Deployment is not ready": "deployment/blinky",
            "Explain why a Service has no ready endpoints": "service/blinky",
            "Explain what happened to a node": "node/esp32-node-02",
        },
    )
    parser.add_argument(
        "target",
        nargs="+",
        metavar="[KIND/]NAME",
        help="The object. KIND is pod (the default), deployment, replicaset, replicationcontroller, statefulset, "
        "daemonset, job, cronjob, service, node, device or firmwarerollout.",
    )
    parser.add_argument(
        "-n",
        "--namespace",
        default="",
        metavar="NAME",
        help="Namespace of the object. (default: from the kubeconfig, or default)",
    )
    parser.add_argument(
        "--uid", default="", metavar="UID", help="UID of the object, if several have had the same name."
    )
    add_output_option(parser)
    add_server_options(parser)
