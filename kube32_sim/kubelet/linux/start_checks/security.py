"""Check the security context of a sandbox or a container. All functions are pure."""

import re
from collections.abc import Iterator

from kube32_sim.apimachinery.meta import get_annotations, get_nested
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.core.pod.validation.annotations import APP_ARMOR
from kube32_sim.kubelet.linux.images import complete_image_name
from kube32_sim.kubelet.linux.start_checks.findings import Assumption

_IDS_PER_POD = 1 << 16
_CATEGORIES = r"c\d{1,4}(\.c\d{1,4})?"
# These popular official images usually start as root, so `runAsNonRoot` without `runAsUser` gets a warning for them.
# Warning about every image would put an Event on most hardened pods.
_ROOT_IMAGES = (
    *("golang", "httpd", "mariadb", "mongo", "mysql", "nginx", "node", "php", "postgres", "python", "rabbitmq"),
    *("redis", "ruby", "tomcat", "wordpress"),
)


def merge_contexts(pod: JsonObject, spec: JsonObject) -> JsonObject:
    """Return a container's security context, with the pod's settings as defaults."""
    return {**(pod["spec"].get("securityContext") or {}), **(spec.get("securityContext") or {})}


def check_image_user(image: str, context: JsonObject) -> Iterator[Assumption]:
    """Yield an assumption if `runAsNonRoot` relies on the user of an image that usually runs as root."""
    if context.get("runAsNonRoot") and context.get("runAsUser") is None:
        repository = complete_image_name(image).partition("@")[0].partition(":")[0]
        if repository.removeprefix("docker.io/library/") in _ROOT_IMAGES:
            yield Assumption(f"the image {image} satisfies runAsNonRoot (it usually runs as root, so set runAsUser)")


def check_selinux_level(context: JsonObject) -> str:
    """Return containerd's error for a malformed SELinux level, or "". It checks that even on nodes without SELinux."""
    level = get_nested(context, "seLinuxOptions.level")
    if not level or re.fullmatch(rf"s\d(-s\d)?(:{_CATEGORIES}(,{_CATEGORIES})*)?", level):
        return ""
    return f"the format of 'level' \"{level}\" is not correct"


def check_mapped_ids(pod_spec: JsonObject, context: JsonObject) -> str:
    """Return runc's error for a user or group that does not exist in the pod's user namespace, or ""."""
    if pod_spec.get("hostUsers") is not False:
        return ""
    prefix = "error during container init: unable to setup user"
    if max([context.get("fsGroup") or 0, *(context.get("supplementalGroups") or ())]) >= _IDS_PER_POD:
        return f"{prefix}: setgroups: invalid argument"
    for field, kind in (("runAsGroup", "gid"), ("runAsUser", "uid")):
        if (context.get(field) or 0) >= _IDS_PER_POD:
            return f"{prefix}: cannot set{kind} to unmapped {kind} {context[field]} in user namespace"
    return ""


def check_profiles(pod: JsonObject, spec: JsonObject) -> Iterator[Assumption]:
    """Name the seccomp and AppArmor profiles that a container needs from its node."""
    context = merge_contexts(pod, spec)
    seccomp = get_nested(context, "seccompProfile.localhostProfile")
    if seccomp and not context.get("privileged"):  # containerd loads no profile for a privileged container.
        yield Assumption(f"the node has the seccomp profile {seccomp}")
    annotation = get_annotations(pod).get(APP_ARMOR + spec["name"], "")
    apparmor = {} if annotation else context.get("appArmorProfile") or {}
    if profile := apparmor.get("localhostProfile") or annotation.partition("localhost/")[2]:
        yield Assumption(f"the node has loaded the AppArmor profile {profile}")
    elif apparmor.get("type") == "RuntimeDefault" or annotation == "runtime/default":
        yield Assumption("AppArmor is enabled on the node")
