"""A second FirmwareRollout gets a warning, because real boards act only on the oldest."""

import pytest

ROLLOUTS = "/apis/kube32.io/v1/firmwarerollouts"


async def create(api, name):
    return await api("POST", ROLLOUTS, {"metadata": {"name": name}, "spec": {"sha256": "0" * 64}})


@pytest.mark.parametrize("name", ["v3", "v10"])
async def test_second_rollout_is_told_that_it_would_fail_and_which_to_delete(api, name):
    assert (await create(api, "v2")).header("Warning") == ""
    warning = (await create(api, name)).header("Warning")
    assert "real boards would mark this one Failed; delete rollout v2 before" in warning


async def test_write_that_adds_no_rollout_gets_no_warning(api):
    await create(api, "v2")
    await create(api, "v3")
    assert (await create(api, "v3")).header("Warning") == ""
    patch = {"metadata": {"labels": {"a": "b"}}}
    response = await api("PATCH", f"{ROLLOUTS}/v3", patch, Content_Type="application/merge-patch+json")
    assert (response.status, response.header("Warning")) == (200, "")


@pytest.mark.parametrize("cluster", [True], ids=["strict"], indirect=True)
async def test_strict_server_does_not_warn_about_what_it_imitates(api):
    await create(api, "v2")
    assert (await create(api, "v3")).header("Warning") == ""
