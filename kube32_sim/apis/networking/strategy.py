"""Write strategies for Ingress, IngressClass, NetworkPolicy, IPAddress and ServiceCIDR."""

from __future__ import annotations

from kube32_sim.apimachinery.errors import FieldError
from kube32_sim.apimachinery.strategy import Context, Strategy
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.base_strategies import ALL_METADATA, SpecStrategy
from kube32_sim.apis.core.service import warnings
from kube32_sim.apis.networking import validation as net
from kube32_sim.apis.validation import immutable


class Ingress(SpecStrategy):
    def default_spec(self, obj: JsonObject, spec: JsonObject) -> None:
        """Rules that are none go where they are not needed; validation shows those that are missed."""
        if not spec.get("rules") and "defaultBackend" in spec:
            spec.pop("rules", None)

    def reset_status(self, obj: JsonObject) -> None:
        obj["status"] = {"loadBalancer": {}}

    def validate(self, obj: JsonObject, context: Context) -> list[FieldError]:
        return net.validate_ingress(obj, new=True)

    def validate_update(self, obj: JsonObject, old: JsonObject, context: Context) -> list[FieldError]:
        return net.validate_ingress(obj, new=False, lax_secrets=net.has_odd_secrets(old))

    def validate_status_update(self, obj: JsonObject, old: JsonObject, context: Context) -> list[FieldError]:
        return net.validate_ingress_status(obj)

    def warnings(self, obj: JsonObject, old: JsonObject | None, context: Context) -> list[str]:
        if context.subresource == "status":
            return warnings.balancer_warnings(obj)
        return net.ingress_warnings(obj) if old is None else []


class IngressClass(SpecStrategy):
    def default_spec(self, obj: JsonObject, spec: JsonObject) -> None:
        if "parameters" in spec:
            spec["parameters"].setdefault("scope", "Cluster")

    def validate(self, obj: JsonObject, context: Context) -> list[FieldError]:
        return net.validate_ingress_class(obj["spec"])

    def validate_update(self, obj: JsonObject, old: JsonObject, context: Context) -> list[FieldError]:
        controller = obj["spec"].get("controller", "")
        fixed = immutable(controller, old["spec"].get("controller", ""), "spec.controller")
        return fixed + self.validate(obj, context)


class NetworkPolicy(SpecStrategy):
    def default_spec(self, obj: JsonObject, spec: JsonObject) -> None:
        for field in ("ingress", "egress"):
            for rule in spec.get(field) or ():
                for port in rule.get("ports") or ():
                    port.setdefault("protocol", "TCP")
        if not spec.get("policyTypes"):
            spec["policyTypes"] = ["Ingress", "Egress"] if spec.get("egress") else ["Ingress"]

    def validate(self, obj: JsonObject, context: Context) -> list[FieldError]:
        return net.validate_network_policy(obj["spec"])

    def validate_update(self, obj: JsonObject, old: JsonObject, context: Context) -> list[FieldError]:
        return net.validate_network_policy(obj["spec"], net.networks_of(old))

    def warnings(self, obj: JsonObject, old: JsonObject | None, context: Context) -> list[str]:
        return warnings.network_policy_warnings(obj)


class IPAddress(SpecStrategy):
    def validate(self, obj: JsonObject, context: Context) -> list[FieldError]:
        return net.validate_ip_address(obj)

    def validate_update(self, obj: JsonObject, old: JsonObject, context: Context) -> list[FieldError]:
        return net.parent_fixed(obj, old)

    def validate_name(self, name: str, *, prefix: bool) -> list[str]:
        return net.address_name(name)


class ServiceCIDR(SpecStrategy):
    status_locks = ALL_METADATA

    def validate(self, obj: JsonObject, context: Context) -> list[FieldError]:
        return net.validate_service_cidr(obj["spec"])

    def validate_update(self, obj: JsonObject, old: JsonObject, context: Context) -> list[FieldError]:
        return net.service_cidr_fixed(obj["spec"], old["spec"])


STRATEGIES: dict[tuple[str, str], Strategy] = {
    ("networking.k8s.io", "Ingress"): Ingress(),
    ("networking.k8s.io", "IngressClass"): IngressClass(),
    ("networking.k8s.io", "NetworkPolicy"): NetworkPolicy(),
    ("networking.k8s.io", "IPAddress"): IPAddress(),
    ("networking.k8s.io", "ServiceCIDR"): ServiceCIDR(),
}
