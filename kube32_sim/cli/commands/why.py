"""Implement `kube32-sim why`, which prints an object's problems and then the causes of its state, oldest first."""

import argparse
from collections import Counter

from kube32_sim.apimachinery.clock.timestamps import format_rfc3339, parse_time
from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.apimachinery.output.commands import Commands
from kube32_sim.apimachinery.output.terminal import escape_unprintable, format_names, format_table, pluralize
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.util.durations import format_duration
from kube32_sim.apis.sim import API_VERSION
from kube32_sim.apis.sim.explanations import FIELDS_WITH_COMMANDS
from kube32_sim.cli.commands.output import format_document, write_stdout
from kube32_sim.cli.commands.requests import call_server
from kube32_sim.client import EXPLANATIONS
from kube32_sim.client.kubeconfig import find_access
from kube32_sim.options import OptionError

SHORT_NAMES = {
    "Pod": "po",
    "Deployment": "deploy",
    "ReplicaSet": "rs",
    "ReplicationController": "rc",
    "StatefulSet": "sts",
    "DaemonSet": "ds",
    "Job": "job",
    "CronJob": "cj",
    "Service": "svc",
    "Node": "no",
    "Device": "dev",
    "FirmwareRollout": "fwr",
}
MAX_NODES = 10  # above this, nodes are counted by reason instead of listed


def run(parsed: argparse.Namespace) -> int:
    """Print the explanation for an object and return the exit code."""
    kind, name = _parse_target("/".join(parsed.target))  # As in kubectl, `KIND NAME` means `KIND/NAME`.
    access = find_access(parsed.server, parsed.kubeconfig, context=parsed.context)
    namespace = parsed.namespace or access.namespace or "default"
    target = {"namespace": namespace, "name": name} | ({"uid": parsed.uid} if parsed.uid else {})
    spec = {"pod": target} if kind == "Pod" else {"object": {"kind": kind, **target}}
    body = {"apiVersion": API_VERSION, "kind": "Explanation", "spec": spec}
    explanation = call_server(
        access,
        lambda client: client.create(EXPLANATIONS, "", body),
        lambda error: _explain_error(access.server, error),
        foreign_server_message=(
            f"why needs a simulator, and {access.server} is not kube32-sim; select one with --kubeconfig or --server, "
            "or save a snapshot of this cluster and load it into one"
        ),
    )
    _use_own_kubeconfig(explanation["status"], access.commands)
    write_stdout(_render(explanation, parsed.output, access.commands))
    return 0


def _use_own_kubeconfig(status: JsonObject, commands: Commands) -> None:
    """Let the advised commands connect as this one did. The server does not know our kubeconfig, and need not."""
    if advised := status.get("kubectl"):
        status["kubectl"] = commands.kubectl()
        for name in status.keys() & FIELDS_WITH_COMMANDS:
            status[name] = [line.replace(advised, status["kubectl"]) for line in status[name]]


def _parse_target(argument: str) -> tuple[str, str]:
    """Return the kind and name in an argument such as `deploy/web`, `deployment.apps/web` or `web`."""
    prefix, slash, name = argument.rpartition("/")
    alias = prefix.lower().removesuffix(".apps").removesuffix(".batch").removesuffix(".kube32.io") if slash else "pod"
    kinds = [kind for kind, short in SHORT_NAMES.items() if alias in (short, kind.lower(), f"{kind.lower()}s")]
    if alias in ("ns", "namespace", "namespaces"):
        raise OptionError(
            f"{argument}: why does not explain namespaces; a deleted one waits for its pods, so ask about one of those"
        )
    if not kinds:
        raise OptionError(f"{argument}: the kind must be one of {', '.join(SHORT_NAMES).lower()}")
    if not name:
        raise OptionError(f"{argument!r} is missing a {kinds[0].lower()} name; use {kinds[0].lower()}/NAME")
    return kinds[0], name


def _explain_error(server: str, error: ApiError) -> str:
    if error.code == 404 and "recorded history" not in error.message:
        return f"{server} cannot explain pods: it is not kube32-sim, or its version is too old"
    return error.message if error.code == 404 else ""


def _render(explanation: JsonObject, output: str, commands: Commands) -> str:
    if output:
        return format_document(explanation, output)
    status = explanation["status"]
    target = status.get("object") or status["pod"]
    causes = status.get("causes", [])
    location = f" in {target['namespace']}" if target.get("namespace") else ""
    lines = [f"{target.get('kind', 'Pod').lower()}/{target['name']}{location}: {status.get('summary', '')}", ""]
    if problems := status.get("problems"):
        lines += ["Problems:", *(f"     {problem}" for problem in problems), ""]
    if upcoming := status.get("upcoming"):
        lines += ["Due next:", *(f"     {line}" for line in upcoming), ""]
    for log in status.get("logs", []):
        lines.append(f"Last log lines of container {log['container']} in pod {log['pod']}:")
        lines += [*(f"     {line}" for line in log["lines"]), ""]
    now = parse_time(status["now"])
    shown = [number for number, cause in enumerate(causes) if not cause.get("collapsed")]
    lines += ["History, oldest step first:"] if shown else []
    lines += [line for number in shown for line in _format_cause(number, causes[number], target["uid"], now)]
    if len(shown) < len(causes):
        lines.append(f"Note: {len(shown)} of {len(causes)} steps are shown; use -o yaml to see the older ones.")
    lines += _format_node_reasons(status, commands)
    if containers := status.get("containers"):
        lines += ["", *(f"Container {container['name']}: {container['message']}." for container in containers)]
    lines += [f"Hint: {hint}." for hint in status.get("hints", [])]
    lines += [f"Note: {note}." for note in status.get("notes", [])]
    return "\n".join(map(escape_unprintable, lines)) + "\n"


def _format_cause(number: int, cause: JsonObject, uid: str, now: float) -> list[str]:
    """Format a cause as two lines: what happened, when and why, and then who did it and how."""
    timestamp = parse_time(cause["time"])
    subject = cause.get("about", {})
    age = format_duration(max(0, round(now - timestamp)))
    kind = subject.get("kind", "").lower()
    reference = f"{kind}/{subject.get('name', '')}"
    place = "" if subject.get("uid") == uid else f" ({reference})"
    facts = [f"{cause['reason']}{place}"]
    if because := [str(index + 1) for index in cause.get("because", [])]:
        facts.append(f"as a result of {'step' if len(because) == 1 else 'steps'} {' and '.join(because)}")
    if cause.get("source", "Recorded") != "Recorded":
        facts.append(f"inferred from {'an event' if cause['source'] == 'Event' else 'the pod itself'}")
    if cause.get("count"):
        facts.append(f"{cause['count']} times since {format_rfc3339(parse_time(cause['firstTime']))}")
    heading = f"{number + 1:>3}  {format_rfc3339(timestamp)} ({age} ago)  {', '.join(facts)}"
    message = cause.get("message", "")
    author = "" if cause["actor"] in message else f"{cause['actor']}: "
    return [heading, f"     {author}{message}"]


def _format_node_reasons(status: JsonObject, commands: Commands) -> list[str]:
    nodes = status.get("nodes", [])
    if not nodes:
        return []
    pod = f"{status['pod']['namespace']}/{status['pod']['name']}"
    lines = ["", f"Current result per node (`{commands.kube32_sim('preview', '--explain', pod)}` looks for a fix):"]
    if len(nodes) <= MAX_NODES and not status.get("nodesLeftOut"):
        return lines + [f"     {line}" for line in format_table([(node["name"], node["reason"]) for node in nodes])]
    for reason, count in Counter(node["reason"] for node in nodes).most_common():
        names = [node["name"] for node in nodes if node["reason"] == reason]
        lines.append(f"     {pluralize(count, 'node')}: {reason} ({format_names(names)})")
    return lines + ([f"     and {status['nodesLeftOut']} more"] if status.get("nodesLeftOut") else [])
