# Expected on kube32: Running on esp32-node-01 in kube32's host simulator. Physical boards have
#   other default names.
apiVersion: v1
kind: Pod
metadata:
  name: anchored
spec:
  nodeSelector:
    kubernetes.io/hostname: esp32-node-01
  containers:
  - name: main
    image: wasm://embedded/echo
    resources:
      requests:
        memory: 64Ki
      limits:
        memory: 64Ki
