# The controller's ServiceAccount and its permissions, limited to one namespace.
apiVersion: v1
kind: ServiceAccount
metadata:
  name: fleet-controller
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: fleet-controller
rules:
  - {apiGroups: [coordination.k8s.io], resources: [leases], verbs: [create]}
  - {apiGroups: [coordination.k8s.io], resources: [leases], resourceNames: [fleet-controller], verbs: [get, update]}
  - {apiGroups: [example.com], resources: [fleets], verbs: [list, watch]}
  - {apiGroups: [example.com], resources: [fleets/status], verbs: [patch]}
  - {apiGroups: [apps], resources: [deployments], verbs: [list, watch, create, patch, delete]}
  - {apiGroups: [""], resources: [configmaps], verbs: [create, patch]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: fleet-controller
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: fleet-controller}
subjects:
  - {kind: ServiceAccount, name: fleet-controller, namespace: default}
