"""Add a cluster to a kubeconfig file or remove it, and keep the file's other entries."""

from __future__ import annotations

from pathlib import Path

import yaml

from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.client.kubeconfig import Access, build_kubeconfig, load_kubeconfig, save_kubeconfig
from kube32_sim.testing.kind.command import KindError

_SECTIONS = ("clusters", "users", "contexts")


def edit_kubeconfig(
    path: Path, context: str, access: Access | None, *, placeholder: str, selects: bool = True
) -> JsonObject:
    """Replace the entries named `context`, or remove them if `access` is None. Return the result.

    The new context becomes the current one if `selects` is true, or if the file was empty. A file that holds the
    kubeconfig `placeholder` counts as empty.

    Raises:
        KindError, KubeconfigError: The file is invalid or cannot be written.
    """
    old = load_kubeconfig(path) if path.is_file() else {}
    if old == yaml.safe_load(placeholder):
        old = {}
    added = build_kubeconfig(access, context) if access else {}
    new = added | old
    for section in filter(new.__contains__, _SECTIONS):
        entries = old.get(section) or []
        if not isinstance(entries, list) or not all(isinstance(entry, dict) for entry in entries):
            raise KindError(f"{path} is not a kubeconfig: {section} must be a list of mappings")
        new[section] = [entry for entry in entries if entry.get("name") != context] + added.get(section, [])
    if (access and selects) or old.get("current-context") == context:
        new["current-context"] = context if access else ""
    # A suite may pass /dev/null to have no file written, and saving would replace that device.
    if new != old and not (path.is_char_device() or path.is_fifo()):
        save_kubeconfig(path, new)
    return new
