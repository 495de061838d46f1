apiVersion: v1
kind: ServiceAccount
metadata: {name: app, labels: {app.kubernetes.io/instance: shop}}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: {name: app}
rules: [{apiGroups: [""], resources: [secrets], verbs: [create]}]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {name: app}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: app}
subjects: [{kind: ServiceAccount, name: app, namespace: default}]
---
apiVersion: v1
kind: Secret
metadata: {name: database}
stringData: {password: example}
---
apiVersion: v1
kind: Pod
metadata: {name: web}
spec:
  serviceAccountName: app
  containers: [{name: main, image: "web:1", volumeMounts: [{name: login, mountPath: /login}]}]
  volumes: [{name: login, secret: {secretName: databse}}]
