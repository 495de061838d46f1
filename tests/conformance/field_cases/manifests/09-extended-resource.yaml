apiVersion: v1
kind: Pod
metadata: {name: trainer}
spec:
  containers:
  - name: main
    image: registry.example/trainer:1
    resources:
      limits: {example.com/gpu: "1"}
