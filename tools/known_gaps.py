"""Keep the answers on which the simulator differs from a new recording in tests/conformance/known_gaps.json."""

import json
from collections.abc import Mapping
from pathlib import Path

from tests.conformance.evaluation import GAPS_FILE, MISSING_REASON, NO_GAP


def update_known_gaps(case_id: str, differing: Mapping[str, list[str]], file: Path = GAPS_FILE) -> None:
    """Print a case's differences, given by step label, and make those steps its known gap.

    If a step is new, the gap's reason is marked as missing. A test fails until someone has written it.
    """
    gaps = json.loads(file.read_bytes())
    old = gaps.pop(case_id, NO_GAP)
    for lines in differing.values():
        print(f"{case_id} differs from the simulator:", *lines, sep="\n  ")
    reason = old["reason"]
    if new_steps := [step for step in differing if step not in old["steps"]]:
        reason = f"{reason} {MISSING_REASON} for step {', '.join(new_steps)}.".lstrip()
    if MISSING_REASON in reason and differing:
        print(f"{case_id}: change the simulator, or write the reason for the difference in {file}")
    if differing:
        gaps[case_id] = {"reason": reason, "steps": list(differing)}
    file.write_text(json.dumps(gaps, indent=2, sort_keys=True) + "\n", encoding="utf-8")
