apiVersion: v1
kind: Pod
metadata: {name: app}
spec:
  initContainers:
  - name: agent
    image: registry.example/agent:1
    command: [cp, /tmp/agent.jar, /shared/]
    volumeMounts: [{name: shared, mountPath: /shared}]
  containers:
  - name: main
    image: registry.example/app:1
    volumeMounts: [{name: shared, mountPath: /shared}]
  volumes: [{name: shared, emptyDir: {}}]
