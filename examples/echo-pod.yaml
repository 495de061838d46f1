# A pod for the example kubelet. `kubectl run` cannot create it, because kubectl rejects wasm:// image names.
apiVersion: v1
kind: Pod
metadata:
  name: echo
spec:
  containers:
    - name: echo
      image: wasm://embedded/echo
