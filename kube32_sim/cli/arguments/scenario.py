"""Arguments of `kube32-sim scenario`."""

from __future__ import annotations

from kube32_sim.cli.arguments.parser import Commands, add_command, add_output_option


def add_parser(commands: Commands) -> None:
    parser = add_command(
        commands,
        "scenario",
        "Run YAML test scenarios of timed actions and assertions",
        usage="FILE... [OPTION]...",
        details=[
            "Each scenario runs in its own simulator on a virtual clock.",
            "Exit status: 0 if all scenarios pass, 1 if any fails.",
        ],
        examples={
            "Run one scenario": "lost-board.scenario.yaml",
            "Run a directory of scenarios and write a report": "scenarios/ --junit report.xml",
        },
    )
    parser.add_argument(
        "files", nargs="+", metavar="FILE", help="Scenario file, or a directory of `*.scenario.yaml` files."
    )
    parser.add_argument("--check", action="store_true", help="Validate the files without running them.")
    parser.add_argument("--junit", default="", metavar="FILE", help="Also write a JUnit XML report to this file.")
    add_output_option(parser)
    parser.add_argument("-q", "--quiet", action="store_true", help="Report only the scenarios that fail.")
