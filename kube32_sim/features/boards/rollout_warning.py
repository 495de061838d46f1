"""Warn about the FirmwareRollouts that boards before firmware 0.2 do not treat as their author expects."""

from kube32_sim.apimachinery.group_resources import FIRMWARE_ROLLOUTS
from kube32_sim.apimachinery.meta import get_name
from kube32_sim.apimachinery.output.terminal import format_noun_and_names
from kube32_sim.apis.kube32.canaries import CANARY_FIELDS
from kube32_sim.apiserver.registry.write import KindHook, Write
from kube32_sim.options.releases import USE_RELEASE_0_2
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
            "kube32 before 0.2 acts only on the oldest FirmwareRollout, even a finished one, so real boards would mark "
            f"this one Failed; delete {format_noun_and_names('rollout', existing)} before you create another, or "
            f"{USE_RELEASE_0_2}"
        )


class CanaryWarningHook(KindHook):
    """Hook that warns when a write pauses a FirmwareRollout or selects its nodes."""

    resources = (FIRMWARE_ROLLOUTS,)

    async def commit(self, write: Write) -> None:
        spec = write.obj["spec"]
        old = write.old["spec"] if write.old else {}
        write.warnings += [
            f"spec.{name}: boards with this firmware ignore it, so all nodes are updated without a pause; "
            "for canaries, use --firmware 0.2"
            for name in CANARY_FIELDS
            if spec.get(name) and spec[name] != old.get(name)
        ]
