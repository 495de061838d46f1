"""Property tests that compare field ownership over HTTP with a small reference model."""

import itertools
import json
from typing import Any, NamedTuple

import pytest
from hypothesis import given
from hypothesis import strategies as st

from kube32_sim.apimachinery.types import JsonObject
from tests.support.http import Http
from tests.support.objects import manifest, pod_template, with_kind, workload
from tests.support.properties import property_settings
from tests.support.servers import Server

pytestmark = pytest.mark.slow

Values = dict[str, str]

MAPS = "/api/v1/namespaces/default/configmaps"
APPLY = {"Content-Type": "application/apply-patch+yaml"}
numbers = itertools.count()

managers = st.sampled_from(["one", "two", "three"])
configs = st.dictionaries(st.sampled_from(["a", "b", "c"]), st.sampled_from(["1", "2"]), min_size=1)
changes = st.dictionaries(st.sampled_from(["a", "b", "c"]), st.sampled_from(["1", "2", None]), min_size=1)


class Apply(NamedTuple):
    manager: str
    config: Values
    force: bool


class Update(NamedTuple):
    manager: str
    changes: dict[str, str | None]


steps = st.one_of(st.builds(Apply, managers, configs, st.booleans()), st.builds(Update, managers, changes))


class Model:
    """Reference model of a ConfigMap's data and the (manager, operation) owners of each key."""

    def __init__(self) -> None:
        self.values: Values = {}
        self.owners: dict[str, set[tuple[str, str]]] = {}

    def conflicts(self, step: Apply) -> set[str]:
        applier = (step.manager, "Apply")
        changed = {name for name, value in step.config.items() if self.values.get(name) != value}
        return {name for name in changed if self.owners.get(name, set()) - {applier}}

    def apply(self, step: Apply) -> None:
        applier = (step.manager, "Apply")
        for name in [name for name, owners in self.owners.items() if applier in owners and name not in step.config]:
            self.owners[name].discard(applier)
            if not self.owners[name]:
                self._remove(name)
        for name, value in step.config.items():
            if self.values.get(name) != value:
                self.owners[name] = set()
            self.values[name] = value
            self.owners.setdefault(name, set()).add(applier)

    def update(self, step: Update) -> None:
        for name, value in step.changes.items():
            if value is None:
                self._remove(name)
            elif self.values.get(name) != value:
                self.values[name] = value
                self.owners[name] = {(step.manager, "Update")}

    def _remove(self, name: str) -> None:
        self.values.pop(name, None)
        self.owners.pop(name, None)

    def owned(self) -> dict[tuple[str, str], set[str]]:
        by_owner: dict[tuple[str, str], set[str]] = {}
        for name, owners in self.owners.items():
            for owner in owners:
                by_owner.setdefault(owner, set()).add(name)
        return by_owner


def owned(obj: JsonObject) -> dict[tuple[str, str], set[str]]:
    """Return the data keys owned by each (manager, operation)."""
    by_owner = {}
    for entry in obj["metadata"].get("managedFields", ()):
        fields = {name.removeprefix("f:") for name in entry["fieldsV1"].get("f:data", {}) if name != "."}
        if fields:
            by_owner[entry["manager"], entry["operation"]] = fields
    return by_owner


@pytest.fixture(scope="module")
def api(bare_server: Server) -> Any:
    client = bare_server.http()
    yield client
    client.close()


def apply(api: Http, name: str, step: Apply) -> tuple[int, Any]:
    query = f"fieldManager={step.manager}&force={json.dumps(step.force)}"
    return api.request("PATCH", f"{MAPS}/{name}?{query}", manifest("ConfigMap", name, data=step.config), APPLY)


def create_config_map(api: Http) -> str:
    """Create a ConfigMap with a managed label, since updates are not tracked without managedFields."""
    name = f"managed-{next(numbers)}"
    api.post(f"{MAPS}?fieldManager=maker", {"metadata": {"name": name, "labels": {"made": "so"}}})
    return name


@property_settings(60)
@given(history=st.lists(steps, min_size=3, max_size=10))
def test_field_ownership_matches_model(api: Http, history: list[Apply | Update]) -> None:
    name, model = create_config_map(api), Model()
    for step in history:
        if isinstance(step, Update):
            response = api("PATCH", f"{MAPS}/{name}?fieldManager={step.manager}", {"data": step.changes})
            model.update(step)
        else:
            status, response = apply(api, name, step)
            conflicts = model.conflicts(step)
            assert status == (409 if conflicts and not step.force else 200), (step, response)
            if status == 409:
                reported = {cause["field"].removeprefix(".data.") for cause in response["details"]["causes"]}
                assert reported == conflicts
                response = api.get(f"{MAPS}/{name}")
            else:
                model.apply(step)
        assert response.get("data", {}) == model.values, step
        assert owned(response) == model.owned(), step


@property_settings(40)
@given(history=st.lists(steps, min_size=1, max_size=5), step=st.builds(Apply, managers, configs, st.just(True)))
def test_apply_is_idempotent(api: Http, history: list[Apply | Update], step: Apply) -> None:
    name = create_config_map(api)
    for earlier in history:
        if isinstance(earlier, Update):
            api("PATCH", f"{MAPS}/{name}?fieldManager={earlier.manager}", {"data": earlier.changes})
        else:
            apply(api, name, earlier)
    status, once = apply(api, name, step)
    assert status == 200
    assert step.config.items() <= once["data"].items()
    assert apply(api, name, step._replace(force=False)) == (200, once)


@property_settings(40)
@given(first=configs, second=configs)
def test_compatible_applies_commute(api: Http, first: Values, second: Values) -> None:
    agreeing = {name: first.get(name, value) for name, value in second.items()}
    both = [Apply("one", first, False), Apply("two", agreeing, False)]
    results = []
    for order in (both, both[::-1]):
        name = create_config_map(api)
        responses = [apply(api, name, step) for step in order]
        assert [status for status, _ in responses] == [200, 200]
        results.append((responses[-1][1]["data"], owned(responses[-1][1])))
    assert results[0] == results[1] == (first | agreeing, {("one", "Apply"): {*first}, ("two", "Apply"): {*agreeing}})


items = st.lists(st.sampled_from(["a", "b", "c"]), unique=True, min_size=1, max_size=3)


@property_settings(40)
@given(first=items, second=items, third=items)
def test_list_items_are_owned_by_key(api: Http, first: list[str], second: list[str], third: list[str]) -> None:
    """Two managers apply containers to a Deployment, and then one changes its list."""
    name = f"managed-{next(numbers)}"
    deployments = "/apis/apps/v1/namespaces/default/deployments"

    def apply_containers(manager: str, names: list[str]) -> list[str]:
        containers = [{"name": item, "image": "i"} for item in names]
        body = with_kind("Deployment", workload(name, template=pod_template(name, containers=containers)))
        path = f"{deployments}/{name}?fieldManager={manager}&force=false"
        status, response = api.request("PATCH", path, body, APPLY)
        assert status in (200, 201), response
        return [container["name"] for container in response["spec"]["template"]["spec"]["containers"]]

    assert apply_containers("one", first) == first
    assert set(apply_containers("two", second)) == {*first, *second}
    results = apply_containers("one", third)
    assert set(results) == {*second, *third}
    assert [item for item in results if item in third] == third
