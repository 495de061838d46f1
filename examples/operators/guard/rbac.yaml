# The ServiceAccount that both webhook examples use to register themselves.
apiVersion: v1
kind: ServiceAccount
metadata:
  name: guard
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: guard
rules:
  - apiGroups: [admissionregistration.k8s.io]
    resources: [mutatingwebhookconfigurations, validatingwebhookconfigurations]
    verbs: [create, patch]
  - {apiGroups: [""], resources: [namespaces], verbs: [list, watch]} # this rule and the following are for kopf
  - {apiGroups: [apiextensions.k8s.io], resources: [customresourcedefinitions], verbs: [list, watch]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: guard
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: guard}
subjects:
  - {kind: ServiceAccount, name: guard, namespace: default}
