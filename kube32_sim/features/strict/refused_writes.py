"""Refuse the writes that kube32 refuses for their content, or warn about them if the request is not strict."""

from kube32_sim.apimachinery import errors
from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.apimachinery.group_resources import EVENTS, FIRMWARE_ROLLOUTS, REPLICA_SETS
from kube32_sim.apimachinery.meta import get_controller_of, get_nested
from kube32_sim.apimachinery.output.terminal import format_names
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.core.pod.state import is_terminating
from kube32_sim.apiserver.registry.write import KindHook, Write
from kube32_sim.features.strict.field_warnings import MAX_NAMED_FIELDS, group_paths
from kube32_sim.features.strict.refusals import find_refusals
from kube32_sim.features.strict.served import get_served_api
from kube32_sim.features.strict.surface import describe_rejection, is_from_controller
from kube32_sim.options import Firmware
from kube32_sim.storage.interface import Store


class RefusedFieldHook(KindHook):
    """Hook that applies the rules of `refusals.py` to the fields that a client's write adds."""

    def __init__(self, firmware: Firmware) -> None:
        self.resources = get_served_api(firmware).resources.keys() - {EVENTS, ("events.k8s.io", "events")}

    def prepare(self, write: Write) -> None:
        request = write.request
        if request.subresource or is_from_controller(request):
            return
        resource_type = request.resource_type
        refused = find_refusals(resource_type.group_resource, write.obj, write.old)
        if refused and request.strict:
            causes = [errors.forbidden_field(path, reason) for path, reason in refused.items()]
            raise errors.invalid(resource_type.group, resource_type.kind, request.name, causes[:MAX_NAMED_FIELDS])
        for reason, paths in group_paths(refused).items():
            names = format_names(paths, MAX_NAMED_FIELDS)
            write.warnings.append(f"{names}: real boards would reject this request, because {reason}")


class OwnedReplicaSetHook(KindHook):
    """Hook that keeps clients from writing a ReplicaSet that has a controller."""

    resources = (REPLICA_SETS,)

    def prepare(self, write: Write) -> None:
        # A write of the status has its own refusal.
        if not write.request.subresource and "metadata" in write.obj:
            self._check(write, write.old or write.obj)

    def prepare_deletion(self, write: Write) -> None:
        assert write.old is not None
        self._check(write, write.old)

    def _check(self, write: Write, replica_set: JsonObject) -> None:
        if get_controller_of(replica_set) is None or is_from_controller(write.request):
            return
        message = "kube32 lets only a Deployment write its ReplicaSets"
        _refuse(write, ApiError(405, "MethodNotAllowed", message))


class SecondRolloutHook(KindHook):
    """Hook that refuses a new FirmwareRollout while another is in progress."""

    resources = (FIRMWARE_ROLLOUTS,)

    def __init__(self, store: Store) -> None:
        self._store = store

    async def commit(self, write: Write) -> None:
        if write.old is not None:
            return
        for stored in self._store.list(FIRMWARE_ROLLOUTS):
            rollout = stored.get_object()
            is_over = get_nested(rollout, "status.phase") in ("Complete", "Failed") or is_terminating(rollout)
            if not is_over and stored.name != write.request.name:
                message = f"kube32 runs one FirmwareRollout at a time, and {stored.name} is in progress"
                _refuse(write, ApiError(409, "Conflict", message))
                return


def _refuse(write: Write, error: ApiError) -> None:
    if write.request.strict:
        raise error
    write.warnings.append(describe_rejection(error))
