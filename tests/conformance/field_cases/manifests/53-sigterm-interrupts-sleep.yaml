apiVersion: v1
kind: Pod
metadata: {name: worker, finalizers: [example.com/keep]}
spec:
  terminationGracePeriodSeconds: 5
  containers:
  - name: plain
    image: busybox:1.36
    command: [sleep, "3600"]
  - name: trap
    image: busybox:1.36
    command: [sh, -c, 'trap "echo saved; exit 0" TERM; sleep 3600']
