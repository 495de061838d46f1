"""Send the writes of tests/conformance/kube32/blank_fields to kube32 0.2, and save which of them it refuses.

KUBE32_BIN names its host simulator, as for `tools.record_kube32`.
"""

import argparse
import logging
import sys

from tests.conformance.kube32.blank_fields.cases import Case, list_all_cases, list_seeded_cases, play
from tests.conformance.kube32.blank_fields.comparison import (
    find_missing_refusals,
    find_needless_refusals,
    save_refusals,
)
from tests.conformance.kube32.server import WITHOUT_RETRIES, Server
from tools.record_kube32 import isolate_program, play_on_new_server, read_firmware


def main(arguments: list[str]) -> None:
    parser = argparse.ArgumentParser(prog="python -m tools.record_blank_fields", description=__doc__)
    parser.add_argument("--all", action="store_true", help="Save nothing, but compare each change with every verb.")
    options = parser.parse_args(arguments)
    build_server = isolate_program(parser)
    if read_firmware(build_server) != "0.2":
        parser.error("KUBE32_BIN must be release 0.2")
    cases = list_all_cases() if options.all else list_seeded_cases()
    refused: set[Case] = set()

    def collect(server: Server) -> None:
        refused.update(case for case, response in play(server, cases).items() if response.code >= 400)

    play_on_new_server(build_server, WITHOUT_RETRIES, collect)
    print(f"kube32 refuses {len(refused)} of {len(cases)} writes")
    if not options.all:
        save_refusals(cases, refused)
        return
    logging.getLogger("kube32_sim.warnings").disabled = True
    differences = [
        *(f"only kube32 refuses: {label}" for label in find_missing_refusals(sorted(refused, key=str))),
        *(f"only we refuse: {label}" for label in find_needless_refusals([c for c in cases if c not in refused])),
    ]
    if differences:
        sys.exit("\n".join(differences))


if __name__ == "__main__":
    main(sys.argv[1:])
