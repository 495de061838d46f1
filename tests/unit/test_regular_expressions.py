"""Test that the product's regular expressions work on every supported Python."""

import re

from tests.support.servers import CLONE

# The lookbehind skips the characters `()*+` in a character class.
POSSESSIVE_GROUP = re.compile(r"(?<!\()\)[*+?]\+")


def test_no_group_has_a_possessive_quantifier() -> None:
    """Debian 12's Python 3.11.2 matches `(...)*+` wrongly if the group fails partway. Write `(?>(...)*)` instead."""
    paths = [*CLONE.glob("kube32_sim/**/*.py"), *CLONE.glob("controllers/**/*.py")]
    assert [path.name for path in paths if POSSESSIVE_GROUP.search(path.read_text(encoding="utf-8"))] == []
