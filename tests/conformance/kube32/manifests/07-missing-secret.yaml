# Expected on kube32: Pending, with the container waiting in CreateContainerConfigError. It starts
#   within about 10 s of the Secret being created.
apiVersion: v1
kind: Pod
metadata:
  name: uplink
spec:
  containers:
  - name: main
    image: wasm://embedded/echo
    env:
    - name: KEY
      valueFrom:
        secretKeyRef:
          name: uplink-key
          key: key
    resources:
      requests:
        memory: 64Ki
      limits:
        memory: 64Ki
