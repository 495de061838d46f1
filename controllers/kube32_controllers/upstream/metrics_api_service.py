"""Mark the `v1beta1.metrics.k8s.io` APIService as available when a client such as metrics-server registers it.

Kubernetes has no such controller. There, `staging/src/k8s.io/kube-aggregator/pkg/controllers/status/remote` sets the
condition after it has reached the Service.
"""

from collections.abc import Iterable

from kube32_sim.apimachinery.clock.timestamps import format_rfc3339
from kube32_sim.apimachinery.meta import get_conditions, get_name
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.client import API_SERVICES, Resource
from kube32_sim.client.runtime.controller import Controller, Lister, Patch, ReconcileResult

METRICS_API = "v1beta1.metrics.k8s.io"
_AVAILABLE = {"type": "Available", "status": "True", "reason": "Passed", "message": "kube32-sim serves this API itself"}


class MetricsApiServiceController(Controller):
    """Sets the Available condition of the metrics APIService to True if its reason is NotForwarded.

    kube32-sim serves the Metrics API itself, so requests do not need to be forwarded to the registered Service.
    """

    watches = (API_SERVICES,)

    def map_to_keys(self, resource: Resource, obj: JsonObject, lister: Lister) -> Iterable[str]:
        return (METRICS_API,) if get_name(obj) == METRICS_API else ()

    def reconcile(self, key: str, lister: Lister, now: float) -> ReconcileResult:
        service = lister.get(API_SERVICES, "", key)
        if service is None or all(condition.get("reason") != "NotForwarded" for condition in get_conditions(service)):
            return ReconcileResult()
        status = {"conditions": [_AVAILABLE | {"lastTransitionTime": format_rfc3339(now)}]}
        return ReconcileResult((Patch(API_SERVICES, "", key, {"status": status}, "status"),))
