"""Test that each panel says what a user may not read, that the rest stays live, and that no link leads to a refusal."""

from collections.abc import Iterator
from contextlib import closing
from pathlib import Path

import pytest

from tests.e2e.ui.helpers import (
    ECHO,
    FIND_OVERFLOW,
    SETUPS,
    advance,
    find_violations,
    open_page,
    resize,
    sign_in,
    wait_for_text,
    wait_for_texts,
)
from tests.support.browser import Browser
from tests.support.http import Http
from tests.support.objects import container, deployment, pod, service
from tests.support.servers import ADMIN_TOKEN, Server, admin_token_file, running_server

CORE = "/api/v1/namespaces/default"
RBAC = "/apis/rbac.authorization.k8s.io/v1/namespaces/default"
WIDTHS = {"kube32": 390, "kubernetes": 1280, "0.2-strict": 320}
READ = ["get", "list", "watch"]
RULES = {
    "pods": [{"resources": ["pods"], "verbs": READ}],
    "services": [{"resources": ["pods", "pods/log", "services"], "verbs": READ}],
    "replica-sets": [{"apiGroups": ["apps"], "resources": ["replicasets"], "verbs": READ}],
    "promoted": [{"resources": ["pods"], "verbs": READ}],
    "no-watch": [{"resources": ["pods"], "verbs": ["get", "list"]}],
    "one-pod": [
        {"resources": ["pods"], "verbs": ["list", "watch"]},
        {"resources": ["pods", "pods/log"], "verbs": ["get"], "resourceNames": ["lamp"]},
    ],
    # A Role's wildcard does not reach Explanations and nodes, which have no namespace.
    "viewer": [{"apiGroups": ["*"], "resources": ["*"], "verbs": [*READ, "create"]}],
}
ONE_SETUP = pytest.mark.parametrize("setup", ["kubernetes"], indirect=True)


@pytest.fixture(scope="module", params=SETUPS)
def setup(request: pytest.FixtureRequest) -> str:
    return request.param


def grant(api: Http, user: str, rules: list[dict[str, list[str]]]) -> None:
    api.post(f"{RBAC}/roles", {"metadata": {"name": user}, "rules": [{"apiGroups": [""], **rule} for rule in rules]})
    # kube32 has no users, only ServiceAccounts.
    api.post(f"{CORE}/serviceaccounts", {"metadata": {"name": user}})
    subject = {"kind": "ServiceAccount", "namespace": "default", "name": user}
    role = {"apiGroup": "rbac.authorization.k8s.io", "kind": "Role", "name": user}
    binding = {"roleRef": role, "subjects": [subject]}
    api.post(f"{RBAC}/rolebindings", {"metadata": {"name": user}, **binding})


@pytest.fixture(scope="module")
def server(setup: str, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Server]:
    """Yield a server with a running and a pending pod, and a Service without endpoints. Each token is a name."""
    directory = tmp_path_factory.mktemp("permissions")
    tokens = admin_token_file(directory)
    tokens.write_text(
        tokens.read_text() + "".join(f"{user},system:serviceaccount:default:{user},{user}\n" for user in RULES)
    )
    options = (*SETUPS[setup], "--clock", "virtual", "--authorization-mode=RBAC", f"--token-file={tokens}")
    with running_server(directory, *options, token=ADMIN_TOKEN) as running, closing(running.http()) as api:
        for user, rules in RULES.items():
            grant(api, user, rules)
        spec = {"containers": [container(image=ECHO)]}
        api.post(f"{CORE}/pods", pod("lamp", spec=spec))
        api.post(f"{CORE}/pods", pod("nowhere", spec={**spec, "nodeSelector": {"room": "none"}}))
        api.post(f"{CORE}/services", service("typo", {"app": "typo"}))
        advance(api, "10s")
        yield running


@pytest.fixture
def screen(browser: Browser, setup: str) -> Browser:
    resize(browser, WIDTHS[setup])
    return browser


def open_as(browser: Browser, server: Server, user: str, query: str = "") -> None:
    sign_in(browser, server.url, user)
    open_page(browser, server.url, query=f"namespace=default&{query}")


def list_tabs(browser: Browser) -> list[str]:
    return browser.texts("#tabs :not([hidden])")


def test_user_of_pods_gets_a_live_page_whose_other_panels_say_what_they_lack(screen: Browser, server: Server) -> None:
    open_as(screen, server, "pods")
    assert screen.texts("#pod-list .pod") == ["lamp", "nowhere"]
    assert screen.text("#events-note") == "You may not list events in default."
    assert screen.text("#services-note") == "You may not list services in default."
    assert screen.text("#no-preview").startswith("To preview, you need permission")
    assert screen.text("#access-status") == "Signed in with a token until this tab is closed."
    assert screen.texts(":is(#token-form, #preview-form, #advance):not([hidden])") == []
    assert screen.texts("#total-boards-link[href]") == []
    assert len(screen.texts("#total-pods-link[href]")) == 1
    assert screen.run(FIND_OVERFLOW) == []
    screen.click("#pod-list [data-ref='pod/default/lamp']")
    wait_for_text(screen, "#details-body", "Container c")
    assert list_tabs(screen) == ["Status", "YAML"]
    assert screen.texts("#details-body a[href]") == [], "the node is only named"
    assert find_violations(screen) == {}


def test_panels_of_hardware_say_what_they_lack_where_the_server_has_those_kinds(
    screen: Browser, server: Server, setup: str
) -> None:
    open_as(screen, server, "pods")
    notes = ["You may not list firmwarerollouts.", "You may not list devices in default."]
    shown = ":is(#firmware-panel, #devices-panel):not([hidden]) .hint"
    wait_for_texts(screen, shown, [] if setup == "kubernetes" else notes)


def test_links_that_prefer_why_open_status_for_a_user_of_one_namespace(screen: Browser, server: Server) -> None:
    open_as(screen, server, "viewer")
    for link, text in (("#waiting a", "Pending"), ("#services [data-ref$=typo]", "app=typo")):
        assert "tab=" not in screen.run("return document.querySelector(arguments[0]).href", link)
        screen.click(link)
        wait_for_text(screen, "#details-body dl", text)
        assert list_tabs(screen) == ["Status", "Events", "Logs", "YAML"]
        screen.click("#close-details")


def test_list_stays_up_to_date_without_permission_to_watch(screen: Browser, server: Server) -> None:
    open_as(screen, server, "no-watch", "filter=lamp")
    with closing(server.http()) as api:
        api("PATCH", f"{CORE}/pods/nowhere", {"metadata": {"labels": {"near": "lamp"}}})
        wait_for_texts(screen, "#pod-list .pod", ["lamp", "nowhere"])
        api("PATCH", f"{CORE}/pods/nowhere", {"metadata": {"labels": None}})
    assert screen.text("#connection") == "Live"


@ONE_SETUP
def test_service_says_that_its_endpoints_are_not_permitted(screen: Browser, server: Server) -> None:
    open_as(screen, server, "services", "selected=service/default/typo")
    assert "You may not list endpointslices in default." in screen.text("#details-body")
    assert list_tabs(screen) == ["Status", "YAML"]


@ONE_SETUP
def test_refused_request_is_repeated_only_after_a_role_permits_it(screen: Browser, server: Server) -> None:
    open_as(screen, server, "promoted")
    screen.run("performance.clearResourceTimings()")
    requests = "performance.getEntriesByType('resource')"
    screen.wait(f"{requests}.some(({{ name }}) => name.includes('rulesreviews'))", "the rules are loaded again")
    names = screen.run(f"return {requests}.map(({{ name }}) => new URL(name).pathname.split('/').at(-1))")
    assert set(names) & {"nodes", "events", "services", "deployments", "cluster"} == set()
    rule = {"apiGroups": [""], "resources": ["pods", "events", "services"], "verbs": READ}
    with closing(server.http()) as api:
        api("PATCH", f"{RBAC}/roles/promoted", {"rules": [rule]})
    wait_for_text(screen, "#services", "typo")
    wait_for_text(screen, "#events", "pod/lamp")


@ONE_SETUP
def test_only_the_pod_that_a_role_names_is_a_link(screen: Browser, server: Server) -> None:
    open_as(screen, server, "one-pod", "selected=pod/default/lamp&tab=why")
    assert screen.texts("#pod-list a[href]") == ["lamp"]
    assert list_tabs(screen) == ["Status", "Logs", "YAML"]
    assert screen.text("#tabs [aria-selected=true]") == "Status"


@ONE_SETUP
def test_replica_set_is_listed_for_a_user_who_may_not_list_its_deployment(screen: Browser, server: Server) -> None:
    with closing(server.http()) as api:
        api.post("/apis/apps/v1/namespaces/default/deployments", deployment("idle", replicas=0))
        advance(api, "1s")
    open_as(screen, server, "replica-sets")
    wait_for_text(screen, "#workloads [data-ref^='replicaset/']", "idle-")


@ONE_SETUP
def test_administrator_is_offered_everything(screen: Browser, server: Server) -> None:
    open_as(screen, server, ADMIN_TOKEN)
    assert screen.texts(":is(#events-note, #waiting-note, #no-preview:not([hidden])):not(:empty)") == []
    assert len(screen.texts(".board .actions:not([hidden])")) == 2
    screen.click("#waiting a")
    assert screen.text("#tabs [aria-selected=true]") == "Why"


@ONE_SETUP
def test_user_who_may_read_nothing_in_all_namespaces_is_asked_to_choose_one(screen: Browser, server: Server) -> None:
    sign_in(screen, server.url, "pods")
    open_page(screen, server.url, "denied")
    assert "Choose a namespace that you may read" in screen.text("#access-status")


def test_signed_in_user_learns_that_the_server_has_stopped(browser: Browser, tmp_path: Path) -> None:
    with running_server(tmp_path, f"--token-file={admin_token_file(tmp_path)}", token=ADMIN_TOKEN) as server:
        sign_in(browser, server.url, ADMIN_TOKEN)
        open_page(browser, server.url)
    wait_for_texts(browser, "#access-status", ["The server does not answer."])
    assert browser.text("#connection") == "Disconnected"
    assert browser.run("const e = document.querySelector('#connection'); return e.scrollWidth <= e.clientWidth")
