"""The Deployment controller: scaling, rollouts and status."""
