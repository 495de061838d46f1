apiVersion: v1
kind: Pod
metadata: {name: cruncher}
spec:
  containers:
  - name: main
    image: registry.example/cruncher:1
    resources:
      requests: {cpu: "100"}
