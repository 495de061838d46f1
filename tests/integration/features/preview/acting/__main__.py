"""Check many answers and count the verdicts: `python -m tests.integration.features.preview.acting FIRST_SEED COUNT`."""

import argparse
import logging
from collections import Counter
from itertools import count, islice

from tests.integration.features.preview.acting.questions import QUESTIONS, check_random_question
from tests.integration.features.preview.acting.scenarios import SETUPS

parser = argparse.ArgumentParser(description=__doc__)
parser.add_argument("first_seed", type=int)
parser.add_argument("count", type=int, help="the number of questions")
parser.add_argument("--question", choices=QUESTIONS, action="append", help="ask only this kind of question")
parser.add_argument("--scheduler", choices=SETUPS, action="append", help="ask only under this scheduler")
parsed = parser.parse_args()
logging.disable(logging.WARNING)  # The clusters warn about pods that are too large for their boards.

verdicts: dict[str, Counter[str]] = {name: Counter() for name in parsed.question or QUESTIONS}
by_scheduler: dict[str, Counter[str]] = {scheduler: Counter() for scheduler in parsed.scheduler or SETUPS}
cases = (
    (name, scheduler, seed) for seed in count(parsed.first_seed) for name in verdicts for scheduler in by_scheduler
)
try:
    for name, scheduler, seed in islice(cases, parsed.count):
        verdict, _ = check_random_question(name, scheduler, seed)
        verdicts[name][verdict] += 1
        by_scheduler[scheduler][verdict] += 1
        if verdict.startswith("wrong"):
            print(f"{verdict}: {name} {scheduler} {seed}", flush=True)
finally:  # An interrupted run still reports what it has found.
    total = sum(verdicts.values(), Counter[str]())
    for name, counts in {**verdicts, **by_scheduler, "total": total}.items():
        print(f"{name}: {dict(sorted(counts.items()))}")
# The shares of wrong answers and of races that a release may have.
LIMITS = {"wrong yes": 0.001, "wrong no": 0.001, "wrong count": 0.05, "race": 0.04}
raise SystemExit(any(total[verdict] > share * total.total() for verdict, share in LIMITS.items()))
