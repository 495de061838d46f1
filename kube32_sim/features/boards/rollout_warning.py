"""Warn about a second FirmwareRollout, which works here but not on real boards."""

from kube32_sim.apimachinery.group_resources import FIRMWARE_ROLLOUTS
from kube32_sim.apimachinery.meta import get_name
from kube32_sim.apimachinery.output.terminal import format_noun_and_names
from kube32_sim.apiserver.registry.write import KindHook, Write
from kube32_sim.storage.interface import Store


class RolloutWarningHook(KindHook):
    """Hook that warns when a FirmwareRollout is created while another exists."""

    resources = (FIRMWARE_ROLLOUTS,)

    def __init__(self, store: Store) -> None:
        self._store = store

    async def commit(self, write: Write) -> None:
        existing = [stored.name for stored in self._store.list(FIRMWARE_ROLLOUTS)]
        if not existing or get_name(write.obj) in existing:
            return
        write.warnings.append(
            "kube32 acts only on the oldest FirmwareRollout, even a finished one, so real boards would mark this one "
            f"Failed; delete {format_noun_and_names('rollout', existing)} before you create another"
        )
