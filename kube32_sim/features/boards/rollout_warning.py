"""Warn about a second FirmwareRollout, which works here but not on real boards."""

from kube32_sim.apimachinery.group_resources import FIRMWARE_ROLLOUTS
from kube32_sim.apimachinery.meta import get_name
from kube32_sim.apimachinery.output.terminal import format_noun_and_names
from kube32_sim.apimachinery.resources import ResourceType
from kube32_sim.apiserver.registry.write import KindHook, Write
from kube32_sim.storage.interface import Store


class RolloutWarningHook(KindHook):
    """Hook that warns when a FirmwareRollout is created while another exists."""

    def __init__(self, store: Store) -> None:
        self._store = store

    def applies_to(self, resource_type: ResourceType) -> bool:
        return resource_type.group_resource == FIRMWARE_ROLLOUTS

    async def commit(self, write: Write) -> None:
        existing = [stored.name for stored in self._store.list(FIRMWARE_ROLLOUTS)]
        if not existing or get_name(write.obj) in existing:
            return
        _, *others = sorted([*existing, get_name(write.obj)])
        warning = (
            "kube32 acts only on the first FirmwareRollout by name, even a finished one, so real boards would mark "
            f"{format_noun_and_names('rollout', others)} Failed; delete {format_noun_and_names('rollout', existing)} "
            "before you create another"
        )
        if warning not in write.warnings:  # A commit is repeated after a conflict with another replica.
            write.warnings.append(warning)
