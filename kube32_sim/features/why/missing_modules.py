"""Describe the embedded modules for which the scheduler finds no board."""

from collections.abc import Iterable

from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.kube32 import modules
from kube32_sim.options import Firmware
from kube32_sim.scheduler.cache import get_scheduled_condition
from kube32_sim.scheduler.kube32.plugins import REASON_MODULE


def describe_missing_modules(pods: Iterable[JsonObject], firmware: Firmware) -> list[str]:
    """Return a line with a remedy for each image that keeps one of the pods off a node."""
    waiting = (pod for pod in pods if REASON_MODULE in get_scheduled_condition(pod).get("message", ""))
    return list(dict.fromkeys(_describe(pod, firmware) for pod in waiting))


def _describe(pod: JsonObject, firmware: Firmware) -> str:
    image = modules.get_image(pod)
    source = modules.find_module_source(pod, firmware.modules)
    if source.kind == "missing":
        return modules.explain_missing_module(image, source, firmware.modules)
    return f"image {image}: some nodes do not list it in status.images; use a module and a digest that they list"
