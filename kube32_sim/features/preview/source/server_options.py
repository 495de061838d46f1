"""Pass the options of a simulator that affect previews to the command line, in an annotation of its Clock.

`snapshot save` copies the annotation to the header of the file.
"""

import json
from dataclasses import fields

from kube32_sim.apimachinery.meta import get_nested
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.sim import PREVIEW_OPTIONS_ANNOTATION
from kube32_sim.options import BASELINE, FIRMWARES, CommandError, ServeOptions

INHERITED_OPTIONS = (
    "default_toleration_seconds",
    "disable_admission_plugins",
    "enable_admission_plugins",
    "firmware",
    "storage_provisioners",
    "strict",
)
"""The options that the copy of a cluster takes from the simulator that it copies."""
_PLAIN_OPTIONS = (*INHERITED_OPTIONS, "controllers")


def publish_options(options: ServeOptions) -> dict[str, str]:
    """Return the Clock's annotations, which are empty if all options that affect previews have their defaults."""
    changed = {
        option.name: getattr(options, option.name)
        for option in fields(options)
        if option.name in _PLAIN_OPTIONS and getattr(options, option.name) not in (option.default, BASELINE.name)
    }
    if options.scheduler_config is not None:
        changed["scheduler_config"] = json.loads(options.scheduler_config.json)
    return {PREVIEW_OPTIONS_ANNOTATION: json.dumps(changed)} if changed else {}


def read_options(source: JsonObject) -> JsonObject:
    """Return the `ServeOptions` keywords that `publish_options` published, except those unknown to this version."""
    annotations = get_nested(source, "metadata.annotations") or {}
    try:
        published = dict(json.loads(annotations.get(PREVIEW_OPTIONS_ANNOTATION, "{}")))
    except AttributeError, TypeError, ValueError:
        raise CommandError(f"the annotation {PREVIEW_OPTIONS_ANNOTATION} is not a JSON object; remove it") from None
    if published.get("firmware", BASELINE.name) not in tuple(FIRMWARES):
        raise CommandError(f"the cluster has the unknown firmware {published['firmware']!r}; upgrade kube32-sim")
    # `ServeOptions` would take a string as the name of a file on this machine.
    if not isinstance(published.get("scheduler_config", {}), dict):
        raise CommandError(
            f"scheduler_config in the annotation {PREVIEW_OPTIONS_ANNOTATION} is not a JSON object; remove it"
        )
    return {name: published[name] for name in (*_PLAIN_OPTIONS, "scheduler_config") if name in published}
