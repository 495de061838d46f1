apiVersion: v1
kind: ServiceAccount
metadata: {name: app, labels: {app.kubernetes.io/instance: shop}}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: {name: app}
rules: [{apiGroups: [""], resources: [configmaps], resourceNames: [bundle], verbs: [get, create, patch]}]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {name: app}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: app}
subjects: [{kind: ServiceAccount, name: app, namespace: default}]
---
apiVersion: v1
kind: Pod
metadata: {name: publisher}
spec:
  serviceAccountName: app
  containers: [{name: main, image: "publisher:1"}]
---
apiVersion: v1
kind: Pod
metadata: {name: agent, labels: {app.kubernetes.io/instance: shop}}
spec:
  containers: [{name: main, image: "agent:1", volumeMounts: [{name: trust, mountPath: /trust}]}]
  volumes: [{name: trust, configMap: {name: bundle}}]
