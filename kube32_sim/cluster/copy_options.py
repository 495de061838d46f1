"""Derive the options of a copy of a cluster from those of its template."""

from collections.abc import Mapping
from dataclasses import replace
from typing import Any

from kube32_sim.options import SERVE_OPTIONS, OptionError, ServeOptions

# A copy must not write to its template's kubeconfig or store. It already has the contents of the last two files, as
# objects and rules, and reading them again would undo later changes.
_NOT_INHERITED = ("kubeconfig", "store", "etcd", "election", "container_behaviors", "local_programs")
# These options take effect only when a store is created.
_FIXED = ("profile", "firmware", "snapshot", "start_time", "store")


def derive_copy_options(template: ServeOptions, overrides: Mapping[str, Any]) -> ServeOptions:
    """Return the options of a copy, or raise OptionError if an override conflicts with the template."""
    defaults = {name: SERVE_OPTIONS[name].default for name in _NOT_INHERITED}
    inherited = replace(template, **defaults, port=0)
    for name in _FIXED:
        value = getattr(inherited, name)
        if name in overrides and _changes_store(inherited, name, overrides[name]):
            raise OptionError(
                f"a copy cannot change {name} from {value!r} to {overrides[name]!r}; set it for the template"
            )
    chosen = {
        "profile": template.profile,
        "scheduler_profile": template.profile_choice.scheduler,
        "scheduler_config": None,
    }
    if any(overrides.get(name) not in (None, current) for name, current in chosen.items()):
        # As at a restart, the new choice replaces the old one, even if that was made with another option.
        system = template.profile_choice.system
        inherited = replace(inherited, profile=system, scheduler_profile=None, scheduler_config=None)
    return replace(inherited, **overrides)


def _changes_store(options: ServeOptions, name: str, value: Any) -> bool:
    if name == "profile":  # A restart can change between kube32 and kestrel, which differ only in the scheduler.
        return ServeOptions(profile=value).profile_choice.system != options.profile_choice.system
    return bool(SERVE_OPTIONS[name].resolve(value) != getattr(options, name))
