apiVersion: batch/v1
kind: Job
metadata:
  name: {{ .Release.Name }}-prepare
  annotations:
    helm.sh/hook: pre-install,pre-upgrade
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
spec:
  completions: 1
  backoffLimit: 0
  template:
    metadata:
      annotations:
        sim.kube32.io/run-seconds: "0"
    spec:
      restartPolicy: Never
      containers:
      - name: prepare
        image: prepare:1
