"""The options of the election: what is refused, and when there is one at all."""

from __future__ import annotations

from typing import Any

import pytest

from kube32_sim.options import LeaderElectionOptions, OptionError, ServeOptions

ETCD = "etcd://127.0.0.1:2379"


@pytest.mark.parametrize(
    ("durations", "complaint"),
    [
        (
            (10.0, 10.0, 2.0),
            '"10s" for --leader-elect-lease-duration: must be longer than --leader-elect-renew-deadline',
        ),
        ((15.0, 2.4, 2.0), 'invalid value "2.4s" for --leader-elect-renew-deadline: must be longer than 1.2 times'),
        ((15.0, 10.0, 0.0), 'invalid value "0s" for --leader-elect-retry-period: must be positive'),
        ((0.5, 0.4, 0.1), 'invalid value "0.5s" for --leader-elect-lease-duration: must be a whole number of seconds'),
        ((2.5, 2.0, 0.1), 'invalid value "2.5s" for --leader-elect-lease-duration: must be a whole number of seconds'),
    ],
)
def test_durations_that_cannot_be(durations: tuple[float, float, float], complaint: str) -> None:
    names = ("leader_elect_lease_duration", "leader_elect_renew_deadline", "leader_elect_retry_period")
    with pytest.raises(ValueError, match=complaint.replace("(", r"\(")):
        LeaderElectionOptions(**dict(zip(names, durations, strict=True)))  # type: ignore[arg-type]


@pytest.mark.parametrize(
    ("values", "complaint"),
    [
        (
            {"election": LeaderElectionOptions(leader_elect=True)},
            "--leader-elect requires --store etcd://HOST:PORT, not memory",
        ),
        ({"store": ETCD, "clock": "virtual"}, "--clock virtual cannot be shared by etcd replicas"),
        ({"store": ETCD, "seed": 1}, "--seed cannot be used with etcd"),
    ],
)
def test_refused_by_name(values: dict[str, Any], complaint: str) -> None:
    with pytest.raises(OptionError, match=complaint):
        ServeOptions(**values)


@pytest.mark.parametrize(
    ("store", "wanted", "elects"),
    [("memory", None, False), ("memory", False, False), (ETCD, None, True), (ETCD, True, True), (ETCD, False, False)],
)
def test_who_elects(store: str, wanted: bool | None, elects: bool) -> None:
    assert ServeOptions(store=store, election=LeaderElectionOptions(leader_elect=wanted)).elects is elects
