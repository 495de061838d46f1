# Expected on kube32: accepted. Running if its node has a microSD card, otherwise Failed with reason
#   CapabilityAdmissionFailed.
apiVersion: v1
kind: Pod
metadata:
  name: diary
spec:
  volumes:
  - name: card
    kube32.io/sd:
      claim: diary
  containers:
  - name: main
    image: wasm://embedded/echo
    resources:
      requests:
        memory: 64Ki
      limits:
        memory: 64Ki
