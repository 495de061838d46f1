"""Decide whether a pod starts without a ConfigMap or Secret that a program which is not run might have created."""

from kube32_sim.apimachinery.authorization import AuthorizationAttributes
from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.apimachinery.meta import get_annotations, get_nested
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.sim.annotations import ASSUME_SECRETS, ASSUME_SECRETS_FOR, get_installation_name
from kube32_sim.client import NAMESPACES, SERVICE_ACCOUNTS, Client, Resource
from kube32_sim.kubelet.runtime.pod_runtime import PodRuntime
from kube32_sim.kubelet.runtime.unsimulated import Notice, format_start_notice

CERTIFICATES = Resource("cert-manager.io", "v1", "certificates")

# A preview recognizes an assumed Secret by this ending of its notice.
SUPPLIED_SUFFIX = " comes from a program that is not run"


async def handle_missing_object(runtime: PodRuntime, container: str, kind: str, name: str, key: str = "") -> bool:
    """Return whether a container may start without a "ConfigMap" or "Secret", or without one `key` of an existing one.

    The pod gets a NotSimulated Event if it may, and also if it has to wait for what a real cluster might supply.
    """
    namespace = runtime.key[0]
    missing = f'key "{key}" of the {kind} "{name}"' if key else f'{kind} "{name}"'
    if kind == "Secret" and await _is_assumed_secret(runtime.client, runtime.pod, name):
        clause = f"the missing {missing}{SUPPLIED_SUFFIX}"
        advice = f"check the name, or annotate the namespace with {ASSUME_SECRETS}=false to make pods wait"
        runtime.notices.add(container, f"assumed {missing}", format_start_notice([clause], advice))
        return True
    actions = [
        AuthorizationAttributes(verb, resource=f"{kind.lower()}s", namespace=namespace, name=name)
        for verb in (("create", "update", "patch") if key else ("create",))
    ]
    programs = runtime.shared.skipped_programs
    if programs is not None and (creator := programs.find_pod(actions)):
        # Unlike other Events, this one has the remedy, because the pod is stuck until the user acts.
        text = (
            f"it needs the {missing}, which pod {creator} may create, but that pod's command is not run; "
            "supply it yourself"
        )
        runtime.notices.add(container, f"awaited {missing}", Notice(text, "or run that pod as a local program"))
    return False


async def _is_assumed_secret(client: Client, pod: JsonObject, name: str) -> bool:
    """Return whether a pod may start although the Secret `name`, or a key in it, is missing.

    Simulated containers cannot create Secrets. A Secret is therefore assumed to exist if the namespace's annotations
    allow that or a cert-manager Certificate names the Secret, unless the `ASSUME_SECRETS` annotation forbids it.
    """
    namespace = pod["metadata"]["namespace"]
    try:
        annotations = get_annotations(await client.get(NAMESPACES, "", namespace))
        if ASSUME_SECRETS in annotations:
            return bool(annotations[ASSUME_SECRETS] == "true")
        if installations := annotations.get(ASSUME_SECRETS_FOR):
            account = await client.get(SERVICE_ACCOUNTS, namespace, pod["spec"].get("serviceAccountName", "default"))
            if get_installation_name(pod, account) in installations.split(","):
                return True
        certificates = await client.list(CERTIFICATES, namespace)  # 404 unless cert-manager is installed
        return any(get_nested(certificate, "spec.secretName") == name for certificate in certificates.items)
    except ApiError:
        return False
