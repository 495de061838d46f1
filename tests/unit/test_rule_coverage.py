"""Check that the rules in docs/reference/rules.md and the `rule` test markers match."""

import re

from tests.support.servers import CLONE

RULES = CLONE / "docs/reference/rules.md"

_ROW = re.compile(r"^\| ([A-Z]+[0-9]+) \|", re.MULTILINE)
_MARK = re.compile(r"@pytest\.mark\.rule\(([^)]*)\)")


def _documented_rules() -> list[str]:
    return _ROW.findall(RULES.read_text(encoding="utf-8"))


def _tested_rules() -> set[str]:
    rules: set[str] = set()
    for path in sorted((CLONE / "tests/integration").rglob("test_*.py")):
        for arguments in _MARK.findall(path.read_text(encoding="utf-8")):
            rules.update(re.findall(r'"([^"]+)"', arguments))
    return rules


def test_every_rule_has_a_test() -> None:
    assert [rule for rule in _documented_rules() if rule not in _tested_rules()] == []


def test_every_marker_names_a_documented_rule() -> None:
    assert sorted(_tested_rules() - set(_documented_rules())) == []


def test_documented_rule_ids_are_unique() -> None:
    rules = _documented_rules()
    assert len(rules) > 70
    assert sorted(rules) == sorted(set(rules))
