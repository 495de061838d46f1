# The operator's ServiceAccount and the permissions that it needs.
apiVersion: v1
kind: ServiceAccount
metadata:
  name: blinky-operator
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: blinky-operator
rules:
  - {apiGroups: [apiextensions.k8s.io], resources: [customresourcedefinitions], verbs: [list, watch]}
  - {apiGroups: [""], resources: [namespaces], verbs: [list, watch]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: blinky-operator
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: blinky-operator}
subjects:
  - {kind: ServiceAccount, name: blinky-operator, namespace: default}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: blinky-operator
rules:
  - {apiGroups: [example.com], resources: [blinkies], verbs: [list, watch, patch]}
  - {apiGroups: [example.com], resources: [blinkies/status], verbs: [patch]}
  - {apiGroups: [apps], resources: [deployments], verbs: [get, create, patch]}
  - {apiGroups: [""], resources: [pods], verbs: [list]}
  - {apiGroups: [""], resources: [events], verbs: [create]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: blinky-operator
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: blinky-operator}
subjects:
  - {kind: ServiceAccount, name: blinky-operator, namespace: default}
