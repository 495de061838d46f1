"""Warn about container commands that look as if they might fail, because a preview does not run them."""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator

from kube32_sim.apimachinery.meta import get_nested
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.features.preview.placements import Placement

_FAILING_EXIT = re.compile(r"\bexit +[1-9]\d*\b|^(?:\S*sh -c )?(?:/usr)?(?:/bin/)?false$")


def list_script_warnings(placements: Iterable[Placement]) -> list[str]:
    """Return a warning for each command or postStart hook of a placed workload that can exit with an error."""
    pods = {item.pod.owner or f"Pod/{item.pod.name}": item.pod.obj for item in placements if item.node}
    return [
        f'{name}: the {kind} of container "{container}" is not run and is assumed to succeed, but contains "{match[0]}"'
        for name, pod in pods.items()
        for container, kind, words in _iter_commands(pod["spec"])
        if (match := _FAILING_EXIT.search(" ".join(words)))
    ]


def _iter_commands(spec: JsonObject) -> Iterator[tuple[str, str, list[str]]]:
    for container in (*(spec.get("initContainers") or ()), *spec["containers"]):
        name = container.get("name", "")
        yield name, "command", [*(container.get("command") or ()), *(container.get("args") or ())]
        yield name, "postStart hook", get_nested(container, "lifecycle.postStart.exec.command") or []
