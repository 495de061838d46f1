apiVersion: v1
kind: Pod
metadata: {name: latin}
spec:
  restartPolicy: Never
  containers:
  - {name: main, image: busybox, command: [sh, -c, 'printf "caf\351\n"']}
