"""The Deployment controller: scaling, rollouts and status.

Follows `pkg/controller/deployment` of Kubernetes 1.36.
"""
