# Expected on kube32: Running. hardware.kube32.io/ipc is a permission, not a counted resource.
apiVersion: v1
kind: Pod
metadata:
  name: announcer
spec:
  containers:
  - name: main
    image: wasm://embedded/echo
    resources:
      requests:
        memory: 64Ki
        hardware.kube32.io/ipc: '1'
      limits:
        memory: 64Ki
