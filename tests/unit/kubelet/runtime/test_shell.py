"""Tests of the sandboxed shell, without a kubelet."""

from __future__ import annotations

import asyncio
import base64
import os
import sys
import threading
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any

import pytest

from kube32_sim.apimachinery.util.clock import EPOCH, RealClock, yield_to_loop
from kube32_sim.kubelet.runtime.container import ProbeResult, ScriptExit
from kube32_sim.kubelet.runtime.shell import files, process
from kube32_sim.kubelet.runtime.shell.environment import format_resolver_file
from kube32_sim.kubelet.runtime.shell.sandbox import UnknownProgramError
from tests.support.sandbox import FakePod

SHARED = [{"name": "shared", "mountPath": "/shared"}]
CONFIG = [{"name": "config", "mountPath": "/etc/app"}]


@pytest.fixture
async def pod() -> AsyncIterator[FakePod]:
    pod = FakePod()
    pod.pod["spec"]["volumes"] = [
        {"name": "shared", "emptyDir": {}},
        {"name": "claim", "persistentVolumeClaim": {"claimName": "data"}},
        {"name": "config", "configMap": {"name": "app", "defaultMode": 0o755}},
    ]
    scripts = {
        "run.sh": '#!/bin/bash\nset -e\necho "$0 $1"\nsleep 2\nexit 4\n',
        "wait.sh": "#!/bin/sh\nsleep 60\nuntil pg_isready; do sleep 1; done\n",
        "strict.sh": "#!/bin/sh -eu\nfalse\necho continued\n",
        "broken.sh": "echo a\nif true; then\n",
        "tool.py": "#!/usr/bin/env python\nexit(1)\n",
    }
    pod.objects["configmaps", "app"] = {"data": {"mode": "fast\n", **scripts}}
    yield pod
    await pod.close()


def count_shells() -> int:
    return sum(thread.name == "container-shell" for thread in threading.enumerate())


@pytest.mark.parametrize(
    ("script", "code", "seconds", "log"),
    [
        ("false", 1, 0, ""),
        ("set -e; false; echo no", 1, 0, ""),
        ("sh -c 'echo a; sleep 1m; exit 2'", 2, 60, "a\n"),
        ("/bin/sleep 1; env sleep 1; (sleep 1) && x=$(sleep 1); exec sleep 1; echo no", 0, 5, ""),
        ("echo a; sleep 5", 0, 5, "a\n"),
        ("sleep 2 & wait $!; echo a", 0, 2, "a\n"),
        ("timeout 3 sh -c 'echo a; sleep 10; echo no'", 124, 3, "a\n"),
        ("timeout 3 sh -c 'sleep 1; exit 2'", 2, 1, ""),
        ("x=1; name=x; eval echo \\$$$name", 0, 0, "1\n"),
        ("echo 'ERROR: rate limit exceeded' >&2; exit 1", 1, 0, "ERROR: rate limit exceeded\n"),
        ("sleep 1; echo done > /tmp/state; echo 'a & b'", 0, 1, "a & b\n"),
        ("for i in 1 2; do echo $i; done > /tmp/f; sleep 1; cat /tmp/f", 0, 1, "1\n2\n"),
        ("/etc/app/run.sh x; sleep 5", 0, 7, "/etc/app/run.sh x\n"),
        ("sleep 1; exit 1 # wait & fail", 1, 1, ""),
        ("echo 'late; time is up'; exit 1", 1, 0, "late; time is up\n"),
        ('echo "a\\"b & c"; sleep 1; exit 1', 1, 1, 'a"b & c\n'),
        ("(sleep 2; exit 3) & wait $!", 3, 2, ""),
        ("for i in 1 2; do echo $i; sleep 1; done 2>&1; exit 1", 1, 2, "1\n2\n"),
        ("{ echo a; sleep 1; } | tee /tmp/log; exit 1", 1, 1, "a\n"),
        ("/etc/app/strict.sh", 1, 0, ""),
        ("sh /etc/app/strict.sh", 0, 0, "continued\n"),
        ("trap 'echo bye' EXIT; exit 5", 5, 0, "bye\n"),
        ("trap 'echo stop; exit 7' TERM; kill 1; echo no", 7, 0, "stop\n"),
        ("/etc/app/run.sh x", 4, 2, "/etc/app/run.sh x\n"),
        ("sleep 5; date +%s; date -Iseconds", 0, 5, "1767225605\n2026-01-01T00:00:05+00:00\n"),
        ("sleep 60; touch /tmp/f; stat -c %Y /tmp/f", 0, 60, "1767225660\n"),
        ("hostname; echo $HOSTNAME; id -u", 0, 0, "web\nweb\n0\n"),
        ("tail -n 2 /etc/resolv.conf", 0, 0, "nameserver 10.96.0.10\noptions ndots:5\n"),
        ("tail -n 1 /etc/hosts", 0, 0, "10.244.0.5\tweb\n"),
        ("echo a b | awk '{print $2}'; seq 5 | tail -n 1", 0, 0, "b\n5\n"),
        ("mkdir -p /shared/a/b; chmod -R 700 /shared/a; stat -c %a /shared/a/b", 0, 0, "700\n"),
        ("echo a > /data/new; ln -s /data/new /tmp/link; cat /tmp/link", 0, 0, "a\n"),
        ("test -f /shared/missing || test -f /tmp/missing || test -f /etc/app/missing", 1, 0, ""),
        ("touch /etc/ready; rm /etc/ready; test -f /etc/ready", 1, 0, ""),
        ("sleep 5min", 1, 0, "sleep: invalid number '5min'\n"),
        ("echo a | awk '{print}'", 0, 0, "a\n"),
        ('echo "$UID $EUID <$USER>"', 0, 0, "0 0 <>\n"),
        ("cp `mktemp` /tmp/copy; stat -c %a /tmp/copy", 0, 0, "600\n"),
        ("cat <<'END'\na=\"`b`\"\nEND\necho 'a=\"`b`\" 3>&1'", 0, 0, 'a="`b`"\na="`b`" 3>&1\n'),
        ("echo x > /etc/app/mode", 1, 0, "bash: line 1: /etc/app/mode: Read-only file system\n"),
    ],
)
async def test_script_exits_as_in_a_real_container(
    pod: FakePod, script: str, code: int, seconds: int, log: str
) -> None:
    container = await pod.start(script, volumeMounts=SHARED + CONFIG)
    await pod.clock.advance(100)
    assert (container.fallback_reason, pod.logs["main"]) == ("", log)
    assert container.script_exit == ScriptExit(code, EPOCH + seconds)


@pytest.mark.parametrize(
    ("script", "reason"),
    [
        ("echo start; sleep 600; curl http://db || exit 1", "no program named curl"),
        ("sleep 600; sh -c 'exec /app/server'", "no program named /app/server"),
        ("/etc/app/wait.sh", "no program named pg_isready"),
        ("tool=psql; $tool 2>/dev/null || exit 1", "no program named psql"),
        ("tool=wget; $tool 2>/dev/null || exit 1", "no program named wget"),
        ("command -v python >/dev/null || exit 1", "no program named python"),
        ("/etc/app/tool.py", "/etc/app/tool.py is not a shell script"),
        ("echo copying; cp /app/plugins/* /shared", "contents of /app/plugins"),
        ("mkdir -p /app; cp /app/* /shared", "contents of /app"),
        ("[ -f /etc/passwd ] || exit 1", "contents of /etc/passwd"),
        ("cat /etc/os-release 2>/dev/null || exit 1", "contents of /etc/os-release"),
        (". /opt/scripts/lib.sh; info hello", "contents of /opt/scripts"),
        ("cd /srv/app || exit 1", "contents of /srv/app"),
        ("until [ -f /claim/ready ]; do sleep 1; done", "contents of /claim/ready"),
        ("until echo > /dev/tcp/db/5432; do sleep 1; done", "no network"),
        ("set -u; echo $JAVA_HOME", "JAVA_HOME: unbound variable"),
        ("ls --color=auto /shared || exit 1", "not yet implemented"),
        ("cp -t /shared /etc/app/mode", "does not support `cp -t "),
        ("f() { exec true; }; f; exit 1", "`exec` in a function"),
        ("sleep 5 & sleep 5 & wait", "background jobs"),
        ("while true; do date; sleep 1; done | tee /shared/log", "redirect the output of a loop"),
        ("while [ $SECONDS -lt 5 ]; do sleep 1; done", "SECONDS"),
        ("date -d yesterday", "does not support `date -d yesterday`"),
        ('echo "${a:-{\\}}"', "cannot parse"),
        ("echo unpacking\nexit 0\n)(binary data", "cannot parse"),
        ("/app/server\nfi", "no program named /app/server"),
        ('a="`date`"', "backticks"),
        ("echo ${a:-`date`}", "backticks"),
        ("sleep $DELAY", "got no duration"),
        ("sleep 1e3", "does not support"),
        ("echo ${a", "without `}`"),
        (r'a=b; echo "${a//b/\\c}"', "a backslash"),
        ("exec 3>&1; a=$(echo b >&3)", "3>&1"),
        ("exec > >(tee /tmp/log)", "process substitution"),
        ("sh -c 'exec >/tmp/log; echo a'", "in a nested script"),
        ("awk '{print}' < /etc/hosts", "before a redirection"),
        ("expr 1 + $a + 3", "`expr 1 + ... + 3`"),
        (r"expr web-2 : '.*-\(.\)'", "`expr web-2"),
        ("stat -c %u /shared", "`stat -c %u"),
        ("mv -n /tmp/a /tmp/b", "`mv -n"),
        ("touch /tmp/alive; find /tmp/alive -mmin -1", "-mmin"),
        (r"printf '\377' > /tmp/f; tail -c 1 /tmp/f", "binary data"),
    ],
)
async def test_script_that_the_sandbox_cannot_run_falls_back(pod: FakePod, script: str, reason: str) -> None:
    mounts = [*SHARED, *CONFIG, {"name": "claim", "mountPath": "/claim"}]
    container = await pod.start(script, volumeMounts=mounts)
    assert reason in container.fallback_reason
    assert (container.runs_script, container.script_exit, pod.logs["main"]) == (False, None, "")


@pytest.mark.parametrize(
    ("command", "first_line"),
    [
        (["sh", "-c", "if true; then"], "syntax error"),
        (["sh", "-c", 'echo "a'], "unexpected EOF"),
        (["sh", "-c", "echo a &&\n"], "syntax error"),
        (["sh", "-c", "echo started\nfor i in 1; do echo $i done\ncurl http://db"], "started"),
        (["sh", "-c", "fi", "name"], "syntax error"),
        (["sh", "/etc/app/broken.sh"], "a"),
        (["sh", "echo hi"], "can't open"),
        (["sh", "-c"], "requires an argument"),
    ],
)
async def test_syntax_error_exits_with_2(pod: FakePod, command: list[str], first_line: str) -> None:
    container = await pod.start(command=command, volumeMounts=CONFIG)
    assert (container.fallback_reason, container.script_exit) == ("", ScriptExit(2, EPOCH))
    assert first_line in pod.logs["main"].splitlines()[0]


@pytest.mark.parametrize(
    ("program", "message"),
    [
        ("echo hi", '"echo hi": executable file not found in $PATH'),
        ("python app.py", "executable file not found"),
        ("exit", "executable file not found"),
        ("--port=80", "executable file not found"),
        ("/bin/sh -c", "stat /bin/sh -c: no such file or directory"),
        ("/app/server --port 80", "no such file or directory"),
        ("/plain/missing.sh", "no such file or directory"),
        ("/plain/run.sh", '"/plain/run.sh": permission denied'),
        ("/opt/my app/server", ""),
        ("C:\\Program Files\\server.exe", ""),
        ("/claim/server", ""),
    ],
)
async def test_command_that_no_image_could_start_is_a_start_error(pod: FakePod, program: str, message: str) -> None:
    pod.pod["spec"]["volumes"].append({"name": "plain", "configMap": {"name": "app"}})
    mounts = [{"name": "plain", "mountPath": "/plain"}, {"name": "claim", "mountPath": "/claim"}]
    container = await pod.start(command=[program], volumeMounts=mounts)
    assert container.script_exit == (ScriptExit(128, EPOCH, "StartError") if message else None)
    assert message in container.termination_message
    assert (await pod.probe(program)).success == (not message)


async def test_required_variable_that_the_pod_leaves_empty_fails_the_script(pod: FakePod) -> None:
    container = await pod.start(": ${HOST:?}", env=[{"name": "HOST", "value": ""}])
    assert container.script_exit == ScriptExit(1, EPOCH)


@pytest.mark.parametrize(
    ("spec", "runs"),
    [
        ({"args": ["/bin/bash", "-cx", "true"]}, True),
        ({"args": ["echo", "hello"]}, True),
        ({"command": ["sh", "-ec"], "args": ["test $1 = b", "a", "b"]}, True),
        ({"command": ["bash", "-o", "pipefail", "-c", "--", "! false | true"]}, True),
        ({"command": ["sh"]}, True),
        ({"args": ["sync", "--once"]}, False),
        ({"args": ["test"]}, False),
        ({"args": ["--port=80"]}, False),
        ({"command": ["sh", "/entrypoint.sh"]}, False),
    ],
)
async def test_args_run_only_if_they_name_a_standard_program(pod: FakePod, spec: dict[str, Any], runs: bool) -> None:
    container = await pod.start(**spec)
    assert container.script_exit == (ScriptExit(0, EPOCH) if runs else None)
    assert container.runs_script == runs


@pytest.mark.parametrize(
    "command",
    [
        ["sleep", "infinity"],
        ["/bin/sleep", "1d"],
        ["tail", "-f", "/dev/null"],
        ["sh", "-c", "while true; do sleep 30; done"],
        ["sh", "-c", "echo ready; tail -f /dev/null"],
        ["sh", "-c", "tail -f /dev/null & wait"],
        ["sh", "-c", "echo ready && sleep 3600"],
    ],
)
async def test_waiting_command_keeps_no_shell(pod: FakePod, command: list[str]) -> None:
    before = count_shells()
    container = await pod.start(command=command)
    await pod.clock.advance(3000)
    assert (container.runs_script, container.script_exit) == (True, None)
    assert count_shells() <= before


async def test_stopped_script_releases_its_thread_and_descriptors(pod: FakePod) -> None:
    await pod.start("true", name="first")
    descriptors = len(os.listdir("/dev/fd"))
    before = set(threading.enumerate())
    container = await pod.start("while true; do date; sleep 5; done")
    (thread,) = set(threading.enumerate()) - before
    pod.sandbox.stop(container)
    await yield_to_loop()
    await pod.clock.advance(60)
    thread.join()
    assert pod.logs["main"].count("\n") == 1
    assert len(os.listdir("/dev/fd")) <= descriptors


@pytest.mark.slow
async def test_endless_loop_keeps_logging_for_days(pod: FakePod) -> None:
    container = await pod.start("while true; do date; sleep 5; done")
    for _ in range(48):
        pod.logs["main"] = ""  # Appending to a long string is slow.
        await pod.clock.advance(3600)
    assert container.fallback_reason == ""
    assert pod.logs["main"].endswith("Sat Jan  3 00:00:00 UTC 2026\n")


async def test_random_values_are_reproducible() -> None:
    logs = []
    for uid in ("1", "1", "2"):
        pod = FakePod()
        pod.pod["metadata"]["uid"] = uid
        await pod.start("echo $RANDOM; sh -c 'echo $RANDOM'; mktemp; head -c 9 /dev/urandom | base64; env")
        logs.append(pod.logs["main"])
    assert logs[0] == logs[1] != logs[2]


async def test_environment_has_every_source_and_expands_references(pod: FakePod) -> None:
    pod.objects["secrets", "db"] = {"data": {"password": base64.b64encode(b"hunter2").decode()}}
    env = [
        {"name": "A", "valueFrom": {"secretKeyRef": {"name": "db", "key": "password"}}},
        {"name": "B", "value": "$(A)-$(C)-$$(A)"},
        {"name": "C", "valueFrom": {"fieldRef": {"fieldPath": "metadata.labels['app']"}}},
        {"name": "D", "valueFrom": {"fieldRef": {"fieldPath": "status.podIP"}}},
        {"name": "E", "valueFrom": {"resourceFieldRef": {"resource": "limits.cpu", "divisor": "1m"}}},
        {"name": "F", "valueFrom": {"configMapKeyRef": {"name": "none", "key": "k", "optional": True}}},
    ]
    await pod.start(
        'echo $DB_password "$B" $(C) $D $E ${F-unset} $PWD',
        env=env,
        envFrom=[{"prefix": "DB_", "secretRef": {"name": "db"}}],
        resources={"limits": {"cpu": "0.25"}},
        workingDir="/work/dir",
    )
    assert pod.logs["main"] == "hunter2 hunter2-$(C)-$(A) web 10.244.0.5 250 unset /work/dir\n"


async def test_script_that_needs_an_assumed_secret_falls_back(pod: FakePod) -> None:
    container = await pod.start('test -n "$password"', envFrom=[{"secretRef": {"name": "generated"}}])
    assert container.fallback_reason == 'the values in "generated" are unknown'


async def test_projected_volume_combines_its_sources(pod: FakePod) -> None:
    sources = [
        {"configMap": {"name": "app", "items": [{"key": "mode", "path": "a/mode", "mode": 0o400}]}},
        {"downwardAPI": {"items": [{"path": "labels", "fieldRef": {"fieldPath": "metadata.labels"}}]}},
    ]
    pod.pod["spec"]["volumes"].append({"name": "all", "projected": {"sources": sources}})
    script = "cd /all; ls; stat -c %a a/mode; cat a/mode labels"
    await pod.start(script, volumeMounts=[{"name": "all", "mountPath": "/all"}])
    assert pod.logs["main"] == 'a\nlabels\n400\nfast\napp="web"'


async def test_mounted_config_map_follows_updates_except_with_sub_path(pod: FakePod) -> None:
    mounts = [*CONFIG, {"name": "config", "mountPath": "/etc/mode", "subPath": "mode"}]
    await pod.start("while true; do cat /etc/app/mode /etc/mode; sleep 5; done", volumeMounts=mounts)
    pod.objects["configmaps", "app"] = {"data": {"mode": "slow\n"}}
    await pod.clock.advance(5)
    assert pod.logs["main"].split() == ["fast", "fast", "slow", "fast"]


async def test_containers_share_an_empty_dir(pod: FakePod) -> None:
    mount = {"name": "shared", "mountPath": "/out", "subPathExpr": "$(DIR)"}
    await pod.start("sleep 3; echo a > /out/f", "writer", volumeMounts=[mount], env=[{"name": "DIR", "value": "x"}])
    script = "until [ -f /shared/x/f ]; do sleep 2; done; cat /shared/x/f; touch /shared/g"
    reader = await pod.start(script, volumeMounts=[{**SHARED[0], "readOnly": True}])
    await pod.clock.advance(10)
    assert pod.logs["main"] == "a\ntouch: /shared/g: Read-only file system\n"
    assert reader.script_exit == ScriptExit(1, EPOCH + 4)


async def test_script_has_no_effect_before_its_time(pod: FakePod) -> None:
    container = await pod.start("for i in 1 2 3 4; do sleep 1; echo $i; done; touch /tmp/f; sleep 1; sleep 1; exit 3")
    for second in range(1, 7):
        assert container.script_exit is None
        await pod.clock.advance(1)
        assert pod.logs["main"].split() == ["1", "2", "3", "4"][:second]
        assert (await pod.probe("test", "-f", "/tmp/f")).success == (second >= 4)
    assert container.script_exit == ScriptExit(3, EPOCH + 6)


async def test_tail_follows_a_shared_file(pod: FakePod) -> None:
    await pod.start("echo a > /shared/log; sleep 5; echo b >> /shared/log", "writer", volumeMounts=SHARED)
    await pod.start("tail -n+1 -F /shared/log", volumeMounts=SHARED)
    await pod.clock.advance(10)
    assert pod.logs["main"] == "a\nb\n"


@pytest.mark.parametrize("script", ["until [ -f /shared/done ]; do sleep 1; done", "grep -q final /shared/draft"])
async def test_volume_of_a_container_that_is_not_run_is_unknown(pod: FakePod, script: str) -> None:
    await pod.start("echo draft > /shared/draft", "init", volumeMounts=SHARED)
    await pod.start(name="server", command=["/app/server"], volumeMounts=SHARED)
    container = await pod.start(script, volumeMounts=SHARED)
    assert "does not know the contents of /shared/" in container.fallback_reason


@pytest.mark.parametrize(
    ("spec", "log"),
    [
        ({"subdomain": "db"}, "web web web.db.default.svc.cluster.local"),
        ({"subdomain": "db", "hostnameOverride": "a.b"}, "a.b a a.b"),
        (
            {"subdomain": "db", "setHostnameAsFQDN": True},
            "web.db.default.svc.cluster.local web web.db.default.svc.cluster.local",
        ),
    ],
)
async def test_hostname_follows_the_spec(pod: FakePod, spec: dict[str, Any], log: str) -> None:
    pod.pod["spec"] |= spec
    await pod.start("echo $(hostname) $(hostname -s) $(hostname -f)")
    assert pod.logs["main"] == f"{log}\n"


async def test_id_lists_the_groups_of_the_pod(pod: FakePod) -> None:
    pod.pod["spec"]["securityContext"] = {"runAsUser": 5, "runAsGroup": 8, "fsGroup": 7, "supplementalGroups": [9, 8]}
    await pod.start("id; id -G")
    assert pod.logs["main"] == "uid=5 gid=8 groups=8,7,9\n8 7 9\n"


@pytest.mark.parametrize(
    ("script", "spec"),
    [
        ("test $(id -u) != 0", {"securityContext": {"runAsNonRoot": True}}),
        ("test $EUID != 0", {"securityContext": {"runAsNonRoot": True}}),
        ("test $(whoami) != root", {"securityContext": {"runAsNonRoot": True}}),
        ('test -n "$A"', {"env": [{"name": "A", "valueFrom": {"fileKeyRef": {"path": "env", "key": "A"}}}]}),
        ("cat /etc/app/..data/mode", {"volumeMounts": CONFIG}),
        ("test -f /c/tried || { touch /c/tried; exit 1; }", {"volumeMounts": [{"name": "claim", "mountPath": "/c"}]}),
    ],
)
async def test_script_does_not_fail_for_what_only_a_real_node_knows(
    pod: FakePod, script: str, spec: dict[str, Any]
) -> None:
    container = await pod.start(script, **spec)
    assert container.script_exit is None
    assert container.fallback_reason


async def test_other_processes_can_write_to_the_log(pod: FakePod) -> None:
    await pod.start("sleep infinity")
    streams = await pod.exec("sh", "-c", "echo a; echo b > /proc/1/fd/1")
    assert streams.stdout == b"a\n"
    assert pod.logs["main"] == "b\n"


async def test_probe_sees_the_files_of_the_script(pod: FakePod) -> None:
    await pod.start("touch /tmp/healthy; sleep 30; rm /tmp/healthy; sleep 600")
    assert await pod.probe("cat", "/tmp/healthy") == ProbeResult(success=True, output="", stable=True)
    await pod.clock.advance(30)
    output = "cat: /tmp/healthy: No such file or directory\n"
    assert await pod.probe("cat", "/tmp/healthy") == ProbeResult(success=False, output=output, stable=True)
    assert not (await pod.probe("sh", "-c", "sleep 5")).success


@pytest.mark.parametrize("command", [["test", "-f", "/tmp/ready"], ["pg_isready"], ["sh", "-c", "redis-cli ping"]])
async def test_probe_that_depends_on_the_image_succeeds(pod: FakePod, command: list[str]) -> None:
    await pod.start(command=["/app/server"])
    assert (await pod.probe(*command)).success


@pytest.mark.parametrize(
    ("command", "stdin", "code", "stdout"),
    [
        (["cat"], [b"\xff\x00", b"b", b""], 0, b"\xff\x00b"),
        (["sh", "-c", r'printf "\377"; exit 4'], None, 4, b"\xff"),
        (["sh", "-c", "cat > /tmp/f; wc -c < /tmp/f"], [b"\xff", b"a", b""], 0, b"2\n"),
        (["sh", "-c", "read a; echo got $a; echo b | cat; head -n1"], [b"x\ny\n"], 0, b"got x\nb\ny\n"),
        (["sh"], [b"a=1\nif true; then\n", b"echo $a\nfi\nfalse\necho $?\nexit 3\n"], 3, b"1\n1\n"),
        (["sh"], [b"cat <<END\n", b"a\nEND\nset -e\nfalse\n"], 1, b"a\n"),
        (["sh"], [b"false &&\n", b"echo no\necho a | sort | grep a\ngrep b\n", b"b\n", b""], 0, b"a\nb\n"),
        (["sh", "-c", "echo a | sort | grep a; seq 2 | sort | while read b; do echo $b; done"], [], 0, b"a\n1\n2\n"),
        (["sh", "-c", "cat | while read a; do echo got $a; done"], [b"x\ny\n", b""], 0, b"got x\ngot y\n"),
        (["tac"], [b"a\nb\n", b""], 0, b"b\na\n"),
        (["sed", "-e", "s/a/b/", "-e", "s/b/c/"], [b"a\n", b""], 0, b"c\n"),
        (["cut", "-d", " ", "-f", "2-3"], [b"a b\n", b""], 0, b"b\n"),
        (["grep", "-ce", "web", "/etc/hostname"], [], 0, b"1\n"),
        (["sh", "-c", "exec 2>&1; echo a >&2"], None, 0, b"a\n"),
        (["cat", "/etc/hostname"], [], 0, b"web\n"),
        (["sh", "-c", "echo a > /usr/share/www/index; cat /usr/share/www/index"], None, 0, b"a\n"),
        (["sh", "-c", "mkdir -p /a/b; touch /c/d; cp /c/d /a/b/e; mv /a/b/e /c/f"], None, 0, b""),
    ],
)
async def test_exec_waits_only_for_the_input_that_it_needs(
    pod: FakePod, command: list[str], stdin: list[bytes] | None, code: int, stdout: bytes
) -> None:
    await pod.start(command=["/app/server"])
    result = await pod.exec(*command, stdin=stdin)
    assert (result.exit_code, result.stdout, result.stderr) == (code, stdout, b"")


@pytest.mark.parametrize(
    ("command", "stdin", "code", "message"),
    [
        (["sh", "-c", "expr 1 + 2 + 3"], None, 1, b"does not support `expr"),
        (["sh"], [b"expr 1 + 2 + 3\n", b"exit\n"], 1, b"does not support `expr"),
        (["sh"], [b"fi\n"], 2, b"syntax error"),
        (["sh", "-c", "head -c 3000000 /dev/zero | wc -c"], None, 1, b"devices hold only 1 MiB"),
        (["sh", "-c", "nohup sleep 100 >/dev/null 2>&1 & echo started"], None, 1, b"background jobs"),
        (["test", "-d", "/app"], None, 1, b"does not know the contents of /app"),
        (["cat", "/etc/os-release"], None, 1, b"does not know the contents of /etc/os-release"),
        (["sh", "-c", "grep a | grep b"], [b"ab\n"], 1, b"cannot pass the standard input to `grep`"),
        (["timeout", "5", "cat"], [b"a"], 1, b"cannot pass the standard input to `timeout`"),
        (["sh", "-c", "cp /dev/stdin /tmp/f"], [b"a"], 1, b"does not support `cp /dev/stdin`"),
        (["sh", "-c", "sh -c cat"], [b"a"], 1, b"cannot pass the standard input to `cat`"),
    ],
)
async def test_exec_fails_instead_of_giving_a_wrong_answer(
    pod: FakePod, command: list[str], stdin: list[bytes] | None, code: int, message: bytes
) -> None:
    await pod.start("sleep infinity")
    result = await pod.exec(*command, stdin=stdin)
    assert (result.exit_code, result.stdout) == (code, b"")
    assert message in result.stderr


@pytest.mark.parametrize(
    ("spec", "expected"),
    [
        ({"dnsPolicy": "Default"}, None),
        ({"dnsPolicy": "ClusterFirst", "hostNetwork": True}, None),
        ({"dnsPolicy": "None", "dnsConfig": {"nameservers": ["192.0.2.1"]}}, "nameserver 192.0.2.1\n"),
        (
            {"dnsConfig": {"searches": ["x"], "options": [{"name": "ndots", "value": "2"}, {"name": "edns0"}]}},
            "search a.svc.cluster.local svc.cluster.local cluster.local x\n"
            "nameserver 10.96.0.10\noptions ndots:2 edns0\n",
        ),
    ],
)
def test_resolver_file_follows_the_dns_settings(spec: dict[str, object], expected: str | None) -> None:
    assert format_resolver_file({"metadata": {"namespace": "a"}, "spec": spec}) == expected


async def test_exec_of_an_unknown_program_fails(pod: FakePod) -> None:
    container = await pod.start("sleep infinity")
    result = await pod.exec("sh", "-c", "psql")
    assert result.exit_code == 127
    assert b"psql: not found\n" in result.stderr
    assert b"ContainerBehavior" in result.stderr
    with pytest.raises(UnknownProgramError):
        await pod.sandbox.exec(container, ["psql"], result)


async def test_signal_from_exec_runs_the_trap_of_the_main_script(pod: FakePod) -> None:
    container = await pod.start("stop() { echo bye; exit 0; }; trap stop INT; while true; do sleep 1; done;")
    await pod.exec("kill", "-TERM", "1")
    assert container.script_exit is None
    result = await pod.exec("/bin/sh", stdin=[b"kill -2 $(pgrep -u $(id -u) -f 'sh')\n"])
    assert (container.script_exit, pod.logs["main"], result.stderr) == (ScriptExit(0, EPOCH), "bye\n", b"")


@pytest.mark.parametrize(
    ("script", "keeps_running"),
    [
        ("while true; do :; done", True),
        ("while true; do echo more; done", True),
        ("while true; do :; sleep 0; done", True),
        ("while true; do :; sleep 0.00001; done", True),
        ("yes", True),
        ("a=x; while :; do a=$a$a; done", True),
        ("while :; do head -c 100000 /dev/zero >> /tmp/big; done", True),
        ("f() { f; }; f", False),
        ("a='eval $a'; eval $a", False),
        pytest.param("e=ev; a='${e}al $a'; ${e}al $a", False, marks=pytest.mark.slow),
        pytest.param("env " * 5000 + "true", False, id="long command"),
        ("echo /tmp/a > /tmp/a; chmod +x /tmp/a; /tmp/a", False),
        ("echo sh /tmp/a > /tmp/a; sh /tmp/a", False),
        ("find / `yes ! | head -n 9999` `yes ! | head -n 9999` -name a", False),
        ("md5sum /dev/zero", False),
        ("f() { f | f & }; f", False),
        ('f=\'timeout 9 sh -c "$f"\'; export f; sh -c "$f"', False),
        ("awk 'BEGIN { while (1) {} }'", False),
        ("printf '#!/bin/awk -f\\nBEGIN{while(1){}}' > /tmp/a; chmod +x /tmp/a; /tmp/a", False),
    ],
)
async def test_runaway_script_is_limited(
    pod: FakePod, monkeypatch: pytest.MonkeyPatch, script: str, keeps_running: bool
) -> None:
    await pod.start("true", name="first")
    monkeypatch.setattr(process, "MAX_CPU_SECONDS", 0.05)
    monkeypatch.setattr(files, "MAX_POD_BYTES", 1 << 20)
    container = await pod.start(script)
    await pod.clock.advance(10)
    assert container.fallback_reason
    assert (container.runs_script, container.script_exit) == (keeps_running, None)


@pytest.mark.skipif(sys.platform != "linux", reason="memory is measured through /proc")
async def test_script_whose_arguments_grow_without_end_is_limited(
    pod: FakePod, monkeypatch: pytest.MonkeyPatch
) -> None:
    await pod.start("true", name="first")
    monkeypatch.setattr(process, "MAX_MEMORY_GROWTH_BYTES", 1 << 20)
    container = await pod.start('set -- a; while true; do set -- "$@" "$@"; done')
    assert "limit on memory" in container.fallback_reason


async def test_scripts_cannot_reach_host_files(pod: FakePod, tmp_path: Path) -> None:
    (tmp_path / "secret").write_text("hunter2")
    await pod.start("sleep infinity")
    script = f"cat {tmp_path}/secret /../..{tmp_path}/secret; mkdir -p {tmp_path}; echo x > {tmp_path}/new"
    result = await pod.exec("sh", "-c", script)
    assert (result.exit_code, result.stdout) == (0, b"")
    assert not (tmp_path / "new").exists()


async def test_scripts_cannot_read_the_host_environment(pod: FakePod, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("HOST_SECRET", "hunter2")
    await pod.start("sleep infinity")
    result = await pod.exec("sh", "-c", "env; set; cat /proc/self/environ; awk 'BEGIN{print ENVIRON[\"HOST_SECRET\"]}'")
    assert b"HOSTNAME=web" in result.stdout
    assert b"hunter2" not in result.stdout


async def test_scripts_cannot_reach_host_processes(pod: FakePod) -> None:
    await pod.start("sleep infinity")
    for script in (f"kill -9 {os.getpid()}", f"ls /proc/{os.getpid()}", "/usr/bin/python3 -V", "ps"):
        assert (await pod.exec("sh", "-c", script)).exit_code


async def test_scripts_cannot_reach_the_network(pod: FakePod) -> None:
    connections = []
    async with await asyncio.start_server(lambda *streams: connections.append(streams), "127.0.0.1") as server:
        port = server.sockets[0].getsockname()[1]
        await pod.start("sleep infinity")
        for program in ("curl", "wget", "/bin/curl", "env curl", "busybox wget"):
            assert (await pod.exec("sh", "-c", f"{program} http://127.0.0.1:{port}")).exit_code
        assert (await pod.exec("bash", "-c", f"echo > /dev/tcp/127.0.0.1/{port}")).exit_code
    assert not connections


async def test_event_loop_gets_real_time_between_two_runaway_scripts(
    pod: FakePod, monkeypatch: pytest.MonkeyPatch
) -> None:
    pauses = []

    async def record_pause(_clock: RealClock, seconds: float) -> None:
        pauses.append(seconds)
        await yield_to_loop()

    monkeypatch.setattr(RealClock, "sleep", record_pause)
    await asyncio.gather(*(pod.start("exit 1", f"ordinary-{index}") for index in range(3)))
    assert process.RUNAWAY_PAUSE_SECONDS not in pauses
    await asyncio.gather(*(pod.start("f() { f; }; f", f"runaway-{index}") for index in range(3)))
    assert process.RUNAWAY_PAUSE_SECONDS in pauses
