# On a real cluster, this Job would create the Secret that the Deployment mounts.
apiVersion: batch/v1
kind: Job
metadata: {{- include "hook" . | nindent 2 }}
spec:
  template:
    spec:
      serviceAccountName: certgen
      restartPolicy: OnFailure
      containers: [{name: main, image: certgen}]
---
apiVersion: v1
kind: ServiceAccount
metadata: {{- include "hook" . | nindent 2 }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: {{- include "hook" . | nindent 2 }}
rules: [{apiGroups: [""], resources: [secrets], verbs: [create]}]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {{- include "hook" . | nindent 2 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: certgen}
subjects: [{kind: ServiceAccount, name: certgen}]
