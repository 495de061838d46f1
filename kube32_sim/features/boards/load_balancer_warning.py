"""Warn about a Service that would wait forever for an external address."""

from kube32_sim.apimachinery.group_resources import SERVICES
from kube32_sim.apimachinery.meta import get_nested
from kube32_sim.apimachinery.resources import ResourceType
from kube32_sim.apiserver.registry.write import KindHook, Write

WARNING = (
    "spec.type: kube32 gives a LoadBalancer Service no external address, so it stays <pending>; choose another type, "
    "or use --profile kubernetes to simulate Kubernetes"
)


class LoadBalancerWarningHook(KindHook):
    """Hook that warns when a Service gets the type LoadBalancer."""

    def applies_to(self, resource_type: ResourceType) -> bool:
        return resource_type.group_resource == SERVICES

    async def commit(self, write: Write) -> None:
        old_type, new_type = get_nested(write.old, "spec.type"), get_nested(write.obj, "spec.type")
        # A commit is repeated after a conflict with another replica.
        if new_type == "LoadBalancer" and old_type != new_type and WARNING not in write.warnings:
            write.warnings.append(WARNING)
