"""Test that a snapshot leads neither to the original cluster's webhooks nor to the host's files."""

import json

import pytest

from kube32_sim.apis.sim import API_VERSION, PREVIEW_OPTIONS_ANNOTATION
from kube32_sim.client import CONFIG_MAPS, EVENTS, JOBS
from kube32_sim.cluster.engine import Engine
from kube32_sim.options import CommandError
from tests.integration.features.preview.exports import job, webhook, write_export
from tests.integration.features.preview.helpers import machine, named
from tests.support import objects
from tests.support.snapshots import load_objects
from tests.support.webhook import MUTATING, VALIDATING

URL = {"url": "https://127.0.0.1:1/token"}


def converted_crd(client_config):
    version = {"name": "v1", "served": True, "storage": True, "schema": {"openAPIV3Schema": {"type": "object"}}}
    conversion = {"strategy": "Webhook", "webhook": {"conversionReviewVersions": ["v1"], "clientConfig": client_config}}
    names = {"plural": "gadgets", "kind": "Gadget"}
    spec = {"group": "example.com", "scope": "Cluster", "names": names, "versions": [version], "conversion": conversion}
    metadata = {"name": "gadgets.example.com"}
    return {
        "apiVersion": "apiextensions.k8s.io/v1",
        "kind": "CustomResourceDefinition",
        "metadata": metadata,
        "spec": spec,
    }


@pytest.mark.parametrize(("kind", "resource"), [("Mutating", MUTATING), ("Validating", VALIDATING)])
async def test_only_webhook_configurations_with_a_url_are_left_out(cluster, kind, resource):
    internal = webhook("internal", kind=kind)
    external = webhook("external", kind=kind, clientConfig=URL)
    external["webhooks"].insert(0, internal["webhooks"][0])
    result = await load_objects(cluster, [internal, external])
    assert [obj["metadata"]["name"] for obj in (await cluster.client.list(resource)).items] == ["internal"]
    assert result.notes == [
        f"{kind}WebhookConfiguration external: skipped 1 object because it has a webhook with a url, which would "
        "receive this cluster's requests; if you want that, apply the configuration yourself"
    ]


@pytest.mark.parametrize(
    ("spec", "is_loaded"),
    [
        ({"type": "ExternalName", "externalName": "localhost"}, False),
        ({"ports": [{"port": 443}]}, False),
        ({"ports": [{"port": 443}], "selector": {"app": "guard"}}, True),
    ],
)
async def test_webhook_is_left_out_if_its_service_leads_out_of_the_cluster(spec, is_loaded):
    service = objects.manifest("Service", "guard", spec=spec)
    subset = {"addresses": [{"ip": "127.0.0.1"}], "ports": [{"port": 1}]}
    endpoints = objects.manifest("Endpoints", "guard", subsets=[subset])
    async with Engine(profile="kubernetes", nodes=0, clock="virtual") as cluster:
        result = await load_objects(cluster, [webhook("guard"), service, endpoints])
        assert bool((await cluster.client.list(VALIDATING)).items) == is_loaded
    assert any("would receive this cluster's requests" in note for note in result.notes) != is_loaded


@pytest.mark.parametrize(
    ("spec", "is_blocked"),
    [
        ({"type": "ExternalName", "externalName": "localhost"}, True),
        ({"ports": [{"port": 443}]}, True),
        ({"ports": [{"port": 443}], "selector": {"app": "guard"}}, False),
    ],
)
async def test_conversion_webhook_is_blocked_if_its_service_leads_out_of_the_cluster(spec, is_blocked):
    service = objects.manifest("Service", "guard", spec=spec)
    subset = {"addresses": [{"ip": "127.0.0.1"}], "ports": [{"port": 1}]}
    endpoints = objects.manifest("Endpoints", "guard", subsets=[subset])
    definition = converted_crd({"service": {"namespace": "default", "name": "guard"}})
    async with Engine(profile="kubernetes", nodes=0, clock="virtual") as cluster:
        result = await load_objects(cluster, [definition, service, endpoints])
    assert any("will not be called" in note for note in result.notes) == is_blocked


async def test_strict_load_refuses_to_block_a_conversion_webhook(cluster):
    with pytest.raises(CommandError, match="its conversion webhook has a url"):
        await load_objects(cluster, [converted_crd(URL)], strict=True)


async def test_strict_load_refuses_to_leave_out_a_webhook(cluster):
    with pytest.raises(CommandError, match="it has a webhook with a url"):
        await load_objects(cluster, [webhook("external", clientConfig=URL)], strict=True)


async def test_dependent_of_a_configuration_that_is_left_out_is_kept(cluster):
    owner = webhook("external", clientConfig=URL)
    owner["metadata"]["uid"] = "1"
    dependent = objects.manifest("ConfigMap", "settings")
    reference = {"apiVersion": owner["apiVersion"], "kind": owner["kind"], "name": "external", "uid": "1"}
    dependent["metadata"]["ownerReferences"] = [reference]
    await load_objects(cluster, [owner, dependent], {"complete": True})
    await cluster.advance(60)
    assert "ownerReferences" not in (await cluster.client.get(CONFIG_MAPS, "default", "settings"))["metadata"]


async def test_time_zone_of_a_cron_job_is_not_a_path():
    spec = {"schedule": "* * * * *", "timeZone": "../zoneinfo/UTC", "jobTemplate": {"spec": job("j")["spec"]}}
    async with Engine(profile="kubernetes", nodes=0, clock="virtual") as cluster:
        await load_objects(cluster, [named("batch/v1", "CronJob", "c", spec=spec)])
        await cluster.advance(90)
        assert not (await cluster.client.list(JOBS)).items
        assert [event["reason"] for event in (await cluster.client.list(EVENTS)).items] == ["UnknownTimeZone"]


def test_scheduler_config_in_the_header_is_not_a_path(run_cli, tmp_path):
    (tmp_path / "private").write_text("kind: private")
    annotations = {PREVIEW_OPTIONS_ANNOTATION: json.dumps({"scheduler_config": str(tmp_path / "private")})}
    header = {"apiVersion": API_VERSION, "kind": "Snapshot", "metadata": {"annotations": annotations}, "spec": {}}
    (tmp_path / "s.jsonl").write_text(f"{json.dumps(header)}\n{json.dumps(machine('a'))}\n")
    app = write_export(tmp_path / "app.json", [objects.named_pod("p")])
    result = run_cli("preview", "--nodes", tmp_path / "s.jsonl", "-f", app)
    assert "scheduler_config in the annotation sim.kube32.io/preview-options is not a JSON object" in result.stderr
