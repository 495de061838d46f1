"""What scripts know about stock images, and the Events for what they assume about other images."""

import pytest

from kube32_sim.apimachinery.types import JsonObject
from tests.support.pod_cluster import PodCluster, container
from tests.support.scripts import Execution, execute, list_notices, script

pytestmark = pytest.mark.pod_cluster(on_unsimulated="fail")

PYTHON = "python:3.12"
USER = {"runAsUser": 1000}


@pytest.mark.parametrize(
    ("text", "assumption"),
    [
        ("mkdir /data", 'the directory "/data" can be created'),
        ("echo A=1 >/tmp/f; source /tmp/f", "the image's sh has `source`"),
        ('if [ -n "$PYTHON_VERSION" ]; then exit 3; fi', "the variable PYTHON_VERSION is empty"),
    ],
)
async def test_script_continues_on_an_assumption_that_an_event_names(
    pods: PodCluster, text: str, assumption: str
) -> None:
    assert await pods.run_once(script(text, image=PYTHON, securityContext=USER)) == "Completed:0"
    (notice,) = await list_notices(pods)
    assert notice.startswith(f"Container main: its command assumes that {assumption}; ")


async def test_script_that_assumes_nothing_gets_no_event(pods: PodCluster) -> None:
    text = "mkdir -p /tmp/a/b; echo A=1 >/tmp/f; . /tmp/f; echo $A $HOSTNAME $MODE"
    main = script(text, image=PYTHON, securityContext=USER, env=[{"name": "MODE", "value": "x"}])
    await pods.create(main, restartPolicy="Never")
    assert (await pods.get_state(), await pods.read_log(), await list_notices(pods)) == ("Completed:0", "1 p x\n", [])


async def test_script_that_is_given_up_gets_only_the_event_that_says_so(pods: PodCluster) -> None:
    await pods.create(script("mkdir /data; echo $MODE; python app.py", image=PYTHON))
    (notice,) = await list_notices(pods)
    assert "is not run" in notice


async def test_running_script_and_its_probe_report_each_assumption_once(pods: PodCluster) -> None:
    probe = {"exec": {"command": ["sh", "-c", "date; echo $B"]}, "periodSeconds": 1}
    await pods.create(script("for i in 1 2; do echo $A; sleep 2; done", image=PYTHON, readinessProbe=probe))
    assert any("its command assumes that the variable A is empty" in notice for notice in await list_notices(pods))
    await pods.advance(30)
    assert (await pods.get_container())["restartCount"] > 0
    assert sorted(notice.partition(";")[0] for notice in await list_notices(pods)) == [
        "Container main: its command assumes that the variable A is empty",
        "Container main: its exec probe assumes that the variable B is empty",
    ]


async def test_exec_and_hooks_report_their_assumptions(pods: PodCluster) -> None:
    lifecycle = {
        "postStart": {"exec": {"command": ["touch", "/app/started"]}},
        "preStop": {"exec": {"command": ["sh", "-c", "echo $A; sleep 600"]}},
    }
    await pods.create(container(lifecycle=lifecycle))
    assert await execute(pods, "echo $B") == Execution("\n", 0)
    notices = await list_notices(pods)
    assert [notice.split(" assumes ")[0] for notice in notices] == [
        "Container main: its postStart hook",
        "Container main: its exec command",
    ]
    await pods.delete()
    await pods.advance(60)
    assert any("its preStop hook assumes that the variable A" in notice for notice in await list_notices(pods))


async def test_background_process_that_outlives_its_hook_and_is_not_simulated_gets_an_event(pods: PodCluster) -> None:
    lifecycle = {"postStart": {"exec": {"command": ["sh", "-c", "(sleep 5; agent) &"]}}}
    await pods.create(script("sleep infinity", lifecycle=lifecycle), wait=5)
    assert await list_notices(pods) == [
        'Container main: a background process of its postStart hook is not run: the program "agent" is not simulated'
    ]
    assert (await execute(pods, "test -e /tmp/agent.pid")).code == 127


@pytest.mark.parametrize("image", ["busybox", "alpine", "bash", "debian", "ubuntu"])
async def test_forgotten_mount_fails_in_a_stock_image(pods: PodCluster, image: str) -> None:
    parents = "/ /mnt /opt /srv /media /home /usr /var /var/cache /var/lib /var/log /var/run"
    text = f"for d in {parents}; do (echo ok >$d/app/out) && echo $d; done 2>/dev/null; echo ok >/var/log/app/out"
    await pods.create(script(text, image=image), restartPolicy="Never")
    assert (await pods.get_state())[:6] == "Error:"
    assert (await pods.read_log(), await list_notices(pods)) == (
        "sh: can't create /var/log/app/out: No such file or directory\n",
        [],
    )


@pytest.mark.parametrize(
    ("image", "text", "state"),
    [
        ("busybox", "echo ok >/var/log/mounted/out", "Completed:0"),
        ("busybox", "mkdir -p /var/log/app; echo ok >/var/log/app/out", "Completed:0"),
        ("busybox", "cat /etc/config/key", "Error:1"),
        ("alpine", "echo ok >/var/log/out; echo ok >/run/app.pid; echo ok >/etc/app.conf", "Completed:0"),
        ("alpine", "echo ok >/etc/ssl/app.conf", "NotSimulated:127"),
        ("debian", "test -e /var/log/dpkg.log", "NotSimulated:127"),
    ],
)
async def test_path_in_a_stock_image_is_absent_only_if_its_parent_is_listed(
    pods: PodCluster, image: str, text: str, state: str
) -> None:
    main = script(text, image=image, volumeMounts=[{"name": "logs", "mountPath": "/var/log/mounted"}])
    assert await pods.run_once(main, volumes=[{"name": "logs", "emptyDir": {}}]) == state
    assert bool(await list_notices(pods)) == state.startswith("NotSimulated")


@pytest.mark.parametrize(
    ("image", "context", "log", "is_assumed"),
    [
        ("busybox", {}, "uid=0(root) gid=0(root) groups=0(root),10(wheel)", False),
        ("busybox", {"supplementalGroupsPolicy": "Strict"}, "uid=0(root) gid=0(root) groups=0(root)", False),
        ("busybox", {**USER, "runAsGroup": 3000, "fsGroup": 2000}, "uid=1000 gid=3000 groups=2000,3000", False),
        ("debian", {**USER, "runAsGroup": 3000, "fsGroup": 2000}, "uid=1000 gid=3000 groups=3000,2000", False),
        ("alpine", {"runAsUser": 65532}, "uid=65532 gid=0(root) groups=0(root)", False),
        ("debian", {"runAsUser": 65534}, "uid=65534(nobody) gid=65534(nogroup) groups=65534(nogroup)", False),
        ("busybox", {"runAsUser": 999}, "uid=999 gid=0(root) groups=0(root)", True),
        ("ubuntu", {**USER, "runAsGroup": 1000}, "uid=1000 gid=1000 groups=1000", True),
        (PYTHON, USER, "uid=1000 gid=0(root) groups=0(root)", True),
    ],
)
async def test_id_works_with_run_as_user_in_any_image(
    pods: PodCluster, image: str, context: JsonObject, log: str, is_assumed: bool
) -> None:
    await pods.create(script("id", image=image), securityContext=context, restartPolicy="Never")
    assert (await pods.get_state(), await pods.read_log()) == ("Completed:0", log + "\n")
    assert len(await list_notices(pods)) == is_assumed


async def test_unknown_user_is_reported_with_the_fields_that_would_set_it(pods: PodCluster) -> None:
    assert await pods.run_once(script("id", image=PYTHON)) == "NotSimulated:127"
    assert "set runAsUser and runAsGroup, or `user` in a ContainerBehavior" in await pods.read_log()


@pytest.mark.parametrize(
    ("image", "log"), [("ubuntu:22.04", ". .. .a"), ("ubuntu", ".a"), ("bash:5.1", ". .. .a"), ("debian:12", ".a")]
)
async def test_pattern_for_hidden_files_follows_the_version_of_bash(pods: PodCluster, image: str, log: str) -> None:
    command = ["bash", "-c", "cd /tmp; touch .a; echo .*"]
    await pods.create(container(image=image, command=command), restartPolicy="Never")
    assert (await pods.read_log(), await list_notices(pods)) == (log + "\n", [])
