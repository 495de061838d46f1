"""Load the scenario templates in this directory, and make their random choices.

In a template, `!one` picks an item of a list, `!mostly` usually picks the first, `!some` picks up to three, and `!join`
concatenates all. A key that ends in `~` is usually omitted. `scenario.py` describes the fields of the result.
"""

from dataclasses import dataclass
from pathlib import Path
from random import Random
from typing import Any

import yaml

from kube32_sim.apimachinery.types import JsonObject


@dataclass(frozen=True)
class _Choice:
    tag: str
    items: list[Any]


class _Loader(yaml.CSafeLoader):
    """A loader that turns tagged lists into choices."""


_Loader.add_multi_constructor("!", lambda loader, tag, node: _Choice(tag, loader.construct_sequence(node, deep=True)))

TEMPLATES: dict[str, JsonObject] = {
    name: template
    for path in sorted(Path(__file__).parent.glob("*.yaml"))
    for name, template in yaml.load(path.read_text(), _Loader).items()
    if name != "anchors"
}


def expand(template: Any, random: Random) -> Any:
    """Return a JSON value with every choice of the template made."""
    match template:
        case _Choice("some", items):
            return expand(random.sample(items, random.randint(0, min(3, len(items)))), random)
        case _Choice("join", items):
            return "".join(expand(items, random))
        case _Choice(tag, items):
            return expand(items[0] if tag == "mostly" and random.random() < 0.8 else random.choice(items), random)
        case dict():
            keys = [key for key in template if not key.endswith("~") or random.random() < 0.2]
            return {key.removesuffix("~"): expand(template[key], random) for key in keys}
        case list():
            return [expand(item, random) for item in template]
    return template
