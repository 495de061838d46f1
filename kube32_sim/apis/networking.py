"""Validation and write strategies for the networking.k8s.io kinds."""

from __future__ import annotations

from collections.abc import Callable

from kube32_sim.apimachinery.errors import (
    FieldError,
    forbidden_field,
    go_value,
    invalid_value,
    not_supported,
    required,
    too_long,
)
from kube32_sim.apimachinery.strategy import Strategy, WriteContext
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.validation import names
from kube32_sim.apimachinery.validation.meta import IMMUTABLE_MSG
from kube32_sim.apis.base_strategies import ALL_METADATA, SpecStrategy
from kube32_sim.apis.core.service import warnings
from kube32_sim.apis.core.service.validation import validate_balancer_host
from kube32_sim.apis.default_classes import INGRESS_CLASS_ANNOTATION
from kube32_sim.apis.ip_validation import (
    Network,
    parse_cidr_sloppy,
    parse_ip_sloppy,
    validate_canonical_cidr,
    validate_canonical_ip,
    validate_cidr,
    validate_ip,
)
from kube32_sim.apis.validation import (
    validate_domain_prefixed_path,
    validate_immutable,
    validate_label_selector,
    validate_one_of,
)

# Validation follows upstream's `pkg/apis/networking/validation`.

_PROTOCOLS = ("TCP", "UDP", "SCTP")
"""As the messages about NetworkPolicies have them, which are not sorted."""
_POLICY_TYPES = ("Ingress", "Egress")


_PATH_TYPES = ("Exact", "ImplementationSpecific", "Prefix")


def validate_ingress(ingress: JsonObject, *, new: bool, lax_secrets: bool = False) -> list[FieldError]:
    """new: what an older object may still have is refused; lax_secrets: names of secrets are not looked at."""
    spec = ingress["spec"]
    rules, backend, path = spec.get("rules"), spec.get("defaultBackend"), "spec"
    found: list[FieldError] = []
    if not rules and backend is None:
        found.append(invalid_value(path, rules, "either `defaultBackend` or `rules` must be specified"))
    if backend is not None:
        found += _validate_backend(backend, f"{path}.defaultBackend")
    for index, rule in enumerate(rules or ()):
        found += _validate_ingress_rule(rule, f"{path}.rules[{index}]")
    for index, tls in enumerate(spec.get("tls") or ()):
        for place, host in enumerate(tls.get("hosts") or ()):
            found += _validate_host(host, f"{path}.tls[{index}].hosts[{place}]")
        if not lax_secrets:
            found += _validate_secret_name(tls.get("secretName", ""), f"{path}.tls[{index}].secretName")
    class_name = spec.get("ingressClassName")
    if class_name is not None:
        at = f"{path}.ingressClassName"
        found += [invalid_value(at, class_name, reason) for reason in names.validate_dns1123_subdomain(class_name)]
    old_class = (ingress["metadata"].get("annotations") or {}).get(INGRESS_CLASS_ANNOTATION)
    if new and class_name is not None and old_class not in (None, class_name):
        reason = "must match `ingressClassName` when both are specified"
        found.append(invalid_value(f"annotations.{INGRESS_CLASS_ANNOTATION}", old_class, reason))
    return found


def _validate_secret_name(name: str, path: str) -> list[FieldError]:
    return [invalid_value(path, name, reason) for reason in names.validate_dns1123_subdomain(name)] if name else []


def has_invalid_secret_names(ingress: JsonObject) -> bool:
    return any(_validate_secret_name(tls.get("secretName", ""), "") for tls in ingress["spec"].get("tls") or ())


def validate_ingress_status(ingress: JsonObject) -> list[FieldError]:
    found: list[FieldError] = []
    balancer = (ingress.get("status") or {}).get("loadBalancer") or {}
    for index, entry in enumerate(balancer.get("ingress") or ()):
        path = f"status.loadBalancer.ingress[{index}]"
        if entry.get("ip"):
            found += validate_ip(entry["ip"], f"{path}.ip")
        found += validate_balancer_host(entry.get("hostname", ""), f"{path}.hostname")
    return found


def ingress_warnings(ingress: JsonObject) -> list[str]:
    if INGRESS_CLASS_ANNOTATION in (ingress["metadata"].get("annotations") or {}):
        return [f"annotation \"{INGRESS_CLASS_ANNOTATION}\" is deprecated, please use 'spec.ingressClassName' instead"]
    return []


def _validate_host(host: str, path: str) -> list[FieldError]:
    check: Callable[[str], list[str]] = (
        names.validate_wildcard_subdomain if "*" in host else names.validate_dns1123_subdomain
    )
    return [invalid_value(path, host, reason) for reason in check(host)]


def _validate_ingress_rule(rule: JsonObject, path: str) -> list[FieldError]:
    host, http = rule.get("host", ""), rule.get("http")
    found: list[FieldError] = []
    if host:
        if parse_ip_sloppy(host) is not None:
            found.append(invalid_value(f"{path}.host", host, "must be a DNS name, not an IP address"))
        found += _validate_host(host, f"{path}.host")
    if http is None:
        return found
    paths = http.get("paths") or []
    if not paths:
        found.append(required(f"{path}.http.paths"))
    for index, entry in enumerate(paths):
        found += _validate_ingress_path(entry, f"{path}.http.paths[{index}]")
    return found


_INVALID_PATH_SEQUENCES = ("//", "/./", "/../", "%2f", "%2F")
_INVALID_PATH_SUFFIXES = ("/..", "/.")


def _validate_ingress_path(entry: JsonObject, path: str) -> list[FieldError]:
    kind, text = entry.get("pathType"), entry.get("path", "")
    at = f"{path}.path"
    found: list[FieldError] = []
    if kind is None:
        return [required(f"{path}.pathType", "pathType must be specified")]
    if kind in ("Exact", "Prefix"):
        if not text.startswith("/"):
            found.append(invalid_value(at, text, "must be an absolute path"))
        found += [
            invalid_value(at, text, f"must not contain '{part}'") for part in _INVALID_PATH_SEQUENCES if part in text
        ]
        found += [
            invalid_value(at, text, f"cannot end with '{end}'") for end in _INVALID_PATH_SUFFIXES if text.endswith(end)
        ]
    elif kind == "ImplementationSpecific":
        if text and not text.startswith("/"):
            found.append(invalid_value(at, text, "must be an absolute path"))
    else:
        found.append(not_supported(f"{path}.pathType", kind, _PATH_TYPES))
    return found + _validate_backend(entry.get("backend") or {}, f"{path}.backend")


def _validate_backend(backend: JsonObject, path: str) -> list[FieldError]:
    service, resource = backend.get("service"), backend.get("resource")
    if resource is not None and service is not None:
        return [invalid_value(path, "", "cannot set both resource and service backends")]
    if resource is not None:
        return _validate_reference(resource, f"{path}.resource")
    if service is None:
        return [invalid_value(path, "", "resource or service backend is required")]
    return _validate_service_backend(service, path)


def _validate_reference(reference: JsonObject, path: str) -> list[FieldError]:
    """A typed reference within a namespace: its names are such as can stand in a path."""
    group = reference.get("apiGroup")
    found = (
        []
        if group is None
        else [invalid_value(f"{path}.apiGroup", group, w) for w in names.validate_dns1123_subdomain(group)]
    )
    return found + _validate_path_names(reference, path, "kind", "name")


def _validate_path_names(owner: JsonObject, path: str, *fields: str) -> list[FieldError]:
    found: list[FieldError] = []
    for field in fields:
        value = owner.get(field, "")
        whys = names.validate_path_segment(value)
        found += (
            [invalid_value(f"{path}.{field}", value, reason) for reason in whys]
            if value
            else [required(f"{path}.{field}")]
        )
    return found


def _validate_service_backend(service: JsonObject, path: str) -> list[FieldError]:
    """path: of the backend; what is wrong with a port as a whole is told of that."""
    name, port, at = service.get("name", ""), service.get("port") or {}, f"{path}.service"
    found: list[FieldError] = []
    if name:
        found += [invalid_value(f"{at}.name", name, reason) for reason in names.validate_dns1123_label(name)]
    else:
        found.append(required(f"{at}.name"))
    port_name, number = port.get("name", ""), port.get("number", 0)
    if port_name and number:
        found.append(invalid_value(path, "", "cannot set both port name & port number"))
    elif port_name:
        found += [invalid_value(f"{at}.port.name", port_name, reason) for reason in names.validate_port_name(port_name)]
    elif number:
        found += [invalid_value(f"{at}.port.number", number, reason) for reason in names.validate_port_number(number)]
    else:
        found.append(required(path, "port name or number is required"))
    return found


_MAX_CONTROLLER_LENGTH = 250


def validate_ingress_class(spec: JsonObject) -> list[FieldError]:
    controller, path = spec.get("controller", ""), "spec.controller"
    found = [too_long(path, _MAX_CONTROLLER_LENGTH)] if names.byte_length(controller) > _MAX_CONTROLLER_LENGTH else []
    found += validate_domain_prefixed_path(controller, path)
    parameters = spec.get("parameters")
    return found if parameters is None else found + _validate_class_parameters(parameters, "spec.parameters")


def _validate_class_parameters(parameters: JsonObject, path: str) -> list[FieldError]:
    found = _validate_reference(parameters, path)
    wrong = validate_one_of(parameters, path, "scope", ("Cluster", "Namespace"))
    namespace = parameters.get("namespace")
    if wrong:
        return found + wrong
    if parameters.get("scope") == "Namespace":
        if namespace is None:
            found.append(required(f"{path}.namespace", "`parameters.scope` is set to 'Namespace'"))
        else:
            found += [
                invalid_value(f"{path}.namespace", namespace, reason)
                for reason in names.validate_dns1123_label(namespace)
            ]
    elif namespace is not None:
        found.append(forbidden_field(f"{path}.namespace", "`parameters.scope` is set to 'Cluster'"))
    return found


def validate_network_policy(spec: JsonObject, known: frozenset[str] = frozenset()) -> list[FieldError]:
    found = validate_label_selector(spec.get("podSelector"), "spec.podSelector")
    for field, peers in (("ingress", "from"), ("egress", "to")):
        for index, rule in enumerate(spec.get(field) or ()):
            path = f"spec.{field}[{index}]"
            for place, port in enumerate(rule.get("ports") or ()):
                found += _validate_policy_port(port, f"{path}.ports[{place}]")
            for place, peer in enumerate(rule.get(peers) or ()):
                found += _validate_policy_peer(peer, f"{path}.{peers}[{place}]", known)
    types = spec.get("policyTypes") or []
    if len(types) > 2:
        reason = "may not specify more than two policyTypes"
        return [*found, invalid_value("spec.policyTypes", types, reason)]
    for index, kind in enumerate(types):
        if kind not in _POLICY_TYPES:
            found.append(not_supported(f"spec.policyTypes[{index}]", kind, _POLICY_TYPES))
    return found


def _validate_policy_port(port: JsonObject, path: str) -> list[FieldError]:
    protocol, number, end = port.get("protocol"), port.get("port"), port.get("endPort")
    found: list[FieldError] = []
    if protocol is not None and protocol not in _PROTOCOLS:
        found.append(not_supported(f"{path}.protocol", protocol, _PROTOCOLS))
    if isinstance(number, int):
        found += [invalid_value(f"{path}.port", number, reason) for reason in names.validate_port_number(number)]
        if end is not None and end < number:
            found.append(invalid_value(f"{path}.endPort", end, "must be greater than or equal to `port`"))
        if end is not None:
            found += [invalid_value(f"{path}.endPort", end, reason) for reason in names.validate_port_number(end)]
        return found
    if end is not None:
        lacking = "not specified" if number is None else "non-numeric"
        found.append(invalid_value(f"{path}.endPort", end, f"may not be specified when `port` is {lacking}"))
    if number is not None:
        found += [invalid_value(f"{path}.port", number, reason) for reason in names.validate_port_name(number)]
    return found


_PEERS = ("podSelector", "namespaceSelector", "ipBlock")


def _validate_policy_peer(peer: JsonObject, path: str, known: frozenset[str]) -> list[FieldError]:
    found: list[FieldError] = []
    for field in ("podSelector", "namespaceSelector"):
        found += validate_label_selector(peer.get(field), f"{path}.{field}")
    block, given = peer.get("ipBlock"), [field for field in _PEERS if peer.get(field) is not None]
    if block is not None:
        found += _validate_ip_block(block, f"{path}.ipBlock", known)
    if not given:
        found.append(required(path, "must specify a peer"))
    elif len(given) > 1 and block is not None:
        found.append(forbidden_field(path, "may not specify both ipBlock and another peer"))
    return found


def _validate_ip_block(block: JsonObject, path: str, known: frozenset[str]) -> list[FieldError]:
    """known: networks that the policy had before, in whatever spelling."""
    text = block.get("cidr", "")
    if not text:
        return [required(f"{path}.cidr")]
    found = [] if text in known else validate_cidr(text, f"{path}.cidr")
    outer = parse_cidr_sloppy(text)
    if outer is None:
        return found
    for index, excepted in enumerate(block.get("except") or ()):
        at, inner = f"{path}.except[{index}]", parse_cidr_sloppy(excepted)
        found += [] if excepted in known else validate_cidr(excepted, at)
        if inner is not None and not _is_strict_subnet(inner, outer):
            found.append(invalid_value(at, excepted, "must be a strict subset of `cidr`"))
    return found


def _is_strict_subnet(inner: Network, outer: Network) -> bool:
    if inner.version != outer.version or inner.prefixlen <= outer.prefixlen:
        return False
    return inner.network_address in outer


def collect_cidrs(policy: JsonObject) -> frozenset[str]:
    blocks = [
        peer["ipBlock"]
        for field, peers in (("ingress", "from"), ("egress", "to"))
        for rule in policy["spec"].get(field) or ()
        for peer in rule.get(peers) or ()
        if peer.get("ipBlock") is not None
    ]
    return frozenset(text for block in blocks for text in (block.get("cidr", ""), *(block.get("except") or ())))


def validate_ip_address_name(name: str) -> list[str]:
    """Why a name is no canonical address."""
    return [
        error.message.removeprefix(f"Invalid value: {go_value(name)}: ") for error in validate_canonical_ip(name, "")
    ]


def validate_ip_address(obj: JsonObject) -> list[FieldError]:
    reference, path = obj["spec"].get("parentRef"), "spec.parentRef"
    if reference is None:
        return [required(path)]
    group, namespace = reference.get("group", ""), reference.get("namespace", "")
    found: list[FieldError] = []
    if group:
        found += [invalid_value(f"{path}.group", group, reason) for reason in names.validate_dns1123_subdomain(group)]
    found += _validate_path_names(reference, path, "resource", "name")
    return found + [
        invalid_value(f"{path}.namespace", namespace, reason) for reason in names.validate_path_segment(namespace)
    ]


def validate_ip_address_update(new: JsonObject, old: JsonObject) -> list[FieldError]:
    reference = new["spec"].get("parentRef")
    shown = (
        None
        if reference is None
        else {name: reference.get(name.lower(), "") for name in ("Group", "Resource", "Namespace", "Name")}
    )
    return validate_immutable(reference, old["spec"].get("parentRef"), "spec.parentRef", shown)


def validate_service_cidr(spec: JsonObject) -> list[FieldError]:
    cidrs, path = spec.get("cidrs") or [], "spec.cidrs"
    if not cidrs:
        return [required(path, "at least one CIDR required")]
    if len(cidrs) > 2:
        return [invalid_value(path, {"CIDRs": cidrs}, "may only hold up to 2 values")]
    found: list[FieldError] = []
    for index, text in enumerate(cidrs):
        found += validate_canonical_cidr(text, f"{path}[{index}]")
    families = [network.version for network in map(parse_cidr_sloppy, cidrs) if network is not None]
    if len(families) == 2 and families[0] == families[1]:
        reason = "may specify no more than one IP for each IP family, i.e 192.168.0.0/24 and 2001:db8::/64"
        found.append(invalid_value(path, cidrs, reason))
    return found


def validate_service_cidr_update(new: JsonObject, old: JsonObject) -> list[FieldError]:
    """A range stays; one of the other family may come to it."""
    cidrs, had, path = new.get("cidrs") or [], old.get("cidrs") or [], "spec.cidrs"
    if (len(had), len(cidrs)) != (1, 2) and len(had) != len(cidrs):
        return [invalid_value(path, cidrs or None, IMMUTABLE_MSG)]
    found = [
        invalid_value(f"{path}[{index}]", text, IMMUTABLE_MSG)
        for index, (text, was) in enumerate(zip(cidrs, had, strict=False))
        if text != was
    ]
    return found if len(had) == len(cidrs) else found + validate_service_cidr(new)


class IngressStrategy(SpecStrategy):
    def default_spec(self, obj: JsonObject, spec: JsonObject) -> None:
        """Rules that are none go where they are not needed; validation shows those that are missed."""
        if not spec.get("rules") and "defaultBackend" in spec:
            spec.pop("rules", None)

    def reset_status(self, obj: JsonObject) -> None:
        obj["status"] = {"loadBalancer": {}}

    def validate(self, obj: JsonObject, context: WriteContext) -> list[FieldError]:
        return validate_ingress(obj, new=True)

    def validate_update(self, obj: JsonObject, old: JsonObject, context: WriteContext) -> list[FieldError]:
        return validate_ingress(obj, new=False, lax_secrets=has_invalid_secret_names(old))

    def validate_status_update(self, obj: JsonObject, old: JsonObject, context: WriteContext) -> list[FieldError]:
        return validate_ingress_status(obj)

    def warnings(self, obj: JsonObject, old: JsonObject | None, context: WriteContext) -> list[str]:
        if context.subresource == "status":
            return warnings.load_balancer_warnings(obj)
        return ingress_warnings(obj) if old is None else []


class IngressClassStrategy(SpecStrategy):
    def default_spec(self, obj: JsonObject, spec: JsonObject) -> None:
        if "parameters" in spec:
            spec["parameters"].setdefault("scope", "Cluster")

    def validate(self, obj: JsonObject, context: WriteContext) -> list[FieldError]:
        return validate_ingress_class(obj["spec"])

    def validate_update(self, obj: JsonObject, old: JsonObject, context: WriteContext) -> list[FieldError]:
        controller = obj["spec"].get("controller", "")
        fixed = validate_immutable(controller, old["spec"].get("controller", ""), "spec.controller")
        return fixed + self.validate(obj, context)


class NetworkPolicyStrategy(SpecStrategy):
    def default_spec(self, obj: JsonObject, spec: JsonObject) -> None:
        for field in ("ingress", "egress"):
            for rule in spec.get(field) or ():
                for port in rule.get("ports") or ():
                    port.setdefault("protocol", "TCP")
        if not spec.get("policyTypes"):
            spec["policyTypes"] = ["Ingress", "Egress"] if spec.get("egress") else ["Ingress"]

    def validate(self, obj: JsonObject, context: WriteContext) -> list[FieldError]:
        return validate_network_policy(obj["spec"])

    def validate_update(self, obj: JsonObject, old: JsonObject, context: WriteContext) -> list[FieldError]:
        return validate_network_policy(obj["spec"], collect_cidrs(old))

    def warnings(self, obj: JsonObject, old: JsonObject | None, context: WriteContext) -> list[str]:
        return warnings.network_policy_warnings(obj)


class IPAddressStrategy(SpecStrategy):
    def validate(self, obj: JsonObject, context: WriteContext) -> list[FieldError]:
        return validate_ip_address(obj)

    def validate_update(self, obj: JsonObject, old: JsonObject, context: WriteContext) -> list[FieldError]:
        return validate_ip_address_update(obj, old)

    def validate_name(self, name: str, *, prefix: bool) -> list[str]:
        return validate_ip_address_name(name)


class ServiceCIDRStrategy(SpecStrategy):
    status_reset_metadata = ALL_METADATA

    def validate(self, obj: JsonObject, context: WriteContext) -> list[FieldError]:
        return validate_service_cidr(obj["spec"])

    def validate_update(self, obj: JsonObject, old: JsonObject, context: WriteContext) -> list[FieldError]:
        return validate_service_cidr_update(obj["spec"], old["spec"])


STRATEGIES: dict[tuple[str, str], Strategy] = {
    ("networking.k8s.io", "Ingress"): IngressStrategy(),
    ("networking.k8s.io", "IngressClass"): IngressClassStrategy(),
    ("networking.k8s.io", "NetworkPolicy"): NetworkPolicyStrategy(),
    ("networking.k8s.io", "IPAddress"): IPAddressStrategy(),
    ("networking.k8s.io", "ServiceCIDR"): ServiceCIDRStrategy(),
}
