"""Arguments of `kube32-sim serve`."""

import argparse
from typing import Any

from kube32_sim.cli.arguments.flags import add_flag
from kube32_sim.cli.arguments.parser import Commands, add_command, add_help_all_option
from kube32_sim.options import SERVE_OPTIONS, ServeOptions
from kube32_sim.options.declaration import Section, get_options
from kube32_sim.options.values import Group

DEFAULT_PORT = 6443  # Only this command has a fixed port. A cluster that Python starts takes a free one.


def add_parser(commands: Commands) -> None:
    parser = add_command(
        commands,
        "serve",
        "Run the API server, controllers and simulated nodes",
        usage="[OPTION]...",
        details=[
            "--help shows the common options, and --help-all shows all of them.",
            "A DURATION is a value such as 500ms, 15s or 1m30s. A bare number means seconds, except that "
            "--reconcile-interval, --lease-interval, --not-ready-timeout and --eviction-timeout take milliseconds, "
            "as in kube32.",
        ],
        examples={
            "Start a cluster with two nodes": "",
            "Start five C3 boards on a free port": "--port 0 --kubeconfig ./kubeconfig --nodes 5 --board esp32-c3",
            "Mix node types": "--nodes esp32-s3=20,esp32-c3=5",
            "Schedule with taints, affinity and preemption": "--profile kestrel",
            "Persist objects across restarts": "--store sqlite:cluster.db",
            "Accept authenticated remote clients": "--host 0.0.0.0 --tls-self-signed --token-file tokens.csv",
            "Simulate only a Kubernetes API server": "--profile kubernetes --controllers none --nodes 0",
        },
    )
    sections = {section: parser.add_argument_group(section.value) for section in Section}
    advanced = set()
    options = {**SERVE_OPTIONS, "port": SERVE_OPTIONS["port"]._replace(default=DEFAULT_PORT)}
    for name, option in options.items():
        members = get_options(option.type.options_class) if isinstance(option.type, Group) else {name: option}
        for member_name, member in members.items():
            action = add_flag(sections[option.section], member_name, member)
            if not member.common:
                advanced.add(action)
    add_help_all_option(parser, advanced)


def build_serve_options(parsed: argparse.Namespace) -> ServeOptions:
    """Return the options that the parsed flags select. Raise OptionError if they are invalid."""
    values: dict[str, Any] = {}
    for name, option in SERVE_OPTIONS.items():
        if isinstance(option.type, Group):
            group = option.type.options_class
            values[name] = group(**{member: getattr(parsed, member) for member in get_options(group)})
        else:
            values[name] = getattr(parsed, name)
    return ServeOptions(**values)
