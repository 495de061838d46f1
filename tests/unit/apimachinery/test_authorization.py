"""Test the authorizers that need no roles."""

from kube32_sim.apimachinery.authorization import ALWAYS_ALLOW, AdminAuthorizer, AuthorizationAttributes
from kube32_sim.apimachinery.users import ANONYMOUS, User


def test_always_allow_lets_anonymous_users_only_read_public_paths() -> None:
    assert ALWAYS_ALLOW.decide(ANONYMOUS, AuthorizationAttributes("get", path="/version")).allowed
    assert not ALWAYS_ALLOW.decide(ANONYMOUS, AuthorizationAttributes("post", path="/version")).allowed
    assert not ALWAYS_ALLOW.decide(ANONYMOUS, AuthorizationAttributes("get", path="/metrics")).allowed


def test_administrators_are_the_named_users_and_optionally_those_with_certificates() -> None:
    users = [User("named"), User("certified", is_from_client_ca=True), User("other")]
    for certificates, allowed in ((False, ["named"]), (True, ["named", "certified"])):
        decide = AdminAuthorizer(["named"], allow_certificates=certificates).decide
        assert [user.name for user in users if decide(user, AuthorizationAttributes("get")).allowed] == allowed
