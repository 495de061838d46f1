"""Try a plan, which is a list of steps that a user could take, under each timing that a cluster could have."""
