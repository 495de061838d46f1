# Expected on kube32: the pod is accepted and becomes Failed with reason ErrImagePull. The
#   StatefulSet is refused because the kind is not served (404).
apiVersion: v1
kind: Pod
metadata:
  name: web-server
spec:
  containers:
  - name: main
    image: nginx:1.27
    resources:
      requests:
        memory: 16Ki
      limits:
        memory: 16Ki
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: ledger
spec:
  serviceName: ledger
  selector:
    matchLabels:
      app: ledger
  template:
    metadata:
      labels:
        app: ledger
    spec:
      containers:
      - name: main
        image: wasm://embedded/echo
        resources:
          requests:
            memory: 16Ki
          limits:
            memory: 16Ki
