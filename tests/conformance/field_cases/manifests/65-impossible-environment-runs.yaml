apiVersion: v1
kind: Pod
metadata: {name: task}
spec:
  restartPolicy: Never
  containers:
  - name: main
    image: busybox
    command: [echo, done]
    envFrom: [{configMapRef: {name: payload}}]
