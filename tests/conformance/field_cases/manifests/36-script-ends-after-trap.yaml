apiVersion: v1
kind: Pod
metadata: {name: worker, finalizers: [example.com/keep]}
spec:
  restartPolicy: Never
  containers:
  - name: main
    image: busybox
    command: [sh, -c, 'trap "stop=1" TERM; while [ -z "$stop" ]; do sleep 1; done; echo saved']
