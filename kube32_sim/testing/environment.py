"""Name the environment variables that could lead a test or a checked script to a real cluster."""

import re

CLUSTER_SELECTORS = re.compile(r"KUBERNETES_(SERVICE_.*|MASTER)|HELM_KUBE.*|K8S_AUTH_.*|KUBE_(CONFIG_PATHS?|HOST)")
"""The variables with which in-cluster clients, Helm, Ansible and Terraform select a cluster despite $KUBECONFIG."""
