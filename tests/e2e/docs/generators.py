"""Generate the reference pages for the commands and for the simulator's API types, and the tables of fields."""

import argparse
import re
from collections.abc import Iterator, Mapping
from typing import Any

from kube32_sim.apimachinery.group_resources import JOBS, PODS
from kube32_sim.apimachinery.schema import get_all_definitions
from kube32_sim.apimachinery.types import GroupResource
from kube32_sim.apis.builtin import build_builtin_table
from kube32_sim.apis.sim import API_VERSION, PREFIX
from kube32_sim.cli.arguments import COMMANDS, build_parser
from kube32_sim.cli.arguments.parser import SERVER_LOOKUP_HELP
from kube32_sim.features.strict.fields import Field, Table, When, get_fields
from kube32_sim.options import FIRMWARES
from tests.support.documents import markdown_table
from tests.support.fields import flatten

COMMANDS_INTRO = """# Commands

This page is generated from `kube32-sim COMMAND --help`, which also has examples. In a clone, `python3 run.py` is
equivalent to `kube32-sim`. See [Install](../install.md#use-the-command-line) for credentials and exit codes.

## Connection options

These options select the cluster that a command connects to. They do not apply to `serve`, `check-kubelet`,
`envtest` or `completion`.
"""
TYPES_INTRO = f"""# Simulator API types

Any Kubernetes client can control the simulator through the cluster-scoped resources in `{API_VERSION}`. Most of them
are computed on request, so only the kinds `Blob` and `ContainerBehavior` can be watched.

This page is generated from the resources' schemas, which `kubectl explain --recursive` shows in full. A field of type
`duration` takes a string such as `1m30s`, or a number of seconds.
"""
DURATION_HELP = " A Go duration (500ms, 15s, 1m30s) or a number of seconds."
UNEXPANDED_FIELDS = {
    "spec.pod",
    "status.pod",
    "status.object",
    "status.logs",
    "status.causes",
    "status.placements[].nodes",
    "status.placements[].victims",
    "status.workloads",
    "status.containers",
    "status.transcript",
}
TRANSFER_KINDS = {"Blob", "Snapshot"}
"""Kinds that only the simulator's own commands use, so the page omits their fields."""
DESCRIBED_ELSEWHERE = {
    "ClockAdvance": "Its `spec.duration` is required, and its `status` is that of a [Clock](#clock).",
    "ContainerBehavior": "[Containers](containers.md#containerbehavior) shows each field.",
}
GUIDES = {
    "serve": "server.md",
    "kubelet": "server.md#run-several-replicas",
    "check-kubelet": "external-kubelet.md#check-the-script",
    "preview": "preview.md",
    "why": "why.md",
    "faults": "faults.md",
    "snapshot": "server.md#save-and-load-snapshots",
    "envtest": "kubernetes.md#replace-envtest",
}
"""The how-to guide of a command, which the page links to for examples."""
ARGUMENT_COLUMNS = ("Argument", "Description")
WARNING_TIMES = {
    When.NEVER: "No",
    When.IN_REQUEST: "Yes",
    When.ALWAYS: "Yes",
    When.WITH_MODULE: "For a module",
    When.WITH_STRICT: "In strict mode",
}


def render_commands() -> str:
    parsers = _subcommands(build_parser())
    connection = [
        row for row in _arguments(parsers["why"]) if row[0].startswith(("`--server", "`--kubeconfig", "`--context"))
    ]
    parts = [COMMANDS_INTRO, markdown_table(ARGUMENT_COLUMNS, connection)]
    serve = list(_arguments(parsers["serve"]))
    for name in COMMANDS:
        shared = [] if name == "serve" else serve
        parts += _render_command(f"kube32-sim {name}", parsers[name], "##", connection, shared)
    return "\n".join(parts)


def _subcommands(parser: argparse.ArgumentParser) -> dict[str, argparse.ArgumentParser]:
    return next((action.choices for action in parser._actions if isinstance(action, argparse._SubParsersAction)), {})


def _render_command(
    title: str, parser: argparse.ArgumentParser, heading: str, connection: list[list[str]], shared: list[list[str]]
) -> Iterator[str]:
    paragraphs = (str(parser.description) % {"prog": title}).split("\n\n")
    paragraphs = [text for text in paragraphs if text.split() != SERVER_LOOKUP_HELP.split()]
    yield "\n\n".join([f"{heading} `{title}`", *paragraphs]) + "\n"
    guide = GUIDES.get(title.split()[1])
    if guide and heading == "##":
        yield f"For examples, see [the guide](../how-to/{guide}).\n"
    if subcommands := _subcommands(parser):
        for name, subparser in subcommands.items():
            if subparser.prog.endswith(f" {name}"):  # Skip aliases.
                yield from _render_command(f"{title} {name}", subparser, heading + "#", connection, shared)
        return
    yield f"```text\n{' '.join(parser.format_usage().split()).removeprefix('usage: ')}\n```\n"
    rows = list(_arguments(parser))
    if all(row in rows for row in connection):
        rows = [row for row in rows if row not in connection]
    if repeated := [row[0] for row in rows if row in shared]:
        rows = [*(row for row in rows if row not in shared), [", ".join(repeated), "As for `serve`."]]
    if rows:
        yield markdown_table(ARGUMENT_COLUMNS, rows)


def _arguments(parser: argparse.ArgumentParser) -> Iterator[list[str]]:
    # The table leaves out the headings of the help, so each row repeats the mark of its heading.
    provisional_groups = [group for group in parser._action_groups if str(group.title).endswith("(provisional)")]
    for action in parser._actions:
        if isinstance(action, argparse._HelpAction) or action.help == argparse.SUPPRESS:
            continue
        description, _, default = (str(action.help or "") % {"default": action.default}).partition(" (default: ")
        if any(action in group._group_actions for group in provisional_groups):
            description = re.sub(r"\.(?= |$)", " (provisional).", description, count=1)
        names = list(action.option_strings) or [str(action.metavar or action.dest)]
        if action.option_strings and action.nargs != 0:
            names[-1] += f" {action.metavar or action.dest.upper()}"
        # The site does not wrap code, so a column of defaults would push the descriptions off the page.
        if default := default.removesuffix(")"):
            description += f" Default: {default}." if " " in default else f" Default: `{default}`."
        yield [", ".join(f"`{name}`" for name in names), " ".join(description.split())]


def render_api_types() -> str:
    parts = [TYPES_INTRO]
    for kind, (description, rows) in describe_api_types().items():
        parts.append(f"## {kind}\n\n{description}\n")
        if kind in DESCRIBED_ELSEWHERE:
            parts.append(f"{DESCRIBED_ELSEWHERE[kind]}\n")
        elif kind not in TRANSFER_KINDS:
            parts.append(markdown_table(("Field", "Type", "Description"), rows))
    return "\n".join(parts)


def describe_api_types() -> dict[str, tuple[str, list[list[str]]]]:
    """Return the description of each of the simulator's kinds, and the table rows for its fields."""
    build_builtin_table()  # Some schemas are registered by the modules that define the table's types.
    schemas = {key: schema for key, schema in get_all_definitions().items() if key.startswith(PREFIX)}
    kinds = {}
    for key, schema in sorted(schemas.items()):
        if "x-kubernetes-group-version-kind" not in schema or key.endswith("List"):
            continue
        roots = [name for name in ("spec", "status") if name in schema["properties"]]
        rows = [row for name in roots for row in _fields(name, schema["properties"][name], schemas, set())]
        kinds[key.removeprefix(f"{PREFIX}.")] = schema["description"], rows
    return kinds


def _fields(path: str, schema: dict[str, Any], schemas: dict[str, Any], seen: set[str]) -> Iterator[list[str]]:
    """Yield table rows for a field and its descendants. Built-in Kubernetes types are not expanded."""
    reference = _reference(schema)
    if reference and reference in seen:
        return
    resolved = schemas.get(reference, schema)
    if "." in path:
        description = " ".join(schema.get("description", "").split())
        kind = "duration" if DURATION_HELP in description else _type_name(resolved, reference)
        yield [f"`{path}`", kind, description.replace(DURATION_HELP, "")]
    if path in UNEXPANDED_FIELDS:
        return
    items = resolved.get("items", {})
    if items:
        path, resolved = f"{path}[]", schemas.get(_reference(items), items)
    for name, child in resolved.get("properties", {}).items():
        yield from _fields(f"{path}.{name}", child, schemas, seen | {reference, _reference(items)})


def _reference(schema: dict[str, Any]) -> str:
    return str(schema.get("$ref", "")).rpartition("/")[2]


def _type_name(schema: dict[str, Any], reference: str) -> str:
    if reference and not reference.startswith(PREFIX):
        return reference.rpartition(".")[2]
    name = schema.get("type", "object")
    if isinstance(name, list):
        name = next((option for option in name if option != "null"), "object")
    items = schema.get("items", {})
    return f"[]{_type_name(items, _reference(items))}" if name == "array" else str(name)


def list_field_tables() -> Iterator[tuple[list[str], list[list[str]]]]:
    """Yield the header and the rows of each table that says what a board does with fields.

    Each kind has a table for release 0.2. A last table has the fields that older firmware treats differently.
    """
    latest = _split_by_subject(get_fields(FIRMWARES["0.2"]))
    for subject, fields in latest.items():
        yield [f"Field of {subject}", "In 0.2", "Warning"], _group_fields(fields)

    older_rows = []
    for subject, fields in _split_by_subject(get_fields(FIRMWARES["0.1"])).items():
        # A field of a template is missing from the newer table if it has become like that of a pod.
        changed = {
            path: field
            for path, field in fields.items()
            if path not in latest[subject] or latest[subject][path].effect != field.effect
        }
        older_rows += [[_capitalize(subject), *row] for row in _group_fields(changed)]
    yield ["In", "Field", "Before 0.2", "Warning"], older_rows


def _split_by_subject(tables: Mapping[GroupResource, Table]) -> dict[str, dict[str, Field]]:
    """Return the fields of each subject, such as "a container", by their paths within it."""
    pod = _strip_prefix(flatten(tables[PODS]), "spec.")
    subjects = {
        "a pod's `spec`": {path: field for path, field in pod.items() if "." not in path},
        "a container": _strip_prefix(pod, "containers."),
        "a volume": _strip_prefix(pod, "volumes."),
    }
    # A template's fields are listed only where they differ from those of a pod or a Job.
    templates = {f"template.spec.{path}": field for path, field in pod.items()}
    templates |= {f"jobTemplate.{path}": field for path, field in flatten(tables[JOBS]).items()}
    types = build_builtin_table()
    for resource, table in tables.items():
        kind = types.get_by_group_resource(resource).kind
        subject = f"an {kind}" if kind.startswith("I") else f"a {kind}"
        fields = flatten(table)
        if "spec" not in table:
            subjects[subject] = fields
        elif kind != "Pod":
            spec = _strip_prefix(fields, "spec.")
            subjects[f"{subject}'s `spec`"] = {
                path: field for path, field in spec.items() if templates.get(path) != field
            }
    return subjects


def _strip_prefix(fields: dict[str, Field], prefix: str) -> dict[str, Field]:
    return {path.removeprefix(prefix): field for path, field in fields.items() if path.startswith(prefix)}


def _group_fields(fields: dict[str, Field]) -> list[list[str]]:
    """Return one row for each group of fields with the same description. Those with a warning come first."""
    groups: dict[tuple[str, str], list[str]] = {}
    for path, field in fields.items():
        description = " ".join(f"{_capitalize(text)}." for text in (field.effect, field.remedy) if text)
        warning = _capitalize(field.other_warning) or WARNING_TIMES[field.when]
        groups.setdefault((description, warning), []).append(f"`{path}`")
    rows = [[", ".join(names), *cells] for cells, names in groups.items()]
    return sorted(rows, key=lambda row: row[2] == WARNING_TIMES[When.NEVER])


def _capitalize(text: str) -> str:
    return text if text.startswith("kube32") else text[:1].upper() + text[1:]
