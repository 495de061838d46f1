# Expected on kube32: a pod list with inlineImages=omit does not contain the payload. Later versions
#   store kube32.io/wasm-size "41" and kube32.io/wasm-sha256
#   136014c31fbcf3ccdba4b7ace2c8bbfd6833e3f9e72edec06c96ba40ecd00525 instead, and serve the module
#   by that digest.
apiVersion: v1
kind: Pod
metadata:
  name: no-op
  annotations:
    kube32.io/wasm-base64: AGFzbQEAAAABBAFgAAADAgEABQMBAAEHCgEGX3N0YXJ0AAAKBAECAAs=
spec:
  restartPolicy: Never
  containers:
  - name: main
    image: wasm://inline/no-op
    resources:
      requests:
        memory: 64Ki
      limits:
        memory: 64Ki
