"""Replace the values that differ between runs with the placeholders that `tests/conformance/shapes.py` matches."""

import re
from collections.abc import Mapping
from typing import Any

from tests.conformance.normalization import normalize_body, resolve, segments
from tests.conformance.shapes import SHAPES, is_recent

_AGE_COLUMNS = ("Age", "Last Seen", "First Seen", "Last Schedule")
# These parts of messages come from Go's parsers, quote a whole object, or depend on other writes.
_VARIABLE_TEXTS = {
    r"(Object 'Kind' is missing in )'[\s\S]*$": r"\1<any>",
    r'(Invalid value: )"\{\\"[\s\S]*\}": ': r'\1"<any>": ',
    r"(?<!contains )invalid character '.*$": "<any>",
    r"(continue key is not valid: ).*$": r"\1<any>",
    r'in scheme "[^"]*"': 'in scheme "<any>"',
    r"(too old resource version: )\d+ \(\d+\)": r"\1<rv> (<rv>)",
    r"(Too large resource version: )\d+(, current: )\d+": r"\1<rv>\2<rv>",
    r"(does not match the ResourceVersion in record \()\d+\)": r"\1<rv>)",
    r"(ResourceVersion in precondition: )\d+(, ResourceVersion in object meta: )\d+": r"\1<rv>\2<rv>",
}
_SHAPES_BY_FIELD = {"continue": "continue", "token": "token", "nodePort": "port", "healthCheckNodePort": "port"}


def _has_shape(value: Any, shape: str) -> bool:
    return isinstance(value, str | int) and re.fullmatch(SHAPES[shape], str(value)) is not None


class Placeholders:
    """The placeholders of one case. A value keeps its number, as in `<uid:2>`, through all of the case's responses."""

    def __init__(self, namespace: str, suffix: str) -> None:
        self._namespace = namespace
        self._suffix = suffix
        self._numbered: dict[str, dict[str, str]] = {"uid": {}, "rv": {}, "ip": {}}
        self._generated_names: dict[str, str] = {}
        self._columns: list[str] = []  # In a watch, only the first Table defines them.

    def replace_in_body(self, body: Any, step: Mapping[str, Any]) -> Any:
        """Return the parts of a response body or watch event that a step compares, with placeholders."""
        self._collect_allocated_values(body)
        root = {"body": self._replace(normalize_body(body, step))}
        for pointer, pattern in step.get("mask", {}).items():
            path = f"/body{pointer}"
            if isinstance(text := resolve(root, path), str):
                parent = resolve(root, path.rpartition("/")[0])
                key = segments(path)[-1]
                parent[int(key) if isinstance(parent, list) else key] = re.sub(pattern, "<any>", text)
        return root["body"]

    def replace_in_text(self, text: str) -> str:
        for shape in ("time", "microtime"):
            if _has_shape(text, shape) and is_recent(text):
                return f"<{shape}>"
        for pattern, replacement in _VARIABLE_TEXTS.items():
            text = re.sub(pattern, replacement, text)
        for name, replacement in self._generated_names.items():
            text = text.replace(name, replacement)
        text = text.replace(self._namespace, "${ns}").replace(self._suffix, "${sfx}")
        text = re.sub(SHAPES["uid"], lambda match: self._assign_number("uid", match[0]), text)
        return re.sub(SHAPES["ip"], lambda match: self._numbered["ip"].get(match[0], match[0]), text)

    def _assign_number(self, shape: str, value: str) -> str:
        known = self._numbered[shape]
        return known.setdefault(value, f"<{shape}:{len(known) + 1}>")

    def _collect_allocated_values(self, value: Any) -> None:
        """Remember generated names and cluster IPs, which look like fixed values in any other field."""
        if isinstance(value, list):
            for item in value:
                self._collect_allocated_values(item)
        elif isinstance(value, dict):
            prefix, name = value.get("generateName"), value.get("name")
            if isinstance(prefix, str) and re.fullmatch(re.escape(prefix) + SHAPES["rand"], str(name)):
                self._generated_names[str(name)] = f"{prefix}<rand>"
            if _has_shape(value.get("clusterIP"), "ip"):
                self._assign_number("ip", value["clusterIP"])
            self._collect_allocated_values(list(value.values()))

    def _replace(self, value: Any) -> Any:
        if isinstance(value, str):
            return self.replace_in_text(value)
        if isinstance(value, list):
            return [self._replace(item) for item in value]
        if not isinstance(value, dict):
            return value
        if value.get("columnDefinitions"):
            self._columns = [column["name"] for column in value["columnDefinitions"]]
        # The version of a list or bookmark also counts unrelated writes, so it gets no number.
        is_list = str(value.get("kind")).endswith(("List", "Table"))
        if is_list or value.get("type") == "BOOKMARK":
            metadata = resolve(value, "/metadata" if is_list else "/object/metadata")
            if _has_shape(resolve(metadata, "/resourceVersion"), "rv"):
                metadata["resourceVersion"] = "<rv>"
        return {self.replace_in_text(key): self._replace_field(key, value[key]) for key in sorted(value)}

    def _replace_field(self, key: str, value: Any) -> Any:
        name = key.rpartition("/")[2]  # After a step's `pick`, the keys are JSON pointers.
        if name == "cells" and self._columns:
            return [self._replace_cell(cell, column) for cell, column in zip(value, self._columns, strict=True)]
        if name == "resourceVersion" and _has_shape(value, "rv"):
            return self._assign_number("rv", value)
        if name in _SHAPES_BY_FIELD and _has_shape(value, _SHAPES_BY_FIELD[name]):
            return f"<{_SHAPES_BY_FIELD[name]}>"
        return self._replace(value)

    def _replace_cell(self, cell: Any, column: str) -> Any:
        if not isinstance(cell, str):
            return cell
        if column == "Cluster-IP" and _has_shape(cell, "ip"):
            return self._assign_number("ip", cell)
        # A duration of years belongs to a Job that has a fixed start time and is still running.
        if _has_shape(cell, "age") and (column in _AGE_COLUMNS or (column == "Duration" and "y" in cell)):
            return "<age>"
        text = re.sub(rf"\({SHAPES['age']} ago\)", "(<age> ago)", self.replace_in_text(cell))
        return re.sub(rf"(?<=\d:){SHAPES['port']}(?=/)", "<port>", text)
