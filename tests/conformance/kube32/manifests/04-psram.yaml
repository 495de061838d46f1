# Expected on kube32: Running on the control-plane node, which has a 1284 KiB PSRAM block.
apiVersion: v1
kind: Pod
metadata:
  name: frame-cache
spec:
  containers:
  - name: main
    image: wasm://embedded/echo
    resources:
      requests:
        memory: 32Ki
        esp32.io/psram: 768Ki
      limits:
        memory: 32Ki
