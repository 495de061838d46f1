apiVersion: v1
kind: Pod
metadata: {name: slow}
spec:
  containers:
  - name: main
    image: busybox:1.36
    command: [sh, -c, sleep 60; touch /ready; sleep 3600]
    readinessProbe:
      exec: {command: [cat, /ready]}
---
apiVersion: v1
kind: Pod
metadata: {name: setup}
spec:
  initContainers:
  - name: check
    image: busybox:1.36
    command: [sh, -c, df; exit 1]
  containers:
  - {name: main, image: registry.example/app:1}
