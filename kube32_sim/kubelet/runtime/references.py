"""Expand the `$(VAR)` references in a container's variables, command line and sub-paths.

Follows `third_party/forked/golang/expansion` of Kubernetes 1.36. Each variable can repeat earlier ones, so a small
manifest could expand to any size. A kubelet refuses to start such a container. The functions here keep to the limit
too, because a ConfigMap can grow after that check.
"""

import re
from collections.abc import Iterable, Mapping, Sequence

# A kubelet cannot send a larger request to its container runtime. Linux starts no program with more than 6 MiB.
MAX_EXPANDED_CHARACTERS = 16 << 20
TOO_LARGE_MSG = (
    f"the container's variables and $(VAR) references exceed the simulator's limit of {MAX_EXPANDED_CHARACTERS >> 20} "
    "MiB once they are expanded"
)

_REFERENCE = re.compile(r"\$\$|\$\(([^)]*)\)")

Variables = Mapping[str, str | None]


def _split_after_references(text: str) -> tuple[str, str]:
    """Split a text after its last `)`. Beyond that, `_REFERENCE` would search to the end again for each `$(`."""
    head, parenthesis, tail = text.rpartition(")")
    return head + parenthesis, tail


def list_references(text: str) -> list[str]:
    """Return the name in each `$(NAME)`."""
    return list(filter(None, _REFERENCE.findall(_split_after_references(text)[0])))


def count_inserted_characters(words: Iterable[str], variables: Variables) -> int:
    """Return the total length of the values that expanding some words would insert."""
    return sum(len(variables.get(name) or "") for word in words for name in list_references(word))


def expand_references(text: str, variables: Variables) -> str:
    """Replace `$(NAME)` with the variable's value and `$$` with `$`. Keep references to other variables."""
    return expand_words([text], variables)[0]


def expand_words(words: Sequence[str], variables: Variables) -> list[str]:
    """Expand the references in each word, or in none if together they would exceed the limit."""
    if count_inserted_characters(words, variables) > MAX_EXPANDED_CHARACTERS:
        return list(words)

    def expand(match: re.Match[str]) -> str:
        value = "$" if match[1] is None else variables.get(match[1])
        return match[0] if value is None else value

    parts = map(_split_after_references, words)
    return [_REFERENCE.sub(expand, head) + tail.replace("$$", "$") for head, tail in parts]


def find_expansion_obstacle(words: Sequence[str], variables: Variables) -> str:
    """Return why some words cannot be expanded, as a clause that can follow "because", or ""."""
    if count_inserted_characters(words, variables) > MAX_EXPANDED_CHARACTERS:
        return TOO_LARGE_MSG
    names = (name for word in words for name in list_references(word))
    return next((f"the value of $({name}) is unknown" for name in names if variables.get(name, "") is None), "")
