apiVersion: v1
kind: Pod
metadata: {name: meter}
spec:
  containers:
  - name: main
    image: registry.example/meter:1
    resources:
      requests: {cpu: 100m, memory: 64Mi}
