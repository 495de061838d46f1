"""Build a container's environment variables, and expand `$(VAR)` references."""

from __future__ import annotations

import base64
import json
import re
from collections.abc import Mapping
from typing import Literal

from kube32_sim.apimachinery import quantity
from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.apimachinery.meta import get_name, get_nested
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.client import SERVICE_ACCOUNTS, SERVICES, Client, Resource
from kube32_sim.kubelet.resize import build_allocated_pod, is_resize_pending
from kube32_sim.kubelet.runtime.container import EnvironmentSources, PodHandle
from kube32_sim.kubelet.runtime.shell.commands import PROGRAM_DIRECTORIES

_REFERENCE = re.compile(r"\$\$|\$\(([^)]*)\)")
_SUBSCRIPT = re.compile(r"metadata\.(labels|annotations)\['(.*)'\]")
_TOKEN_RENEWAL_FRACTION = 0.8  # of a token's lifetime, as in the upstream kubelet

DataResource = Literal["configmaps", "secrets"]

CLUSTER_DNS = "10.96.0.10"  # as in kubeadm and kind
MAX_NAMESERVERS = 3


def expand_references(text: str, variables: Mapping[str, str]) -> str:
    """Replace `$(NAME)` with the variable's value and `$$` with `$`. Keep references to undefined variables."""
    return _REFERENCE.sub(lambda match: "$" if match[1] is None else variables.get(match[1], match[0]), text)


def list_hostnames(pod: JsonObject) -> list[str]:
    """Return a pod's fully qualified name, if it has one, and then its own name."""
    spec = pod["spec"]
    if spec.get("hostNetwork") or spec.get("hostnameOverride"):
        return [spec.get("hostnameOverride") or spec.get("nodeName", "")]
    name = (spec.get("hostname") or get_name(pod))[:63].rstrip("-.")
    if not spec.get("subdomain"):
        return [name]
    return [f"{name}.{spec['subdomain']}.{pod['metadata']['namespace']}.svc.cluster.local", name]


def get_hostname(pod: JsonObject) -> str:
    return list_hostnames(pod)[0 if pod["spec"].get("setHostnameAsFQDN") else -1]


def format_hosts_file(pod: JsonObject, pod_ip: str) -> str:
    """Return the `/etc/hosts` that a kubelet writes for a pod."""
    spec = pod["spec"]
    lines = [
        "# Kubernetes-managed hosts file.",
        "127.0.0.1\tlocalhost",
        "::1\tlocalhost ip6-localhost ip6-loopback",
        "fe00::0\tip6-localnet",
        "fe00::0\tip6-mcastprefix",
        "fe00::1\tip6-allnodes",
        "fe00::2\tip6-allrouters",
        "\t".join([pod_ip, *list_hostnames(pod)]),
    ]
    if aliases := spec.get("hostAliases"):
        lines += ["", "# Entries added by HostAliases."]
        lines += ["\t".join([alias["ip"], *(alias.get("hostnames") or ())]) for alias in aliases]
    return "\n".join(lines) + "\n"


def format_resolver_file(pod: JsonObject) -> str | None:
    """Return the `/etc/resolv.conf` that a kubelet writes for a pod, or None if it copies the node's file."""
    spec = pod["spec"]
    policy = spec.get("dnsPolicy") or "ClusterFirst"
    if policy == "Default" or (policy == "ClusterFirst" and spec.get("hostNetwork")):
        return None
    config = spec.get("dnsConfig") or {}
    searches = config.get("searches") or []
    servers = config.get("nameservers") or []
    options = {option["name"]: option.get("value") for option in config.get("options") or ()}
    if policy != "None":
        namespace = pod["metadata"]["namespace"]
        searches = [f"{namespace}.svc.cluster.local", "svc.cluster.local", "cluster.local", *searches]
        servers = [CLUSTER_DNS, *servers]
        options = {"ndots": "5", **options}
    lines = [f"search {' '.join(dict.fromkeys(searches))}"] if searches else []
    lines += [f"nameserver {server}" for server in dict.fromkeys(servers)][:MAX_NAMESERVERS]
    if options:
        lines.append("options " + " ".join(f"{name}:{value}" if value else name for name, value in options.items()))
    return "\n".join(lines) + "\n"


class PodData:
    """Reads the values that a pod's environment variables and volumes refer to."""

    def __init__(self, owner: PodHandle, client: Client) -> None:
        self._owner = owner
        self._client = client
        self._tokens: dict[tuple[str, int], tuple[str, float]] = {}  # each with the time of its renewal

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
        except ApiError:
            return None
        token = str(response["status"]["token"])
        self._tokens[audience, seconds] = (token, now + _TOKEN_RENEWAL_FRACTION * seconds)
        return token

    async def read_keys(self, resource: DataResource, name: str) -> dict[str, bytes] | None:
        """Return the decoded entries of a ConfigMap or Secret, or None if it cannot be read."""
        try:
            obj = await self._client.get(Resource("", "v1", resource), self._owner.pod["metadata"]["namespace"], name)
        except ApiError:
            return None
        binary = {key: base64.b64decode(value or "") for key, value in (obj.get("binaryData") or {}).items()}
        return _decode_data(resource, obj.get("data") or {}) | binary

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
            return self._owner.pod_ip or "0.0.0.0"  # Sub-paths are checked before the pod has an address.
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
        try:
            node = await self._client.get(Resource("", "v1", "nodes"), "", node_name)
        except ApiError:
            return None
        allocatable: dict[str, str] = get_nested(node, "status.allocatable") or {}
        return allocatable.get(resource)

    async def check_sub_paths(self, container: JsonObject) -> str:
        """Return why a `subPathExpr` of a container does not expand to a path inside its volume, or ""."""
        variables, unknown_source = await self.read_environment(container)
        for mount in () if unknown_source else container["volumeMounts"]:
            expression = mount.get("subPathExpr") or ""
            if missing := {name for name in _REFERENCE.findall(expression) if name and not variables.get(name)}:
                return f"missing value for {', '.join(sorted(missing))}"
            path = expand_references(expression, variables)
            if path.startswith("/"):
                return f"error SubPath `{path}` must not be an absolute path"
            if ".." in path.split("/"):
                return f"unable to provision SubPath `{path}`: must not contain '..'"
        return ""

    async def read_environment(
        self, container: JsonObject, sources: EnvironmentSources | None = None
    ) -> tuple[dict[str, str], str]:
        """Return a container's variables, and the name of a Secret, ConfigMap or file whose values are unknown, or "".

        A pod can start without a Secret that the simulator assumes to exist. `sources` overrides the current objects.
        """

        async def read_keys(resource: DataResource, name: str) -> dict[str, bytes] | None:
            if sources is not None and (resource, name) in sources:
                return _decode_data(resource, sources[resource, name])
            return await self.read_keys(resource, name)

        variables = await self._read_service_variables()
        missing = ""
        for source in container.get("envFrom") or ():
            reference = source.get("configMapRef") or source.get("secretRef") or {}
            resource: DataResource = "configmaps" if source.get("configMapRef") else "secrets"
            keys = await read_keys(resource, reference.get("name", ""))
            if keys is None and not reference.get("optional"):
                missing = reference.get("name", "")
            for key, data in (keys or {}).items():
                variables[source.get("prefix", "") + key] = data.decode(errors="replace")
        for variable in container.get("env") or ():
            source = variable.get("valueFrom")
            if not source:
                variables[variable["name"]] = expand_references(variable.get("value") or "", variables)
            elif reference := source.get("configMapKeyRef") or source.get("secretKeyRef"):
                resource = "configmaps" if source.get("configMapKeyRef") else "secrets"
                keys = await read_keys(resource, reference.get("name", "")) or {}
                if reference["key"] in keys:
                    variables[variable["name"]] = keys[reference["key"]].decode(errors="replace")
                elif not reference.get("optional"):
                    missing = reference.get("name", "")
            elif reference := source.get("fileKeyRef"):
                missing = reference["path"]
            else:
                variables[variable["name"]] = await self.read_downward_value(source, container["name"])
        return variables, missing

    async def _read_service_variables(self) -> dict[str, str]:
        """Return the variables that give the addresses of the API server and of the Services in the pod's namespace."""
        pod = self._owner.pod
        services: list[JsonObject] = []
        try:
            services.append(await self._client.get(SERVICES, "default", "kubernetes"))
            if pod["spec"].get("enableServiceLinks", True):
                services += (await self._client.list(SERVICES, pod["metadata"]["namespace"])).items
        except ApiError:
            pass  # A node's credentials may not allow this, and few scripts read these variables.
        variables: dict[str, str] = {}
        for service in services:
            variables |= _format_service_variables(service)
        return variables


def _decode_data(resource: DataResource, data: JsonObject) -> dict[str, bytes]:
    if resource == "secrets":
        return {key: base64.b64decode(value or "") for key, value in data.items()}
    return {key: (value or "").encode(errors="replace") for key, value in data.items()}


def _format_service_variables(service: JsonObject) -> dict[str, str]:
    address = service["spec"].get("clusterIP")
    ports = service["spec"].get("ports")
    if address in (None, "", "None") or not ports:
        return {}
    prefix = get_name(service).upper().replace("-", "_")
    variables = {f"{prefix}_SERVICE_HOST": address, f"{prefix}_SERVICE_PORT": str(ports[0]["port"])}
    for port in ports:
        if port.get("name"):
            variables[f"{prefix}_SERVICE_PORT_{port['name'].upper().replace('-', '_')}"] = str(port["port"])
        protocol = port.get("protocol", "TCP")
        url = f"{protocol.lower()}://{address}:{port['port']}"
        variables.setdefault(f"{prefix}_PORT", url)
        link = f"{prefix}_PORT_{port['port']}_{protocol}"
        variables[link] = url
        variables[f"{link}_PROTO"] = protocol.lower()
        variables[f"{link}_PORT"] = str(port["port"])
        variables[f"{link}_ADDR"] = address
    return variables


def get_runtime_variables(hostname: str, user: int | None) -> dict[str, str]:
    """Return the variables that a container runtime sets unless the container does."""
    return {"PATH": ":".join(PROGRAM_DIRECTORIES), "HOSTNAME": hostname, "HOME": "/root" if user == 0 else "/"}
