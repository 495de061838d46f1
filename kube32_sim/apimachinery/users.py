"""User identities, as produced by authentication and used by authorization and admission."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field

from kube32_sim.apimachinery.types import JsonObject


@dataclass(frozen=True, slots=True)
class User:
    """The identity of an API client."""

    name: str
    uid: str = ""
    groups: tuple[str, ...] = ()
    extra: Mapping[str, Sequence[str]] = field(default_factory=dict)
    is_from_client_ca: bool = False  # authenticated by a certificate that --client-ca-file verifies
    is_builtin: bool = field(default=False, compare=False)  # a part of the simulator, such as a controller or a kubelet

    @property
    def is_anonymous(self) -> bool:
        return self.name == "system:anonymous"

    def to_user_info(self) -> JsonObject:
        """Return the user as an authentication.k8s.io UserInfo."""
        user_info: JsonObject = {"username": self.name}
        if self.uid:
            user_info["uid"] = self.uid
        if self.groups:
            user_info["groups"] = list(self.groups)
        if self.extra:
            user_info["extra"] = {key: list(values) for key, values in self.extra.items()}
        return user_info


SERVICE_ACCOUNT_PREFIX = "system:serviceaccount:"


def get_service_account_groups(namespace: str) -> tuple[str, ...]:
    """Return the groups of a namespace's service accounts, excluding system:authenticated."""
    return ("system:serviceaccounts", f"system:serviceaccounts:{namespace}")


def build_service_account_user(
    namespace: str, name: str, *, uid: str = "", extra: Mapping[str, Sequence[str]] | None = None
) -> User:
    groups = (*get_service_account_groups(namespace), "system:authenticated")
    return User(f"{SERVICE_ACCOUNT_PREFIX}{namespace}:{name}", uid, groups, extra or {})


def build_node_user(name: str) -> User:
    """Return the identity of a simulated node's kubelet."""
    return User(f"system:node:{name}", "", ("system:nodes", "system:authenticated"), is_builtin=True)


ADMIN = User("system:admin", "", ("system:masters", "system:authenticated"))
ANONYMOUS = User("system:anonymous", "", ("system:unauthenticated",))
