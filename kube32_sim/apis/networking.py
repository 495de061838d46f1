"""Validation and write strategies for the networking.k8s.io kinds."""

from collections.abc import Callable

from kube32_sim.apimachinery.errors import (
    FieldError,
    forbidden_field,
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
from kube32_sim.apis.core.pod.validation.formatting import to_go_struct
from kube32_sim.apis.core.service import warnings
from kube32_sim.apis.core.service.validation import validate_load_balancer_host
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
    validate_each,
    validate_format,
    validate_immutable,
    validate_label_selector,
    validate_optional,
    validate_optional_enum,
    validate_optional_subdomain,
    validate_path_segment_fields,
    validate_pointer_enum,
    validate_required,
)

# Validation follows upstream's `pkg/apis/networking/validation`.

IP_ADDRESS_MANAGER_LABEL = "ipaddress.kubernetes.io/managed-by"
SERVICE_CIDR_FINALIZER = "networking.k8s.io/service-cidr-finalizer"
_PROTOCOLS = ("TCP", "UDP", "SCTP")  # unsorted, as in upstream's NetworkPolicy errors
_POLICY_TYPES = ("Ingress", "Egress")


_PATH_TYPES = ("Exact", "ImplementationSpecific", "Prefix")


def validate_ingress(ingress: JsonObject, *, is_create: bool, skip_secret_names: bool = False) -> list[FieldError]:
    """Validate the spec of an Ingress.

    On create, the ingress class annotation must equal `spec.ingressClassName` if both are set. `skip_secret_names`
    disables validation of the TLS secret names.
    """
    spec = ingress["spec"]
    rules = spec.get("rules")
    backend = spec.get("defaultBackend")
    path = "spec"
    errors: list[FieldError] = []
    if not rules and backend is None:
        errors.append(invalid_value(path, rules, "either `defaultBackend` or `rules` must be specified"))
    if backend is not None:
        errors += _validate_backend(backend, f"{path}.defaultBackend")
    errors += validate_each(rules, _validate_ingress_rule, f"{path}.rules")
    for index, tls in enumerate(spec.get("tls") or ()):
        errors += validate_each(tls.get("hosts"), _validate_host, f"{path}.tls[{index}].hosts")
        if not skip_secret_names:
            errors += validate_optional_subdomain(tls.get("secretName", ""), f"{path}.tls[{index}].secretName")
    class_name = spec.get("ingressClassName")
    errors += validate_optional(class_name, names.validate_dns1123_subdomain, f"{path}.ingressClassName")
    old_class = (ingress["metadata"].get("annotations") or {}).get(INGRESS_CLASS_ANNOTATION)
    if is_create and class_name is not None and old_class not in (None, class_name):
        reason = "must match `ingressClassName` when both are specified"
        errors.append(invalid_value(f"annotations.{INGRESS_CLASS_ANNOTATION}", old_class, reason))
    return errors


def has_invalid_secret_names(ingress: JsonObject) -> bool:
    return any(validate_optional_subdomain(tls.get("secretName", ""), "") for tls in ingress["spec"].get("tls") or ())


def validate_ingress_status(ingress: JsonObject) -> list[FieldError]:
    errors: list[FieldError] = []
    balancer = (ingress.get("status") or {}).get("loadBalancer") or {}
    for index, entry in enumerate(balancer.get("ingress") or ()):
        path = f"status.loadBalancer.ingress[{index}]"
        if entry.get("ip"):
            errors += validate_ip(entry["ip"], f"{path}.ip")
        errors += validate_load_balancer_host(entry.get("hostname", ""), f"{path}.hostname")
    return errors


def get_ingress_warnings(ingress: JsonObject) -> list[str]:
    annotations = ingress["metadata"].get("annotations") or {}
    if INGRESS_CLASS_ANNOTATION in annotations and "ingressClassName" not in ingress["spec"]:
        return [f"annotation \"{INGRESS_CLASS_ANNOTATION}\" is deprecated, please use 'spec.ingressClassName' instead"]
    return []


def _validate_host(host: str, path: str) -> list[FieldError]:
    check: Callable[[str], list[str]] = (
        names.validate_wildcard_subdomain if "*" in host else names.validate_dns1123_subdomain
    )
    return validate_format(host, check, path)


def _validate_ingress_rule(rule: JsonObject, path: str) -> list[FieldError]:
    host = rule.get("host", "")
    http = rule.get("http")
    errors: list[FieldError] = []
    if host:
        if parse_ip_sloppy(host) is not None:
            errors.append(invalid_value(f"{path}.host", host, "must be a DNS name, not an IP address"))
        errors += _validate_host(host, f"{path}.host")
    if http is None:
        return errors
    paths = http.get("paths") or []
    if not paths:
        errors.append(required(f"{path}.http.paths"))
    return errors + validate_each(paths, _validate_ingress_path, f"{path}.http.paths")


_INVALID_PATH_SEQUENCES = ("//", "/./", "/../", "%2f", "%2F")
_INVALID_PATH_SUFFIXES = ("/..", "/.")


def _validate_ingress_path(entry: JsonObject, path: str) -> list[FieldError]:
    kind = entry.get("pathType")
    text = entry.get("path", "")
    subpath = f"{path}.path"
    errors: list[FieldError] = []
    if kind is None:
        return [required(f"{path}.pathType", "pathType must be specified")]
    if kind in ("Exact", "Prefix"):
        if not text.startswith("/"):
            errors.append(invalid_value(subpath, text, "must be an absolute path"))
        errors += [
            invalid_value(subpath, text, f"must not contain '{part}'")
            for part in _INVALID_PATH_SEQUENCES
            if part in text
        ]
        errors += [
            invalid_value(subpath, text, f"cannot end with '{end}'")
            for end in _INVALID_PATH_SUFFIXES
            if text.endswith(end)
        ]
    elif kind == "ImplementationSpecific":
        if text and not text.startswith("/"):
            errors.append(invalid_value(subpath, text, "must be an absolute path"))
    else:
        errors.append(not_supported(f"{path}.pathType", kind, _PATH_TYPES))
    return errors + _validate_backend(entry.get("backend") or {}, f"{path}.backend")


def _validate_backend(backend: JsonObject, path: str) -> list[FieldError]:
    service = backend.get("service")
    resource = backend.get("resource")
    if resource is not None and service is not None:
        return [invalid_value(path, "", "cannot set both resource and service backends")]
    if resource is not None:
        return _validate_reference(resource, f"{path}.resource")
    if service is None:
        return [invalid_value(path, "", "resource or service backend is required")]
    return _validate_service_backend(service, path)


def _validate_reference(reference: JsonObject, path: str) -> list[FieldError]:
    """Validate a TypedLocalObjectReference."""
    group = reference.get("apiGroup")
    errors = validate_optional(group, names.validate_dns1123_subdomain, f"{path}.apiGroup")
    return errors + validate_path_segment_fields(reference, path, "kind", "name")


def _validate_service_backend(service: JsonObject, path: str) -> list[FieldError]:
    """Validate the service of the Ingress backend at `path`."""
    name = service.get("name", "")
    port = service.get("port") or {}
    subpath = f"{path}.service"
    errors = validate_required(name, names.validate_dns1123_label, f"{subpath}.name")
    port_name = port.get("name", "")
    number = port.get("number", 0)
    if port_name and number:
        errors.append(invalid_value(path, "", "cannot set both port name & port number"))
    elif port_name:
        errors += validate_format(port_name, names.validate_port_name, f"{subpath}.port.name")
    elif number:
        errors += validate_format(number, names.validate_port_number, f"{subpath}.port.number")
    else:
        errors.append(required(path, "port name or number is required"))
    return errors


_MAX_CONTROLLER_LENGTH = 250


def validate_ingress_class(spec: JsonObject) -> list[FieldError]:
    controller = spec.get("controller", "")
    path = "spec.controller"
    errors = (
        [too_long(path, _MAX_CONTROLLER_LENGTH)] if names.count_utf8_bytes(controller) > _MAX_CONTROLLER_LENGTH else []
    )
    errors += validate_domain_prefixed_path(controller, path)
    parameters = spec.get("parameters")
    return errors if parameters is None else errors + _validate_class_parameters(parameters, "spec.parameters")


def _validate_class_parameters(parameters: JsonObject, path: str) -> list[FieldError]:
    errors = _validate_reference(parameters, path)
    scope_errors = validate_pointer_enum(parameters.get("scope"), ("Cluster", "Namespace"), f"{path}.scope")
    namespace = parameters.get("namespace")
    if scope_errors:
        return errors + scope_errors
    if parameters.get("scope") == "Namespace":
        if namespace is None:
            errors.append(required(f"{path}.namespace", "`parameters.scope` is set to 'Namespace'"))
        else:
            errors += validate_format(namespace, names.validate_dns1123_label, f"{path}.namespace")
    elif namespace is not None:
        errors.append(forbidden_field(f"{path}.namespace", "`parameters.scope` is set to 'Cluster'"))
    return errors


def validate_network_policy(spec: JsonObject, old_cidrs: frozenset[str] = frozenset()) -> list[FieldError]:
    errors = validate_label_selector(spec.get("podSelector"), "spec.podSelector")
    for field, peers in (("ingress", "from"), ("egress", "to")):
        for index, rule in enumerate(spec.get(field) or ()):
            path = f"spec.{field}[{index}]"
            errors += validate_each(rule.get("ports"), _validate_policy_port, f"{path}.ports")
            for position, peer in enumerate(rule.get(peers) or ()):
                errors += _validate_policy_peer(peer, f"{path}.{peers}[{position}]", old_cidrs)
    types = spec.get("policyTypes") or []
    if len(types) > 2:
        reason = "may not specify more than two policyTypes"
        return [*errors, invalid_value("spec.policyTypes", types, reason)]
    for index, kind in enumerate(types):
        errors += validate_optional_enum(kind, _POLICY_TYPES, f"spec.policyTypes[{index}]")
    return errors


def _validate_policy_port(port: JsonObject, path: str) -> list[FieldError]:
    number = port.get("port")
    end = port.get("endPort")
    errors = validate_optional_enum(port.get("protocol"), _PROTOCOLS, f"{path}.protocol")
    if isinstance(number, int):
        errors += validate_format(number, names.validate_port_number, f"{path}.port")
        if end is not None and end < number:
            errors.append(invalid_value(f"{path}.endPort", number, "must be greater than or equal to `port`"))
        return errors + validate_optional(end, names.validate_port_number, f"{path}.endPort")
    if end is not None:
        problem = "not specified" if number is None else "non-numeric"
        errors.append(invalid_value(f"{path}.endPort", end, f"may not be specified when `port` is {problem}"))
    return errors + validate_optional(number, names.validate_port_name, f"{path}.port")


_PEERS = ("podSelector", "namespaceSelector", "ipBlock")


def _validate_policy_peer(peer: JsonObject, path: str, old_cidrs: frozenset[str]) -> list[FieldError]:
    errors: list[FieldError] = []
    for field in ("podSelector", "namespaceSelector"):
        errors += validate_label_selector(peer.get(field), f"{path}.{field}")
    block = peer.get("ipBlock")
    populated = [field for field in _PEERS if peer.get(field) is not None]
    if block is not None:
        errors += _validate_ip_block(block, f"{path}.ipBlock", old_cidrs)
    if not populated:
        errors.append(required(path, "must specify a peer"))
    elif len(populated) > 1 and block is not None:
        errors.append(forbidden_field(path, "may not specify both ipBlock and another peer"))
    return errors


def _validate_ip_block(block: JsonObject, path: str, old_cidrs: frozenset[str]) -> list[FieldError]:
    """Validate an `ipBlock`. The notation of CIDRs in `old_cidrs` is not checked again."""
    text = block.get("cidr", "")
    if not text:
        return [required(f"{path}.cidr")]
    errors = [] if text in old_cidrs else validate_cidr(text, f"{path}.cidr")
    outer = parse_cidr_sloppy(text)
    if outer is None:
        return errors
    for index, excepted in enumerate(block.get("except") or ()):
        subpath = f"{path}.except[{index}]"
        inner = parse_cidr_sloppy(excepted)
        errors += [] if excepted in old_cidrs else validate_cidr(excepted, subpath)
        if inner is not None and not _is_strict_subnet(inner, outer):
            errors.append(invalid_value(subpath, excepted, "must be a strict subset of `cidr`"))
    return errors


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
    """Return the reasons why a name is not a canonical IP address."""
    return [error.detail for error in validate_canonical_ip(name, "")]


def validate_ip_address(obj: JsonObject) -> list[FieldError]:
    reference = obj["spec"].get("parentRef")
    path = "spec.parentRef"
    if reference is None:
        return [required(path)]
    group = reference.get("group", "")
    namespace = reference.get("namespace", "")
    errors = validate_optional_subdomain(group, f"{path}.group")
    errors += validate_path_segment_fields(reference, path, "resource", "name")
    return errors + validate_format(namespace, names.validate_path_segment, f"{path}.namespace")


def validate_ip_address_update(new: JsonObject, old: JsonObject) -> list[FieldError]:
    reference = new["spec"].get("parentRef")
    formatted = to_go_struct(reference, "Group Resource Namespace Name")
    return validate_immutable(reference, old["spec"].get("parentRef"), "spec.parentRef", formatted)


def validate_service_cidr(spec: JsonObject) -> list[FieldError]:
    cidrs = spec.get("cidrs") or []
    path = "spec.cidrs"
    if not cidrs:
        return [required(path, "at least one CIDR required")]
    if len(cidrs) > 2:
        return [invalid_value(path, {"CIDRs": cidrs}, "may only hold up to 2 values")]
    errors = validate_each(cidrs, validate_canonical_cidr, path)
    families = [network.version for network in map(parse_cidr_sloppy, cidrs) if network is not None]
    if len(families) == 2 and families[0] == families[1]:
        reason = "may specify no more than one IP for each IP family, i.e 192.168.0.0/24 and 2001:db8::/64"
        errors.append(invalid_value(path, cidrs, reason))
    return errors


def validate_service_cidr_update(new: JsonObject, old: JsonObject) -> list[FieldError]:
    """Reject changes to `spec.cidrs`, except for adding a CIDR of the other IP family."""
    cidrs = new.get("cidrs") or []
    old_cidrs = old.get("cidrs") or []
    path = "spec.cidrs"
    if (len(old_cidrs), len(cidrs)) != (1, 2) and len(old_cidrs) != len(cidrs):
        return [invalid_value(path, cidrs or None, IMMUTABLE_MSG)]
    errors = [
        invalid_value(f"{path}[{index}]", text, IMMUTABLE_MSG)
        for index, (text, old_cidr) in enumerate(zip(cidrs, old_cidrs, strict=False))
        if text != old_cidr
    ]
    return errors if len(old_cidrs) == len(cidrs) else errors + validate_service_cidr(new)


class IngressStrategy(SpecStrategy):
    """Write strategy for Ingress objects."""

    def set_spec_defaults(self, obj: JsonObject, spec: JsonObject) -> None:
        """Drop empty `rules` if there is a default backend. Otherwise keep them for the validation error."""
        if not spec.get("rules") and "defaultBackend" in spec:
            spec.pop("rules", None)

    def reset_status(self, obj: JsonObject) -> None:
        obj["status"] = {"loadBalancer": {}}

    def validate(self, obj: JsonObject, context: WriteContext) -> list[FieldError]:
        return validate_ingress(obj, is_create=True)

    def validate_update(self, obj: JsonObject, old: JsonObject, context: WriteContext) -> list[FieldError]:
        return validate_ingress(obj, is_create=False, skip_secret_names=has_invalid_secret_names(old))

    def validate_status_update(self, obj: JsonObject, old: JsonObject, context: WriteContext) -> list[FieldError]:
        return validate_ingress_status(obj)

    def get_warnings(self, obj: JsonObject, old: JsonObject | None, context: WriteContext) -> list[str]:
        if context.subresource == "status":
            return warnings.get_load_balancer_warnings(obj)
        return get_ingress_warnings(obj) if old is None else []


class IngressClassStrategy(SpecStrategy):
    """Write strategy for IngressClass objects."""

    def set_spec_defaults(self, obj: JsonObject, spec: JsonObject) -> None:
        if "parameters" in spec:
            spec["parameters"].setdefault("scope", "Cluster")

    def validate(self, obj: JsonObject, context: WriteContext) -> list[FieldError]:
        return validate_ingress_class(obj["spec"])

    def validate_update(self, obj: JsonObject, old: JsonObject, context: WriteContext) -> list[FieldError]:
        controller = obj["spec"].get("controller", "")
        errors = validate_immutable(controller, old["spec"].get("controller", ""), "spec.controller")
        return errors + self.validate(obj, context)


class NetworkPolicyStrategy(SpecStrategy):
    """Write strategy for NetworkPolicy objects."""

    def set_spec_defaults(self, obj: JsonObject, spec: JsonObject) -> None:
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

    def get_warnings(self, obj: JsonObject, old: JsonObject | None, context: WriteContext) -> list[str]:
        return warnings.get_network_policy_warnings(obj)


class IPAddressStrategy(SpecStrategy):
    """Write strategy for IPAddress objects."""

    def get_name_alphabet(self, obj: JsonObject) -> str:
        return ""

    def validate(self, obj: JsonObject, context: WriteContext) -> list[FieldError]:
        return validate_ip_address(obj)

    def validate_update(self, obj: JsonObject, old: JsonObject, context: WriteContext) -> list[FieldError]:
        return validate_ip_address(obj) + validate_ip_address_update(obj, old)

    def validate_name(self, name: str, *, prefix: bool) -> list[str]:
        return validate_ip_address_name(name)


class ServiceCIDRStrategy(SpecStrategy):
    """Write strategy for ServiceCIDR objects."""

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
