"""Fill ConfigMap, Secret, downward API and projected volumes as a kubelet does."""

from kube32_sim.apimachinery.meta import get_nested
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.core.pod import PROJECTED_VOLUME_TYPES
from kube32_sim.apis.sim.unknown_data import UNKNOWN_KEYS
from kube32_sim.kubelet.runtime.interface import find_volume, get_security_setting, iter_containers
from kube32_sim.kubelet.runtime.mounted_sources import DataResource, SourceVersions
from kube32_sim.kubelet.runtime.pod_data import PodData, decode_keys
from kube32_sim.kubelet.runtime.pod_handle import PodHandle
from kube32_sim.kubelet.runtime.scripts.inputs import ProjectedFile, Projection


async def read_projection(
    data: PodData, owner: PodHandle, name: str, pinned: SourceVersions | None = None
) -> Projection:
    """Return the files of the pod's volume `name`.

    The ConfigMaps and Secrets in `pinned` replace both the current versions and those that the pod still holds.
    """
    pod = owner.pod
    spec = find_volume(pod, name)
    held = {**owner.record.list_held_versions(owner.clock.now()), **(pinned or {})}
    settings = next(spec[kind] for kind in PROJECTED_VOLUME_TYPES if spec.get(kind) is not None)
    mode = settings.get("defaultMode", 0o644)
    files: list[ProjectedFile] = []
    is_complete = True
    for source in settings.get("sources") or () if spec.get("projected") else (spec,):
        if source.get("downwardAPI") is not None:
            for item in source["downwardAPI"].get("items") or ():
                value = await data.read_downward_value(item)
                files.append(ProjectedFile(item["path"], value.encode(errors="replace"), item.get("mode", mode)))
        elif source.get("serviceAccountToken"):
            files.append(await _read_token(data, pod, source["serviceAccountToken"], mode))
        elif source.get("configMap") or source.get("secret"):
            is_complete &= await _read_keys(data, source, held, mode, files)
        else:
            # The source is a trust bundle or a pod certificate, whose files are not simulated.
            is_complete = False
    return Projection(tuple(files), is_complete, get_nested(pod, "spec.securityContext.fsGroup"))


async def _read_token(data: PodData, pod: JsonObject, source: JsonObject, mode: int) -> ProjectedFile:
    token = await data.read_token(source)
    users = {get_security_setting(pod, spec, "runAsUser") for spec, kind in iter_containers(pod) if kind != "ephemeral"}
    owner = users.pop() if len(users) == 1 else None
    # As upstream, only the owner can read the token if all containers run as the same user or the pod has an `fsGroup`.
    is_private = owner is not None or get_nested(pod, "spec.securityContext.fsGroup") is not None
    content = token.encode() if token else None
    return ProjectedFile(source["path"], content, 0o600 if is_private else mode, owner or 0, is_secret=True)


async def _read_keys(
    data: PodData, source: JsonObject, held: SourceVersions, mode: int, files: list[ProjectedFile]
) -> bool:
    """Add the files of a ConfigMap or Secret to `files`, and return whether it certainly supplies no others."""
    resource: DataResource = "configmaps" if source.get("configMap") else "secrets"
    reference = source.get("configMap") or source["secret"]
    name = reference.get("secretName") or reference.get("name", "")
    version = held[resource, name] if (resource, name) in held else await data.read_object(resource, name)
    if version is None:
        return bool(reference.get("optional"))
    keys = decode_keys(resource, version)
    items = reference.get("items") or [{"key": key, "path": key} for key in keys if key != UNKNOWN_KEYS]
    available = [item for item in items if item["key"] in keys]
    files += (
        ProjectedFile(item["path"], keys[item["key"]], item.get("mode", mode), is_secret=resource == "secrets")
        for item in available
    )
    has_required_keys = len(available) == len(items) or bool(reference.get("optional"))
    return has_required_keys and UNKNOWN_KEYS not in keys
