"""Builders for RBAC objects, and a naive authorizer to compare the indexed one against."""

from collections.abc import Iterable, Mapping, Sequence

from kube32_sim.apimachinery.authorization import AuthorizationAttributes, Decision
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.users import User
from kube32_sim.client import Client, Resource

GROUP = "rbac.authorization.k8s.io"


def rule(verbs: str, resources: str = "", groups: str = "", names: str = "", urls: str = "") -> JsonObject:
    """Build a PolicyRule from comma-separated lists. The API group defaults to the core group."""
    result: JsonObject = {"verbs": verbs.split(",")}
    if resources:
        result |= {"apiGroups": groups.split(","), "resources": resources.split(",")}
    if names:
        result["resourceNames"] = names.split(",")
    if urls:
        result["nonResourceURLs"] = urls.split(",")
    return result


def subject(text: str) -> JsonObject:
    """Parse `User:ann`, `Group:devs` or `ServiceAccount:[namespace/]name` into a subject."""
    kind, _, name = text.partition(":")
    if kind != "ServiceAccount":
        return {"kind": kind, "name": name, "apiGroup": GROUP}
    namespace, slash, account = name.rpartition("/")
    return {"kind": kind, "name": account, **({"namespace": namespace} if slash else {})}


def binding(name: str, role: str, *subjects: str, kind: str = "ClusterRole") -> JsonObject:
    reference = {"apiGroup": GROUP, "kind": kind, "name": role}
    return {"metadata": {"name": name}, "roleRef": reference, "subjects": [subject(text) for text in subjects]}


async def grant_to_user(client: Client, user: str, *rules: JsonObject, namespace: str = "") -> None:
    """Bind a user to a new Role in a namespace, or by default to a new ClusterRole."""
    kind = "Role" if namespace else "ClusterRole"
    role = {"metadata": {"generateName": f"{user}-"}, "rules": list(rules)}
    name = (await client.create(Resource(GROUP, "v1", f"{kind.lower()}s"), namespace, role))["metadata"]["name"]
    bindings = Resource(GROUP, "v1", f"{kind.lower()}bindings")
    await client.create(bindings, namespace, binding(name, name, f"User:{user}", kind=kind))


class ReferenceAuthorizer:
    """A reference authorizer that scans all bindings. Roles and bindings are keyed by (namespace, name)."""

    def __init__(
        self, roles: Mapping[tuple[str, str], Sequence[JsonObject]], bindings: Mapping[tuple[str, str], JsonObject]
    ) -> None:
        self._roles = roles
        self._bindings = bindings

    def decide(self, user: User, attributes: AuthorizationAttributes) -> Decision:
        failures: list[str] = []
        for namespace in ("", attributes.namespace) if attributes.namespace else ("",):
            for (binding_namespace, name), obj in sorted(self._bindings.items()):
                subjects = [item for item in obj["subjects"] if self._matches_user(item, namespace, user)]
                if binding_namespace != namespace or not subjects:
                    continue
                reference = obj["roleRef"]
                role_namespace = "" if reference["kind"] == "ClusterRole" else namespace or "nowhere"
                rules = self._roles.get((role_namespace, reference["name"]))
                if rules is None:
                    failures.append(f'{reference["kind"].lower()}.{GROUP} "{reference["name"]}" not found')
                elif any(self._allows(item, attributes) for item in rules):
                    return Decision(True, self._reason(name, namespace, reference, subjects[0]))
        unique = list(dict.fromkeys(failures))
        if not unique:
            return Decision(False)
        return Decision(False, f"RBAC: {unique[0]}" if len(unique) == 1 else f"RBAC: [{', '.join(unique)}]")

    @staticmethod
    def _matches_user(entry: JsonObject, namespace: str, user: User) -> bool:
        if entry["kind"] == "User":
            return user.name == entry["name"]
        if entry["kind"] == "Group":
            return entry["name"] in user.groups
        account_namespace = entry.get("namespace") or namespace
        return bool(account_namespace) and user.name == f"system:serviceaccount:{account_namespace}:{entry['name']}"

    @staticmethod
    def _allows(policy_rule: JsonObject, attributes: AuthorizationAttributes) -> bool:
        if attributes.verb not in policy_rule["verbs"] and "*" not in policy_rule["verbs"]:
            return False
        if attributes.path:
            urls: Iterable[str] = policy_rule.get("nonResourceURLs") or ()
            return any(
                url == attributes.path or (url[-1] == "*" and attributes.path.startswith(url[:-1])) for url in urls
            )
        combined = f"{attributes.resource}/{attributes.subresource}" if attributes.subresource else attributes.resource
        names = policy_rule.get("resourceNames")
        return (
            any(group in ("*", attributes.group) for group in policy_rule.get("apiGroups") or ())
            and any(
                resource in ("*", combined)
                or (attributes.subresource != "" and resource == f"*/{attributes.subresource}")
                for resource in policy_rule.get("resources") or ()
            )
            and (not names or attributes.name in names)
        )

    @staticmethod
    def _reason(name: str, namespace: str, reference: JsonObject, entry: JsonObject) -> str:
        source = f'RoleBinding "{name}/{namespace}"' if namespace else f'ClusterRoleBinding "{name}"'
        account_namespace = entry.get("namespace") or namespace
        display = f"{entry['name']}/{account_namespace}" if entry["kind"] == "ServiceAccount" else entry["name"]
        return f'RBAC: allowed by {source} of {reference["kind"]} "{reference["name"]}" to {entry["kind"]} "{display}"'
