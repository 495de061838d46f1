"""ServiceAccount admission: assign a pod's service account, and mount its token."""

import zlib
from collections.abc import Iterable, Iterator

from kube32_sim.apimachinery.group_resources import SERVICE_ACCOUNTS
from kube32_sim.apimachinery.meta import get_annotations, get_nested
from kube32_sim.apimachinery.strategy import WriteContext
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.util.ids import ALPHABET
from kube32_sim.apis.core.pod.token_volume import (
    TOKEN_MOUNT_PATH,
    TOKEN_VOLUME_PREFIX,
    build_token_volume,
    should_mount_token,
)
from kube32_sim.apis.core.pod.validation.annotations import MIRROR_POD_ANNOTATION
from kube32_sim.apis.core.strategy import ENFORCE_MOUNTABLE_SECRETS
from kube32_sim.apiserver.admission.plugins.config import AdmissionConfig
from kube32_sim.apiserver.admission.plugins.errors import build_forbidden_error

DEFAULT_SERVICE_ACCOUNT = "default"


def mutate(verb: str, obj: JsonObject, old: JsonObject | None, context: WriteContext, config: AdmissionConfig) -> None:
    """Default a new pod's service account and image pull secrets.

    Mirror pods are skipped. The account must exist, except for `default`, which may not have been created yet in a new
    namespace. The token is mounted if `token_volumes` is enabled.
    """
    if verb != "create" or MIRROR_POD_ANNOTATION in (obj["metadata"].get("annotations") or {}):
        return
    spec = obj["spec"]
    name = spec.get("serviceAccountName") or DEFAULT_SERVICE_ACCOUNT
    spec["serviceAccountName"] = spec["serviceAccount"] = name
    account = context.cluster.get(SERVICE_ACCOUNTS, context.namespace, name)
    if account is None:
        if name != DEFAULT_SERVICE_ACCOUNT or config.require_default_account:
            key = f"{context.namespace}/{name}"
            raise build_forbidden_error(
                context, obj, f'error looking up service account {key}: serviceaccount "{name}" not found'
            )
    elif account.get("imagePullSecrets") and not spec.get("imagePullSecrets"):
        spec["imagePullSecrets"] = [dict(secret) for secret in account["imagePullSecrets"]]
    if account and get_annotations(account).get(ENFORCE_MOUNTABLE_SECRETS, "").lower() in ("true", "t", "1"):
        _check_secret_references(obj, account, context)
    if config.token_volumes and should_mount_token(spec, account or {}):
        _mount_token(obj, context.namespace)


def _check_secret_references(pod: JsonObject, account: JsonObject, context: WriteContext) -> None:
    """Reject a pod that uses a Secret that its service account does not list."""
    reason = f"is not allowed because service account {account['metadata']['name']} does not reference that"
    listed = {secret.get("name") for secret in account.get("secrets") or ()}
    for use, name in _iter_secret_uses(pod["spec"]):
        if name and name not in listed:
            raise build_forbidden_error(context, pod, f'{use} secret.secretName="{name}" {reason} secret')
    for index, secret in enumerate(pod["spec"].get("imagePullSecrets") or ()):
        if secret not in (account.get("imagePullSecrets") or ()):
            use = f'imagePullSecrets[{index}].name="{secret.get("name", "")}"'
            raise build_forbidden_error(context, pod, f"{use} {reason} imagePullSecret")


def _iter_secret_uses(spec: JsonObject) -> Iterator[tuple[str, str | None]]:
    """Yield a description of each volume and environment source, and the name of its Secret if it has one."""
    for volume in spec.get("volumes") or ():
        yield "volume with", get_nested(volume, "secret.secretName")
    for field, label in (("initContainers", "init container"), ("containers", "container")):
        for container in spec.get(field) or ():
            subject = f"{label} {container.get('name', '')} with"
            for variable in container.get("env") or ():
                name = get_nested(variable, "valueFrom.secretKeyRef.name")
                yield f"{subject} envVar {variable.get('name', '')} referencing", name
            for source in container.get("envFrom") or ():
                yield f"{subject} envFrom referencing", get_nested(source, "secretRef.name")


def _mount_token(pod: JsonObject, namespace: str) -> None:
    """Mount the token in each container that has nothing at its path, reusing the pod's token volume if it has one."""
    spec = pod["spec"]
    volumes = spec.get("volumes") or []
    existing = next(
        (volume["name"] for volume in volumes if volume.get("name", "").startswith(TOKEN_VOLUME_PREFIX)), ""
    )
    containers = (*(spec.get("initContainers") or ()), *(spec.get("containers") or ()))
    name = existing or _derive_volume_name(namespace, containers)
    is_used = False
    for container in containers:
        mounts = container.get("volumeMounts") or []
        if all(mount.get("mountPath") != TOKEN_MOUNT_PATH for mount in mounts):
            container["volumeMounts"] = [*mounts, {"name": name, "readOnly": True, "mountPath": TOKEN_MOUNT_PATH}]
            is_used = True
    if is_used and not existing:
        spec["volumes"] = [*volumes, build_token_volume(name)]


def _derive_volume_name(namespace: str, containers: Iterable[JsonObject]) -> str:
    """Return a name for the token volume. Upstream's suffix is random; this one is reproducible.

    It does not depend on the pod's name, because validation and the scheduler cache their results for equal specs.
    """
    # A token mount that was copied from another pod must not match the new volume, as it would not in upstream.
    mount_names = [mount.get("name", "") for container in containers for mount in container.get("volumeMounts") or ()]
    number = zlib.crc32("/".join((namespace, *mount_names)).encode())
    suffix = "".join(ALPHABET[number // len(ALPHABET) ** place % len(ALPHABET)] for place in range(5))
    return TOKEN_VOLUME_PREFIX + suffix
