"""Tell users when boards, simulated or external, will not do what they expect."""
