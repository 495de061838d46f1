apiVersion: v2
name: lamp
description: A test chart with workloads, RBAC, hooks and a test pod
type: application
version: 1.0.0
appVersion: "1"
kubeVersion: ">=1.25.0-0"
