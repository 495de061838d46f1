"""Arguments of `kube32-sim faults`."""

from kube32_sim.cli.arguments.parser import Commands, add_action, add_action_subparsers, add_command, add_output_option
from kube32_sim.fault_kinds import NODE_FAULT_SYNTAX, POD_FAULT_SYNTAX


def add_parser(commands: Commands) -> None:
    parser = add_command(
        commands,
        "faults",
        "Inject pod failures, node failures and API errors",
        usage="ACTION [OPTION]...",
        examples={
            "Kill a container as if it had run out of memory": "pod web oom",
            "Disconnect a node": "node esp32-node-01 partitioned",
            "Inject the API errors defined in a file": "set flaky.yaml",
            "Remove all API and node faults": "clear",
        },
    )
    actions = add_action_subparsers(parser)
    _add_pod_fault_action(actions)
    _add_node_fault_action(actions)
    _add_api_fault_actions(actions)


def _add_pod_fault_action(actions: Commands) -> None:
    pod = add_action(
        actions,
        "pod",
        "Kill a container or evict a pod, once",
        usage="POD FAULT [OPTION]...",
        examples={"Make a container exit with code 3": "web crash:3 -c proxy", "Evict a pod": "web evict"},
    )
    pod.add_argument("pod", metavar="POD", help="Name of a pod.")
    pod.add_argument("fault", metavar="FAULT", help=f"One of {POD_FAULT_SYNTAX}.")
    pod.add_argument(
        "-c", "--container", default="", metavar="NAME", help="Container to kill. Defaults to the first, as in kubectl."
    )
    pod.add_argument(
        "-n",
        "--namespace",
        default="",
        metavar="NAME",
        help="Namespace of the pod. (default: from the kubeconfig, or default)",
    )


def _add_node_fault_action(actions: Commands) -> None:
    node = add_action(
        actions,
        "node",
        "Inject or clear a fault on nodes",
        usage="(NODE... | -l SELECTOR) FAULT [OPTION]...",
        examples={
            "Reset two nodes every 20 seconds": "esp32-node-01 esp32-node-02 brownout:20s",
            "Cut the power of a node for two minutes": "esp32-node-02 stopped:2m",
            "Give all Cardputers unreliable Wi-Fi": "-l kube32.io/board=cardputer flapping",
            "Clear the fault": "esp32-node-01 esp32-node-02 none",
        },
    )
    node.add_argument("nodes", nargs="+", metavar="NODE", help="Name of a node.")
    fault = node.add_argument("fault", metavar="FAULT", help=f"One of {NODE_FAULT_SYNTAX}, or none to clear the fault.")
    # With a selector, argparse takes the fault for a node. Making NODE optional instead would keep argparse from
    # accepting an option between the two.
    fault.required = False
    node.add_argument("-l", "--selector", metavar="SELECTOR", help="Select the nodes by label, as in kubectl.")


def _add_api_fault_actions(actions: Commands) -> None:
    set_action = add_action(
        actions,
        "set",
        "Inject the API errors defined in a FaultScenario",
        usage="FILE [OPTION]...",
        examples={"Activate the FaultScenario in a file": "flaky.yaml"},
    )
    set_action.add_argument("file", metavar="FILE", help="FaultScenario in YAML or JSON, or - for standard input.")
    add_output_option(set_action)
    add_output_option(
        add_action(
            actions,
            "show",
            "Show the active API and node faults",
            usage="[OPTION]...",
            examples={"List the active faults": "", "Print them as YAML": "-o yaml"},
        )
    )
    add_action(
        actions,
        "clear",
        "Stop injecting API errors, and heal all nodes",
        usage="[OPTION]...",
        examples={"Remove all API and node faults": ""},
    )
