"""Parse `--controllers`."""

from __future__ import annotations

from kube32_sim.options.errors import OptionError, format_choices, format_invalid_value

CONTROLLER_NAMES = (
    "scheduler",
    "node-lifecycle",
    "deployment",
    "replicaset",
    "replicationcontroller",
    "statefulset",
    "persistentvolume-binder",
    "ephemeral-volume",
    "daemonset",
    "job",
    "cronjob",
    "horizontalpodautoscaling",
    "endpoints",
    "garbage-collector",
    "namespace",
    "serviceaccount",
    "pod-garbage-collector",
    "root-ca-cert-publisher",
    "service-lb",
)
"""Values of --controllers."""


def parse_controllers(selection: str) -> frozenset[str]:
    """Return the controllers that a `--controllers` list enables.

    As in kube-controller-manager, `*` enables all, `a` enables one and `-a` disables one. `none` disables all.
    """
    words = [word.strip() for word in selection.split(",") if word.strip()]
    if words == ["none"]:
        return frozenset()
    for word in words:
        if word != "*" and word.removeprefix("-") not in CONTROLLER_NAMES:
            raise OptionError(format_invalid_value("--controllers", word, format_choices(CONTROLLER_NAMES)))
    disabled = {word[1:] for word in words if word.startswith("-")}
    enabled = set(CONTROLLER_NAMES) - disabled if "*" in words else set()
    return frozenset(enabled | {word for word in words if word in CONTROLLER_NAMES})
