apiVersion: sim.kube32.io/v1alpha1
kind: ContainerBehavior
metadata: {name: busy-runtime}
spec:
  match: {image: "etl:*"}
  runs:
  - {reason: CreateContainerError, message: the container name is reserved, duration: 20s}
  - {exitCode: 0}
---
apiVersion: v1
kind: Pod
metadata: {name: task}
spec:
  restartPolicy: Never
  containers:
  - {name: main, image: "etl:1"}
