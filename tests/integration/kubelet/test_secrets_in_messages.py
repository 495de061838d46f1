"""Test that the messages about scripts and start failures contain no part of a Secret's value, and stay useful."""

from base64 import b64encode
from typing import Any

import orjson
import pytest

from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.client import CONFIG_MAPS, EVENTS, SECRETS
from kube32_sim.kubelet.runtime.explain import explain_containers
from tests.support.pod_cluster import PodCluster
from tests.support.scripts import EMPTY_DIR, SHARED, execute, list_notices, script

SECRET = {"PW": "xyzzyplugh", "PIN": "8675309", "SCRIPT": "#!/bin/sh\nxyzzyplugh\n", "UP": "../xyzzyplugh"}
# These are parts of the values: as they are, in capitals, and in base64.
FRAGMENTS = ("xyzz", "plugh", "XYZZ", "eHl6en", "86753")
FROM_VARIABLES: JsonObject = {"envFrom": [{"secretRef": {"name": "s"}}]}
FROM_FILES: JsonObject = {"volumeMounts": [{"name": "secret", "mountPath": "/secret"}]}
VOLUMES = [{"name": "secret", "secret": {"secretName": "s", "defaultMode": 0o755}}, *EMPTY_DIR]
SCRIPTS = (
    'echo a | sed "/user/a password=$PW"',
    'echo a | sed "y/a/$(echo $PW | base64)/"',
    'echo a | sed "y/a/$(echo $PW | tr a-z A-Z)/"',
    'echo a | sed "y/a/${PW%h}/"',
    'echo a | awk "/$PW/"',
    r'echo a | grep "\($PW\)\1"',
    'echo a | cut -f "$PW"',
    'echo a | head -c "${PW}M"',
    'echo a | tr "[=$PW=]" b',
    "$PW",
    "/opt/$PW",
    "cat /app/$PW",
    "cat /app/$PIN",
    "mkdir -p /app/$PW",
    "echo a > /app/$PW",
    "rm -f /app/$PW; exit 1",
    "ls --$PW",
    "date -d $PW",
    "sleep $PW",
    "chmod $PW /tmp",
    "chown $PW /tmp",
    "kill $PIN",
    "kill -$PW 1",
    "wait $PIN",
    "echo a >&$PIN",
    "echo $((1 << PIN))",
    "echo $((PW))",
    "test $PW -ef a b c",
    "printf %d $PW",
    "printenv $PW",
    "export -$PW",
    "umask $PW",
    "trap : $PW",
    "set -o $PW",
    'eval "echo \\${$PW}"',
    'eval "echo \\${$PW?}"',
    'eval "echo ~$PW"',
    'eval "echo \\${$PW@Q}"',
    'sh -c "$SCRIPT"',
    "sh $PW",
)


async def create_secret(pods: PodCluster) -> None:
    data = {key: b64encode(value.encode()).decode() for key, value in SECRET.items()}
    await pods.client.create(SECRETS, "default", {"metadata": {"name": "s"}, "data": data})


async def describe_pod(pods: PodCluster, name: str = "p") -> str:
    """Return a pod's status, the explanations of its containers, and its Events."""
    pod = await pods.get_pod(name)
    events = await pods.client.list(EVENTS, "default", field_selector=f"involvedObject.name={name}")
    explanations = [explanation.message for explanation in explain_containers(pod, pods.cluster.runtime)]
    return orjson.dumps([pod["status"], explanations, [event["message"] for event in events.items]]).decode()


def list_leaks(text: str) -> list[str]:
    return [fragment for fragment in FRAGMENTS if fragment in text]


@pytest.mark.parametrize("source", ["variables", pytest.param("files", marks=pytest.mark.slow)])
async def test_messages_about_scripts_hide_secrets(pods: PodCluster, source: str) -> None:
    await create_secret(pods)
    preamble = "" if source == "variables" else "".join(f"{key}=$(cat /secret/{key}); " for key in SECRET)
    fields = FROM_VARIABLES if source == "variables" else FROM_FILES
    leaking = []
    for number, text in enumerate(SCRIPTS):
        await pods.create(script(preamble + text, image="app", **fields), name=f"p{number}", volumes=VOLUMES)
        description = await describe_pod(pods, f"p{number}")
        assert "is not run" in description or "assumes that" in description, text
        if list_leaks(description):
            leaking.append(text)
    assert leaking == []


@pytest.mark.parametrize(
    ("fields", "expected"),
    [
        ({"command": ["$(PW)"]}, "is not run"),
        ({"command": ["/mnt/$(PW)"]}, "stat /mnt/$(PW): no such file"),
        ({"command": ["/mnt/$(COPY)"], "env": [{"name": "COPY", "value": "a$(PW)"}]}, "stat /mnt/$(COPY): no such"),
        ({"command": ["tool"], "env": [{"name": "PATH", "value": "/app/$(PW)"}], "image": "app"}, "$(PATH)"),
        ({"command": ["/secret/SCRIPT"], **FROM_FILES}, "is not run"),
        ({"readinessProbe": {"exec": {"command": ["/mnt/$(PW)"]}}}, "no such file"),
        ({"readinessProbe": {"exec": {"command": ["sleep", "$(PW)"]}}}, "is not run"),
        ({"lifecycle": {"postStart": {"exec": {"command": ["sh", "-c", "sleep $PW"]}}}}, "is not run"),
        ({"volumeMounts": [{"name": "shared", "mountPath": "/a", "subPathExpr": "$(UP)"}]}, "SubPath `$(UP)`"),
        (
            {"volumeMounts": [{"name": "secret", "mountPath": "/etc/a", "subPathExpr": "$(PW)"}], "image": "app"},
            "subPath $(PW)",
        ),
    ],
)
async def test_start_failures_probes_and_hooks_hide_secrets(pods: PodCluster, fields: Any, expected: str) -> None:
    await create_secret(pods)
    await pods.create(script("sleep 60", **FROM_VARIABLES, **fields), volumes=VOLUMES, wait=11)
    description = await describe_pod(pods)
    assert expected in description
    assert list_leaks(description) == []


async def test_secret_that_another_container_has_copied_stays_hidden(pods: PodCluster) -> None:
    await create_secret(pods)
    writer = script("echo $PW > /shared/copy", "init", **FROM_VARIABLES, **SHARED)
    await pods.create(script("sleep $(cat /shared/copy)", **SHARED), initContainers=[writer], volumes=VOLUMES)
    [notice] = await list_notices(pods)
    assert 'the duration "***" is not simulated' in notice


async def test_error_of_an_exec_command_hides_secrets(pods: PodCluster) -> None:
    await create_secret(pods)
    await pods.create(script("sleep 60", **FROM_VARIABLES))
    assert '"date -d ***" is not simulated' in (await execute(pods, "date -d $PW")).output


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ('sed "/user/a password=$PW"', 'the sed script "/user/a password=***"'),
        ('curl -u "$PW" db', 'the program "curl"'),
        ("cat /etc/passwd", 'the text of "/etc/passwd"'),
        ("echo 0123456789 ${PW@Q}", "${PW@Q}"),
    ],
)
async def test_message_still_quotes_a_script_from_a_config_map(pods: PodCluster, text: str, expected: str) -> None:
    await create_secret(pods)
    await pods.client.create(CONFIG_MAPS, "default", {"metadata": {"name": "c"}, "data": {"run": text}})
    main = script("sh /scripts/run", volumeMounts=[{"name": "c", "mountPath": "/scripts"}], **FROM_VARIABLES)
    await pods.create(main, volumes=[{"name": "c", "configMap": {"name": "c"}}])
    [notice] = await list_notices(pods)
    assert expected in notice


async def test_message_quotes_computed_text_if_the_container_has_no_secret(pods: PodCluster) -> None:
    await pods.create(script("sleep $(echo soon | tr a-z A-Z)"))
    [notice] = await list_notices(pods)
    assert 'the duration "SOON"' in notice
