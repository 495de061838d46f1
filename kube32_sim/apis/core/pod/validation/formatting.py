"""Convert parts of a pod to the internal Go structs that upstream prints in field errors.

Fields have their Go names and order, and unset fields have Go's zero values.
"""

from collections.abc import Iterable, Mapping
from typing import Any

from kube32_sim.apimachinery.types import JsonObject


def to_go_struct(value: Mapping[str, Any] | None, strings: str, nullables: str = "") -> JsonObject | None:
    """Convert a JSON object to a dict with Go field names, or return None if `value` is None.

    `strings` and `nullables` are space-separated Go field names, whose values default to "" and None respectively.
    """
    if value is None:
        return None
    struct: JsonObject = {name: value.get(_get_json_name(name), "") for name in strings.split()}
    struct.update({name: value.get(_get_json_name(name)) for name in nullables.split()})
    return struct


def _get_json_name(name: str) -> str:
    return _IRREGULAR_JSON_NAMES.get(name) or name[:1].lower() + name[1:]


_IRREGULAR_JSON_NAMES = {"IP": "ip", "SELinuxOptions": "seLinuxOptions"}


def to_go_seccomp_profile(profile: Mapping[str, Any] | None) -> JsonObject | None:
    return to_go_struct(profile, "Type", "LocalhostProfile")


def _to_go_windows_options(value: Mapping[str, Any] | None) -> JsonObject | None:
    if value is None:
        return None
    return {
        "GMSACredentialSpecName": value.get("gmsaCredentialSpecName"),
        "GMSACredentialSpec": value.get("gmsaCredentialSpec"),
        "RunAsUserName": value.get("runAsUserName"),
        "HostProcess": value.get("hostProcess"),
    }


def to_go_security_context(security: Mapping[str, Any]) -> JsonObject:
    return {
        "Capabilities": to_go_struct(security.get("capabilities"), "", "Add Drop"),
        "Privileged": security.get("privileged"),
        "SELinuxOptions": to_go_struct(security.get("seLinuxOptions"), "User Role Type Level"),
        "WindowsOptions": _to_go_windows_options(security.get("windowsOptions")),
        "RunAsUser": security.get("runAsUser"),
        "RunAsGroup": security.get("runAsGroup"),
        "RunAsNonRoot": security.get("runAsNonRoot"),
        "ReadOnlyRootFilesystem": security.get("readOnlyRootFilesystem"),
        "AllowPrivilegeEscalation": security.get("allowPrivilegeEscalation"),
        "ProcMount": security.get("procMount"),
        "SeccompProfile": to_go_seccomp_profile(security.get("seccompProfile")),
        "AppArmorProfile": to_go_struct(security.get("appArmorProfile"), "Type", "LocalhostProfile"),
    }


def to_go_resource_claim(claim: Mapping[str, Any]) -> JsonObject | None:
    return to_go_struct(claim, "Name", "ResourceClaimName ResourceClaimTemplateName")


def to_go_taint(value: Mapping[str, Any]) -> JsonObject | None:
    return to_go_struct(value, "Key Value Effect", "TimeAdded")


def to_go_node_address(address: Mapping[str, Any]) -> JsonObject | None:
    return to_go_struct(address, "Type Address")


def to_go_node_addresses(values: Iterable[Mapping[str, Any]]) -> list[JsonObject | None]:
    """Format the `podIPs` or `hostIPs` of a pod status."""
    return [to_go_struct(value, "IP") for value in values]


def to_go_node_selector_term(term: Mapping[str, Any]) -> JsonObject:
    return {
        name: [to_go_struct(requirement, "Key Operator", "Values") for requirement in term[_get_json_name(name)]]
        if term.get(_get_json_name(name))
        else None
        for name in ("MatchExpressions", "MatchFields")
    }
