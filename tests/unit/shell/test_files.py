"""Tests of mounts, permissions, and files and variables that are unknown."""

import pytest

from kube32_sim.shell import Budget, Mount, NotSimulated, User, Volume
from tests.support.shell import START, advance, create_container, run, start


@pytest.mark.parametrize(
    "script",
    [
        "test ! -e /etc/passwd",
        "cat /tmp/agent.jar 2>/dev/null || true",
        "echo /app/*",
        "echo x >>/tmp/log; wc -l </tmp/log",
        "mkdir -p /tmp/d; ls /tmp/d",
        "rm /tmp/f",
        "cd /app",
        "mkdir -p /tmp/d; rmdir /tmp/d",
        "which sh",
        'test -n "$PGDATA"',
        "set -u; echo $PGDATA",
        "echo 1 >/proc/sys/vm/overcommit_memory",
        "echo 'a\\tb'",
        "touch a.conf; cp a.conf /etc/nginx; test -f /etc/nginx/a.conf",
        "touch a; mv a /opt; test -d /opt",
        "mkdir a.d; cp -r a.d /etc/conf.d; ls /etc/conf.d",
        "ln -s /work /data; ls /data",
        "mkdir /data; test -e /data/f",
        "mkdir /usr/local",
        "touch /etc/motd; cat /etc/motd",
        "ls none",
        "cd none; echo $?",
        "f() { (ls none; exit); }; f | cat; f",
        "bash -c 'ls none | cat; echo ${PIPESTATUS[0]}'",
    ],
)
def test_script_that_depends_on_unknown_image_is_not_simulated(script: str) -> None:
    assert isinstance(run(script, "unknown").status, NotSimulated)


@pytest.mark.parametrize(
    ("script", "status"),
    [
        ("echo a >/app/out/f; grep -q a /app/out/f; rm /app/out/f; test ! -e /app/out/f", 0),
        ("rm -rf /d; mkdir -p /d; ls /d", 0),
        ('echo "${MODE:-default}"', 0),
        ('unset MODE; test -n "$MODE"', 1),
        ("echo a >f; cp f /opt", 0),
        ("touch /tmp/healthy; cat /tmp/healthy", 0),
        ("ls none || cd none || echo a >none/f || exit 3", 3),
        ("echo a >f; cp f /tmp/g; mkdir /tmp/d; mv /tmp/g /tmp/d; ls /tmp/d", 0),
        ("echo a >f.conf; cp f.conf /etc/g.conf; grep a /etc/g.conf", 0),
        ("echo A=3 >/tmp/settings; source /tmp/settings; exit $A", 3),
        ("set -o pipefail; [[ a == a ]] && false | true", 1),
    ],
)
def test_script_that_uses_only_its_own_files_and_variables_runs_in_unknown_image(script: str, status: int) -> None:
    assert run(script, "unknown").status == status


@pytest.mark.parametrize(
    ("user", "script", "status", "message"),
    [
        (User(1000, 1000), "cat /data/key", 1, b"Permission denied"),
        (User(1000, 1000), "chown -R 1000 /data", 1, b"Operation not permitted"),
        (User(1000, 1000), "touch /ready", 1, b"Permission denied"),
        (User(1000, 1000, (2000,)), "cat /data/key", 0, b""),
        (User(), "touch /config/f", 1, b"Read-only file system"),
        (User(capabilities=frozenset()), "chown 1 /data", 1, b"Operation not permitted"),
        (User(1000, 1000), "chmod 777 /data/key", 1, b"Operation not permitted"),
        (User(1000, 1000), "touch /data/key", 1, b"Permission denied"),
        (User(1000, 1000), "echo a >>/data/key", 1, b"Permission denied"),
        (User(1000, 1000), "mkdir -m 300 d; find d", 1, b"Permission denied"),
        (User(1000, 1000), "mkdir -m 600 d; cd d", 2, b"can't cd"),
        (User(1000, 1000), "mkdir d; touch d/f; chmod 600 d; cat d/f", 1, b"Permission denied"),
        (User(1000, 1000), "mkdir d; touch d/f; chmod 500 d; rm -r d", 1, b"Permission denied"),
        (User(1000, 1000, (2000,)), "touch f; chgrp 2000 f && ! chgrp 3000 f", 0, b"Operation not permitted"),
        (User(), "test -w /config/key || echo a >/config/key || rm /config/key || chmod 0 /config", 1, b"Read-only"),
        (User(), "rmdir /work || mv /data /tmp", 1, b"busy"),
    ],
)
def test_permissions_apply(user: User, script: str, status: int, message: bytes) -> None:
    volume = Volume(Budget())
    volume.add_file("key", b"", mode=0o440, gid=2000)
    mounts = [Mount("/data", volume), Mount("/config", volume, is_read_only=True)]
    result = run(script, create_container(user=user, mounts=mounts))
    assert result.status == status
    assert message in result.stderr


def test_permission_that_depends_on_unknown_user_is_not_simulated() -> None:
    volume = Volume(Budget())
    volume.add_file("key", b"", mode=0o400)
    container = create_container("unknown", user=User("image", "image"), mounts=[Mount("/data", volume)])
    assert run("echo a >/data/f; cat /data/f", container).status == 0
    assert isinstance(run("cat /data/key", container).status, NotSimulated)


@pytest.mark.parametrize("script", ["mkdir -p /etc/ssl", "echo a >/etc/cache/f"])
def test_unknown_directory_does_not_deny_permission(script: str) -> None:
    assert isinstance(run(script, create_container(user=User(1000, 1000))).status, NotSimulated)


def test_script_cannot_take_a_lock_in_an_unknown_volume() -> None:
    container = create_container(mounts=[Mount("/data", Volume(Budget(), is_known=False))])
    assert isinstance(advance(start("mkdir /data/lock", container, is_main=True)).status, NotSimulated)


def test_script_cannot_wait_for_an_unknown_writer_to_remove_a_file() -> None:
    volume = Volume(Budget())
    volume.has_unknown_writer = True
    script = "touch /data/wait; while [ -f /data/wait ]; do sleep 1; done"
    session = start(script, create_container(mounts=[Mount("/data", volume)]), is_main=True)
    assert isinstance(advance(session, until=5).status, NotSimulated)


def test_containers_share_volume_through_sub_path_until_it_is_forgotten() -> None:
    volume = Volume(Budget())
    reader = create_container(mounts=[Mount("/all", volume)])
    run("echo a >/part/f", create_container(mounts=[Mount("/part", volume, "x/y")]))
    assert run("cat /all/x/y/f", reader).stdout == b"a\n"
    volume.forget()
    assert isinstance(run("test -e /all/x", reader).status, NotSimulated)


def test_session_pauses_until_stale_volume_is_filled() -> None:
    volume = Volume(Budget())
    volume.is_stale = True
    session = start("cat /token/t", create_container(mounts=[Mount("/token", volume)]))
    assert session.run(START)
    assert session.stale_volume is volume
    volume.add_file("t", b"secret")
    volume.is_stale = False
    assert advance(session).stdout == b"secret"


def test_volume_counts_bytes_and_enforces_capacity() -> None:
    budget = Budget()
    volume = Volume(budget)
    container = create_container(mounts=[Mount("/data", volume)], budget=budget)
    run("dd if=/dev/zero of=/data/f bs=1M count=100; echo abc >/data/g", container)
    assert volume.used == (100 << 20) + 4
    volume.capacity = volume.used
    assert b"No space left on device" in run("echo d >>/data/g", container).stderr
    run("rm /data/*", container)
    assert volume.used == budget.files.used == 0


def test_moved_working_directory_is_not_reported_as_missing() -> None:
    assert isinstance(run("mkdir d; cd d; mv ../d ../e; echo a >f").status, NotSimulated)
