"""Look up a scheduling algorithm by name."""

import json
import logging
from collections.abc import Callable
from typing import TYPE_CHECKING

from kube32_sim.options import BASELINE, Firmware, OptionError
from kube32_sim.options.values import ConfigDocument
from kube32_sim.scheduler.interface import SchedulingAlgorithm
from kube32_sim.scheduler.kube32.algorithm import Kube32Algorithm

if TYPE_CHECKING:
    from kube32_sim.scheduler.kubernetes.profiles import SchedulerConfig

log = logging.getLogger(__name__)


def load_algorithm(name: str, firmware: Firmware = BASELINE) -> type[SchedulingAlgorithm]:
    """Return the algorithm for a validated `--scheduler-profile` value. Only that one is imported, to start faster."""
    if name == "kubernetes":
        from kube32_sim.scheduler.kubernetes.algorithm import KubernetesAlgorithm

        return KubernetesAlgorithm
    if name == "kestrel":
        from kube32_sim.scheduler.kestrel.algorithm import KestrelAlgorithm

        return KestrelAlgorithm
    if firmware.scheduling.honors_constraints:
        from kube32_sim.scheduler.kube32.plugin_algorithm import Kube32PluginAlgorithm

        return Kube32PluginAlgorithm
    return Kube32Algorithm


def create_algorithm(
    name: str, document: ConfigDocument | None = None, firmware: Firmware = BASELINE, *, strict: bool = False
) -> SchedulingAlgorithm:
    """Create an algorithm. `document` is a `--scheduler-config`, whose warnings are logged."""
    if document is None:
        create: Callable[..., SchedulingAlgorithm] = load_algorithm(name, firmware)
        if name == "kestrel":
            return create(firmware, strict=strict)
        return create() if name == "kubernetes" else create(firmware)
    from kube32_sim.scheduler.kubernetes.algorithm import KubernetesAlgorithm

    config = load_scheduler_config(document)
    for warning in config.warnings:
        log.warning("--scheduler-config %s: %s", document.source, warning)
    return KubernetesAlgorithm(config)


def load_scheduler_config(document: ConfigDocument) -> SchedulerConfig:
    """Parse a `--scheduler-config`. Raise OptionError, with the file, field and reason, if it is invalid."""
    from kube32_sim.scheduler.kubernetes.config import parse_scheduler_config
    from kube32_sim.scheduler.kubernetes.config_schema import ConfigError

    try:
        return parse_scheduler_config(json.loads(document.json))
    except ConfigError as error:
        raise OptionError(f"--scheduler-config {document.source}: {error}") from None
