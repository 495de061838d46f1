"""Test the configuration of leader election."""

from kube32_sim.cluster.leadership import build_election_config
from kube32_sim.options import LeaderElectionOptions


def test_election_uses_each_configured_duration() -> None:
    config = build_election_config(
        LeaderElectionOptions(leader_elect_lease_duration=9, leader_elect_renew_deadline=6, leader_elect_retry_period=3)
    )
    assert config.lease_duration == 9
    assert config.renew_deadline == 6
    assert config.retry_period == 3
