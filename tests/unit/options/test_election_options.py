"""Tests for the leader election options."""

import pytest

from kube32_sim.options import LeaderElectionOptions, ServeOptions

ETCD = "etcd://127.0.0.1:2379"


@pytest.mark.parametrize(
    ("durations", "message"),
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
def test_invalid_election_durations_are_rejected(durations: tuple[float, float, float], message: str) -> None:
    names = ("leader_elect_lease_duration", "leader_elect_renew_deadline", "leader_elect_retry_period")
    with pytest.raises(ValueError, match=message):
        LeaderElectionOptions(**dict(zip(names, durations, strict=True)))  # type: ignore[arg-type]


@pytest.mark.parametrize(
    ("store", "leader_elect", "enabled"),
    [("memory", None, False), ("memory", False, False), (ETCD, None, True), (ETCD, True, True), (ETCD, False, False)],
)
def test_leader_election_defaults_to_enabled_only_on_etcd(store: str, leader_elect: bool | None, enabled: bool) -> None:
    options = ServeOptions(store=store, election=LeaderElectionOptions(leader_elect=leader_elect))
    assert options.leader_election_enabled is enabled
