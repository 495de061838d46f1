"""Arguments of `kube32-sim preview` for capacity planning."""

from __future__ import annotations

import argparse


def add_questions(parser: argparse.ArgumentParser) -> None:
    parser.add_argument(
        "--explain",
        default=None,
        metavar="POD",
        help="Suggest the smallest changes that would make this pod fit. Without -f, POD is a Pending pod in the "
        "cluster.",
    )
    parser.add_argument(
        "--how-many",
        action="store_true",
        help="Count how many more of these pods fit in addition to the existing pods. Multiple workloads are "
        "scaled in proportion.",
    )
    parser.add_argument(
        "--count",
        type=_count,
        action="append",
        default=[],
        metavar="NAME=N",
        help="With --how-many, use N instead of the replica count of the workload NAME. Can be repeated.",
    )
    parser.add_argument(
        "--survive",
        choices=("node", "zone"),
        metavar="DOMAIN",
        help="Check whether all pods still fit after the loss of any one DOMAIN: node or zone. With --how-many, "
        "count how many more pods fit in that case.",
    )


def _count(text: str) -> tuple[str, int]:
    name, _, number = text.rpartition("=")
    if not name or not (number.isascii() and number.isdigit()) or len(number) > 5:
        raise argparse.ArgumentTypeError("must be NAME=N, such as web=50, with N between 0 and 50000")
    if int(number) > 50_000:
        raise argparse.ArgumentTypeError("must be at most 50000 pods")
    return name, int(number)
