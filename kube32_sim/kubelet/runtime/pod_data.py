"""Read what a pod's variables and volumes refer to."""

import base64
import json
import re
from collections.abc import Mapping, Sequence
from functools import lru_cache

from kube32_sim.apimachinery import quantity
from kube32_sim.apimachinery.clock.timestamps import format_rfc3339
from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.apimachinery.meta import get_name, get_nested
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.sim.unknown_data import UNKNOWN_KEYS, UNKNOWN_VALUE
from kube32_sim.client import NODES, SERVICE_ACCOUNTS, SERVICES, Resource
from kube32_sim.kubelet.runtime.allocated_resources import build_allocated_pod, is_resize_pending
from kube32_sim.kubelet.runtime.interface import Environment
from kube32_sim.kubelet.runtime.mounted_sources import DataResource
from kube32_sim.kubelet.runtime.pod_handle import PodHandle
from kube32_sim.kubelet.runtime.records import AttemptRecord
from kube32_sim.kubelet.runtime.references import (
    MAX_EXPANDED_CHARACTERS,
    TOO_LARGE_MSG,
    count_inserted_characters,
    expand_references,
    find_expansion_obstacle,
    list_references,
)

_SUBSCRIPT = re.compile(r"metadata\.(labels|annotations)\['(.*)'\]")
# Like upstream's kubelet, renew a ServiceAccount token once this fraction of its lifetime has passed.
_TOKEN_RENEWAL_FRACTION = 0.8


class PodData:
    """Reads the values that a pod's environment variables and volumes refer to.

    While the server is unavailable or overloaded, the methods raise UnreachableError or ApiError. An object that cannot
    be read for another reason counts as missing.
    """

    def __init__(self, owner: PodHandle) -> None:
        self._owner = owner
        self._client = owner.client
        # For each audience and lifetime in seconds, this caches the token and the time at which to renew it.
        self._tokens: dict[tuple[str, int], tuple[str, float]] = {}

    async def read_token(self, source: JsonObject) -> str | None:
        """Return the pod's token for a `serviceAccountToken` projection, or None if none can be issued."""
        audience = source.get("audience") or ""
        seconds = source.get("expirationSeconds") or 3600
        now = self._owner.clock.now()
        token, renew_at = self._tokens.get((audience, seconds), ("", now))
        if now < renew_at:
            return token
        pod = self._owner.pod
        metadata = pod["metadata"]
        spec = {
            "audiences": [audience] if audience else [],
            "expirationSeconds": seconds,
            "boundObjectRef": {"apiVersion": "v1", "kind": "Pod", "name": metadata["name"], "uid": metadata["uid"]},
        }
        try:
            response = await self._client.create(
                SERVICE_ACCOUNTS,
                metadata["namespace"],
                {"apiVersion": "authentication.k8s.io/v1", "kind": "TokenRequest", "spec": spec},
                subresource="token",
                name=pod["spec"].get("serviceAccountName") or "default",
            )
        except ApiError as error:
            # A failing admission webhook causes a 500, which may never end. Do not make the container wait for that.
            if error.code != 500:
                _raise_if_temporary(error)
            return None
        token = str(response["status"]["token"])
        self._tokens[audience, seconds] = (token, now + _TOKEN_RENEWAL_FRACTION * seconds)
        return token

    async def read_object(self, resource: DataResource, name: str) -> JsonObject | None:
        """Return a ConfigMap or Secret in the pod's namespace, or None if it cannot be read."""
        return await self._find(Resource("", "v1", resource), self._owner.pod["metadata"]["namespace"], name)

    async def _find(self, resource: Resource, namespace: str, name: str) -> JsonObject | None:
        try:
            return await self._client.get(resource, namespace, name)
        except ApiError as error:
            _raise_if_temporary(error)
            return None

    async def read_downward_value(self, source: JsonObject, container_name: str = "") -> str:
        """Return the value of the `fieldRef` or `resourceFieldRef` in `source`."""
        if source.get("fieldRef"):
            return self._read_field(source["fieldRef"]["fieldPath"])
        reference = source.get("resourceFieldRef")
        return await self._read_resource(reference, container_name) if reference else ""

    def _read_field(self, path: str) -> str:
        pod = self._owner.pod
        if match := _SUBSCRIPT.fullmatch(path):
            return str((pod["metadata"].get(match[1]) or {}).get(match[2], ""))
        if path in ("status.podIP", "status.podIPs"):
            # `check_expansion` expands variables before the pod has an address, and any address gives it the same
            # result.
            return self._owner.pod_ip or "0.0.0.0"
        if path in ("status.hostIP", "status.hostIPs"):
            return self._owner.host_ip
        value = get_nested(pod, path) or ""
        if isinstance(value, dict):
            return "\n".join(f"{key}={json.dumps(value[key], ensure_ascii=False)}" for key in sorted(value))
        return str(value)

    async def _read_resource(self, reference: JsonObject, container_name: str) -> str:
        spec = self._owner.pod["spec"]
        if is_resize_pending(self._owner.pod):
            spec = build_allocated_pod(self._owner.pod)["spec"]
        name = reference.get("containerName") or container_name
        containers = (*spec["containers"], *(spec.get("initContainers") or ()))
        resources = next((each.get("resources") or {} for each in containers if each["name"] == name), {})
        section, _, resource = reference["resource"].partition(".")
        amount = (resources.get(section) or {}).get(resource)
        if amount is None and section == "limits":
            pod_limits = get_nested(spec, "resources.limits") or {}
            amount = pod_limits.get(resource) or await self._read_allocatable(spec["nodeName"], resource)
        divisor = quantity.parse(reference.get("divisor") or "1").nanos or quantity.parse("1").nanos
        return str(-(-quantity.parse(amount or "0").nanos // divisor))  # rounded up

    async def _read_allocatable(self, node_name: str, resource: str) -> str | None:
        node = await self._find(NODES, "", node_name)
        allocatable: dict[str, str] = get_nested(node, "status.allocatable") or {}
        return allocatable.get(resource)

    async def check_expansion(self, container: JsonObject, *, with_services: bool) -> str:
        """Return why a container's references expand to too much text, or to a sub-path outside its volume, or ""."""
        environment = await self.read_environment(container, with_services=with_services)
        variables = environment.variables
        mounts = container.get("volumeMounts") or ()
        inserted = count_inserted_characters(list_expanded_words(container), variables)
        if environment.is_too_large or inserted > MAX_EXPANDED_CHARACTERS:
            return TOO_LARGE_MSG
        for mount in mounts if environment.is_complete else ():
            expression = mount.get("subPathExpr") or ""
            if find_expansion_obstacle([expression], variables):
                continue
            if missing := {name for name in list_references(expression) if not variables.get(name)}:
                return f"missing value for {', '.join(sorted(missing))}"
            path = expand_references(expression, variables)
            shown = expand_references(expression, environment.public_variables)
            if path.startswith("/"):
                return f"error SubPath `{shown}` must not be an absolute path"
            if ".." in path.split("/"):
                return f"unable to provision SubPath `{shown}`: must not contain '..'"
        return ""

    async def read_environment(
        self, container: JsonObject, started: AttemptRecord | None = None, *, with_services: bool = True
    ) -> Environment:
        """Return the variables of a container that starts now, or those with which the attempt `started` began."""
        variables: dict[str, str | None] = {**await self._read_service_variables(started)} if with_services else {}
        is_complete = True
        secret_names: set[str] = set()
        size = 0
        objects: dict[tuple[DataResource, str, bool], Mapping[str, str | None]] = {}

        async def read_once(resource: DataResource, reference: JsonObject) -> Mapping[str, str | None]:
            key = (resource, reference.get("name", ""), bool(reference.get("optional")))
            if key not in objects:
                objects[key] = await self._read_values(resource, reference, started)
            return objects[key]

        for source in container.get("envFrom") or ():
            resource: DataResource = "configmaps" if source.get("configMapRef") else "secrets"
            values = await read_once(resource, source.get("configMapRef") or source.get("secretRef") or {})
            is_complete &= UNKNOWN_KEYS not in values
            prefix = source.get("prefix", "")
            size += sum(len(prefix) + len(key) + len(value or "") for key, value in values.items())
            if size > MAX_EXPANDED_CHARACTERS:
                return _build_oversized_environment(container)
            added = {prefix + key: value for key, value in values.items() if key != UNKNOWN_KEYS}
            variables |= added
            if resource == "secrets":
                secret_names.update(added)
        for variable in container.get("env") or ():
            name = variable["name"]
            source = variable.get("valueFrom")
            text = variable.get("value") or ""
            if get_nested(variable, "valueFrom.secretKeyRef") or secret_names.intersection(list_references(text)):
                secret_names.add(name)
            if not source:
                if size + count_inserted_characters([text], variables) > MAX_EXPANDED_CHARACTERS:
                    return _build_oversized_environment(container)
                is_unknown = find_expansion_obstacle([text], variables)
                variables[name] = None if is_unknown else expand_references(text, variables)
            elif reference := source.get("configMapKeyRef") or source.get("secretKeyRef"):
                values = await read_once("configmaps" if source.get("configMapKeyRef") else "secrets", reference)
                if reference["key"] in values or UNKNOWN_KEYS in values or not reference.get("optional"):
                    variables[name] = values.get(reference["key"])
            elif source.get("fileKeyRef"):
                variables[name] = None
            else:
                variables[name] = await self.read_downward_value(source, container["name"])
            size += len(variables.get(name) or "")
            if size > MAX_EXPANDED_CHARACTERS:
                return _build_oversized_environment(container)
        return Environment(variables, is_complete, tuple(secret_names))

    async def _read_values(
        self, resource: DataResource, reference: JsonObject, started: AttemptRecord | None
    ) -> Mapping[str, str | None]:
        """Return the values in a ConfigMap or Secret. They include `UNKNOWN_KEYS` if there may be others.

        Variables do not follow updates, however late they are first needed. Values that may have changed are None.
        """
        name = reference.get("name", "")
        data = (started.environment_sources or {}).get((resource, name)) if started else None
        if data is None:
            obj = await self.read_object(resource, name)
            if obj is None:
                return {} if reference.get("optional") else {UNKNOWN_KEYS: None}
            data = obj.get("data") or {}
            if started is not None and _may_have_changed(obj, started.attempt.started_at):
                return dict.fromkeys((*data, UNKNOWN_KEYS))
        decoded = _decode_data(resource, data)
        return {key: None if value is None else value.decode(errors="replace") for key, value in decoded.items()}

    async def _read_service_variables(self, started: AttemptRecord | None) -> dict[str, str]:
        """Return the variables that give the addresses of the API server and of the Services in the pod's namespace."""
        pod = self._owner.pod
        services: list[JsonObject] = []
        try:
            services.append(await self._client.get(SERVICES, "default", "kubernetes"))
            if pod["spec"].get("enableServiceLinks", True):
                services += (await self._client.list(SERVICES, pod["metadata"]["namespace"])).items
        except ApiError as error:
            # Go on if the node's credentials do not allow this, because few scripts read these variables.
            _raise_if_temporary(error)
        variables: dict[str, str] = {}
        start = format_rfc3339(started.attempt.started_at if started else self._owner.clock.now())
        for service in services:
            if service["metadata"]["creationTimestamp"] <= start or get_name(service) == "kubernetes":
                spec = service["spec"]
                ports = tuple(
                    (port.get("name"), port["port"], port.get("protocol", "TCP")) for port in spec.get("ports") or ()
                )
                variables |= _format_service_variables(get_name(service), spec.get("clusterIP"), ports)
        return variables


def list_expanded_words(container: JsonObject) -> list[str]:
    """Return the texts other than variables in which a container's start expands references."""
    sub_paths = (mount.get("subPathExpr") or "" for mount in container.get("volumeMounts") or ())
    return [*(container.get("command") or ()), *(container.get("args") or ()), *sub_paths]


def _build_oversized_environment(container: JsonObject) -> Environment:
    names = (variable["name"] for variable in container.get("env") or ())
    return Environment(dict.fromkeys(names), is_complete=False, is_too_large=True)


def _raise_if_temporary(error: ApiError) -> None:
    if error.code == 429 or error.code >= 500:
        raise error


def _may_have_changed(obj: JsonObject, since: float) -> bool:
    times = [entry.get("time") or "" for entry in obj["metadata"].get("managedFields") or ()]
    return not times or max(times) > format_rfc3339(since)


def decode_keys(resource: DataResource, obj: JsonObject) -> dict[str, bytes | None]:
    """Return the entries of a ConfigMap or Secret as the contents of files. Unknown contents are None."""
    binary = {key: base64.b64decode(value or "") for key, value in (obj.get("binaryData") or {}).items()}
    return _decode_data(resource, obj.get("data") or {}) | binary


def _decode_data(resource: DataResource, data: JsonObject) -> dict[str, bytes | None]:
    return {key: _decode_value(resource, value or "") for key, value in data.items()}


def _decode_value(resource: DataResource, value: str) -> bytes | None:
    if value == UNKNOWN_VALUE:
        return None
    return base64.b64decode(value) if resource == "secrets" else value.encode(errors="replace")


# The cache lets all containers share one copy of each Service's variables, which saves memory.
@lru_cache(maxsize=256)
def _format_service_variables(
    service: str, address: str | None, ports: Sequence[tuple[str | None, int, str]]
) -> Mapping[str, str]:
    """Return the variables for a Service with a cluster IP. Each port is a name, a number and a protocol."""
    if not address or address == "None" or not ports:
        return {}
    prefix = service.upper().replace("-", "_")
    variables = {f"{prefix}_SERVICE_HOST": address, f"{prefix}_SERVICE_PORT": str(ports[0][1])}
    for name, number, protocol in ports:
        if name:
            variables[f"{prefix}_SERVICE_PORT_{name.upper().replace('-', '_')}"] = str(number)
        url = f"{protocol.lower()}://{address}:{number}"
        variables.setdefault(f"{prefix}_PORT", url)
        link = f"{prefix}_PORT_{number}_{protocol}"
        variables[link] = url
        variables[f"{link}_PROTO"] = protocol.lower()
        variables[f"{link}_PORT"] = str(number)
        variables[f"{link}_ADDR"] = address
    return variables
