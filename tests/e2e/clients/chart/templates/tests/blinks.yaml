apiVersion: v1
kind: Pod
metadata:
  name: {{ .Release.Name }}-blinks
  annotations:
    helm.sh/hook: test
    helm.sh/hook-delete-policy: before-hook-creation
    sim.kube32.io/run-seconds: "0"
    sim.kube32.io/exit-code: {{ .Values.testExitCode | quote }}
    sim.kube32.io/log: it blinks
spec:
  restartPolicy: Never
  containers:
  - name: blinks
    image: check:1
