"""Play a scenario template against both servers.

A template has `kinds` (a regular expression for the keys of `SAMPLES`), `setup` steps, `count` random `steps` and a
`watch` of the resulting history. For a custom resource, it has the CRD's `versions` and `conversion`, a `sample` and
the path of the `collection`. A step has:

- `do`: the method and path; `query`, `headers` and `accept`; `type`: the body's media type after `application/`.
- `body`, or `raw` text. With `base`, the body is merged into the `sample` or into the `current` object.
- `required`: end the scenario if the request fails.
- `until`: instead of comparing, repeat the request until the response contains this text. kube-apiserver reads CRDs
  and admission settings from caches that lag behind.

Strings can refer to `$id` (unique to the run), `$name`, `$namespace`, `$collection`, `$object` (a path), `$kind`,
`$apiVersion`, `$uid`, `$version` (the object's resourceVersion), `$stale` (its first one) and `$continue`. Each server
gets its own values.
"""

import re
from collections.abc import Mapping
from contextlib import closing
from dataclasses import replace
from itertools import pairwise
from random import Random
from string import Template
from urllib.parse import urlencode

import orjson
import yaml

from kube32_sim.apimachinery.patch import apply_merge_patch
from kube32_sim.apimachinery.types import JsonObject
from tests.conformance.apiserver.comparison import Exchange, Request, Response, normalize
from tests.conformance.apiserver.known_differences import DifferenceList, assert_agreement
from tests.conformance.apiserver.pair import Connection, ServerPair
from tests.conformance.apiserver.protocol.templates import TEMPLATES, expand
from tests.conformance.apiserver.samples import SAMPLES
from tests.support.crds import definition
from tests.support.waiting import until

_GENERATED_TEXT = re.compile(
    r"(?<=generated-)\w{5}|eyJhbGci[\w.-]+|(?<=precondition \()\d+(?=\))|(?<=record \()\d+(?=\))"
    r"|(?<=precondition: )\d+(?=,)|(?<=object meta: )\d+(?=\")|(?<=resourceVersion\\\":\\\")\d+"
    r"|(?<=resourceVersion\\\\\\\":\\\\\\\")\d+|(?<=resourceVersion:)\d+"
)
_REMOVE_OBJECT = [
    {"do": "DELETE $object?gracePeriodSeconds=0"},
    {"do": "PATCH $object", "body": {"metadata": {"finalizers": None}}},
]


def kinds_for(template: str) -> list[str]:
    return [kind for kind in SAMPLES if re.search(TEMPLATES[template].get("kinds", "/ConfigMap"), kind)]


def _build_crd_steps(template: JsonObject) -> list[JsonObject]:
    """Return the steps that create a template's CRD and wait until it is served."""
    crd = definition("widgets", "Widget", *template["versions"], group="$id.example.com")
    crd["spec"]["conversion"] = template.get("conversion")
    crds = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions"
    # kube-apiserver delays creates by two seconds if the CRD was established recently.
    backdate = [{"op": "add", "path": "/status/conditions/1/lastTransitionTime", "value": "2001-01-01T00:00:00Z"}]
    return [
        {"do": f"POST {crds}", "body": crd, "required": True},
        {"do": "GET $collection", "until": "WidgetList"},
        {
            "do": f"PATCH {crds}/widgets.$id.example.com/status",
            "type": "json-patch+json",
            "body": backdate,
            "until": "",
        },
        {"do": "GET $collection", "until": "WidgetList"},
    ]


def _only_reorders_managers(old: JsonObject, new: JsonObject) -> bool:
    """Return whether an event only reorders managedFields, which depends on the second in which a write arrives."""
    before, after = (normalize(Response(200, "", [], obj)) for obj in (old, new))
    managers = [re.findall(r"'(?:manager|subresource)': '[^']*'", str(obj)) for obj in (old, new)]
    return before == after and managers[0] != managers[1]


class _ServerState:
    """One server's copy of a scenario's object and variables."""

    def __init__(self, connection: Connection, variables: Mapping[str, str], sample: JsonObject) -> None:
        self._connection = connection
        self._variables = {"uid": "none", "version": "1", "continue": "", **variables}
        self._bases = {"sample": sample, "current": sample}

    def build(self, step: JsonObject) -> Request:
        if "base" in step:
            step = step | {"body": apply_merge_patch(self._bases[step["base"]], step.get("body", {}))}
        step = orjson.loads(Template(orjson.dumps(step).decode()).safe_substitute({"stale": "1"} | self._variables))
        method, path = step["do"].split()
        if step.get("query"):
            path += f"?{urlencode(step['query'], doseq=True)}"
        headers = step.get("headers", {})
        if "type" in step:
            headers["Content-Type"] = f"application/{step['type']}"
        if "accept" in step:
            headers["Accept"] = step["accept"]
        return Request(method, path, step["raw"].encode() if "raw" in step else step.get("body"), headers)

    def send(self, step: JsonObject) -> Response:
        """Send a step's request, and update the variables from the response."""
        response = self._connection.send(request := self.build(step))
        if response.content_type == "application/yaml":
            response = replace(response, body=yaml.load(response.body, yaml.CSafeLoader))
        metadata = (response.body.get("metadata") or {}) if isinstance(response.body, dict) else {}
        if "continue" in metadata:
            self._variables["continue"] = metadata["continue"]
        if request == Request("GET", self._variables["object"]) and response.code == 200:
            self._bases["current"] = response.body
            self._variables.update(uid=metadata["uid"], version=metadata["resourceVersion"])
            self._variables.setdefault("stale", metadata["resourceVersion"])
        return replace(response, body=orjson.loads(_GENERATED_TEXT.sub("0", orjson.dumps(response.body).decode())))

    def wait(self, step: JsonObject) -> None:
        until(lambda: step["until"] in str(self.send(step).body), f"{step['do']} returns {step['until']}")

    def watch(self, step: JsonObject) -> Response:
        """Read a watch to its end on a new connection, and return the events as the items of a list."""
        with closing(Connection(self._connection.url, self._connection.token, self._connection.tls)) as connection:
            response = connection.send(self.build(step))
        if response.code != 200:
            return response
        events = map(orjson.loads, response.body.splitlines()) if isinstance(response.body, str) else [response.body]
        items = [event["object"] | {"event": event["type"]} for event in events]
        items[1:] = [new for old, new in pairwise(items) if not _only_reorders_managers(old, new)]
        return replace(response, body={"items": items})


class Scenario:
    """One seeded run of a template, in a namespace of its own."""

    def __init__(self, pair: ServerPair, template: JsonObject, kind: str, seed: str, **variables: str) -> None:
        self._pair = pair
        self._template = template
        self._random = Random(seed)
        name = f"n{self._random.getrandbits(32):x}"
        namespace = f"{name}-ns"
        sample = self._template.get("sample") or SAMPLES[kind].build(name, namespace)
        sample = apply_merge_patch(sample, {"metadata": {"labels": {"scenario": name}}})
        collection = self._template.get("collection") or SAMPLES[kind].collection(namespace)
        variables |= {"kind": sample["kind"], "apiVersion": sample["apiVersion"], "name": sample["metadata"]["name"]}
        variables |= {"collection": collection, "object": f"{collection}/{variables['name']}"}
        names = {"id": name, "namespace": namespace}
        variables = {key: Template(value).substitute(names) for key, value in variables.items()} | names
        self._servers = [_ServerState(connection, variables, sample) for connection in (pair.real, pair.simulated)]

    def play(self) -> bool:
        """Record the scenario's exchanges. Stop early and return False if the servers' states may have diverged."""
        template, random = self._template, self._random
        steps = [{"do": "POST /api/v1/namespaces", "body": {"metadata": {"name": "$namespace"}}}]
        if "versions" in template:
            steps += expand(_build_crd_steps(template), random)
        steps += expand(template.get("setup", [{"do": "POST $collection", "base": "sample"}]), random)
        steps += expand(random.choices(template["steps"], k=template["count"]), random)
        if all(map(self._play_step, steps + _REMOVE_OBJECT)):
            return True
        for step in _REMOVE_OBJECT:
            for server in self._servers:
                server.send(step)
        return False

    def _play_step(self, step: JsonObject) -> bool:
        if "until" in step:
            for server in self._servers:
                server.wait(step)
            return True
        exchange = self._exchange(step)
        if exchange.request.method == "GET" or min(exchange.real.code, exchange.simulated.code) >= 300:
            return not step.get("required")
        if exchange.succeeded and re.search(r"\$object|\$collection|/widgets/a", step["do"]):
            return not self._exchange({"do": "GET $object"}).differences()
        return exchange.succeeded

    def _exchange(self, step: JsonObject) -> Exchange:
        exchange = Exchange(self._servers[0].build(step), *(server.send(step) for server in self._servers))
        self._pair.exchanges.append(exchange)
        return exchange

    def watch(self) -> None:
        """Record the template's watch, if it has one. Several scenarios can do this concurrently."""
        if step := expand(self._template.get("watch"), self._random):
            for seconds in (1, 10):  # On a busy machine, a short watch can end before it has sent all events.
                step["query"]["timeoutSeconds"] = seconds
                exchange = Exchange(self._servers[0].build(step), *(server.watch(step) for server in self._servers))
                if not exchange.differences():
                    break
            self._pair.exchanges.append(exchange)


def check_exchanges(pair: ServerPair, accepted: DifferenceList, *, complete: bool) -> None:
    """Play a list's examples, then fail on an unknown difference in the pair's exchanges, or on a stale entry.

    Args:
        complete: The exchanges include those of the default seed, which show the entries that have no example.
    """
    for reason, example in accepted.examples.items():
        template = {"steps": [], "count": 0, **example}
        Scenario(pair, template, example.get("kind", ""), reason).play()
    exchanges = pair.exchanges
    pair.exchanges = []
    assert_agreement(exchanges)
    stale = accepted.find_stale_entries(exchanges) if complete else []
    assert not stale, (
        f"no response needs these entries of {accepted.name}; remove each or add an example:\n" + "\n".join(stale)
    )
