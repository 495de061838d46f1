# --drain overlooks a pod that is stuck in Terminating.
apiVersion: v1
kind: Pod
metadata: {name: stuck, finalizers: [example.com/cleanup]}
spec:
  nodeName: linux-0
  containers:
  - {name: main, image: registry.example/app:1}
