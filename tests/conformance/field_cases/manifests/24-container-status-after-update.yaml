apiVersion: v1
kind: Pod
metadata: {name: app}
spec:
  containers:
  - name: main
    image: registry.example/app:1
    resources:
      requests: {cpu: 100m}
