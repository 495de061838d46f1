# Who both guards are, and all that they may do. To answer admission requests takes no permission.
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
  - {apiGroups: [""], resources: [namespaces], verbs: [list, watch]} # this and below: what kopf looks at
  - {apiGroups: [apiextensions.k8s.io], resources: [customresourcedefinitions], verbs: [list, watch]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: guard
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: guard}
subjects:
  - {kind: ServiceAccount, name: guard, namespace: default}
