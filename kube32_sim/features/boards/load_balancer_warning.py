"""Warn about a Service that would wait forever for an external address."""

from kube32_sim.apimachinery.group_resources import SERVICES
from kube32_sim.apimachinery.meta import get_nested
from kube32_sim.apiserver.registry.write import KindHook, Write

WARNING = (
    "spec.type: kube32 gives a LoadBalancer Service no external address, so it stays <pending>; choose another type, "
    "or use --profile kubernetes to simulate Kubernetes"
)


class LoadBalancerWarningHook(KindHook):
    """Hook that warns when a Service gets the type LoadBalancer."""

    resources = (SERVICES,)

    async def commit(self, write: Write) -> None:
        old_type, new_type = get_nested(write.old, "spec.type"), get_nested(write.obj, "spec.type")
        if new_type == "LoadBalancer" and old_type != new_type:
            write.warnings.append(WARNING)
