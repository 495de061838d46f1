# Expected on kube32: later versions accept it and create the Service porch-light and the pod
#   porch-light-driver.
apiVersion: kube32.io/v1
kind: Device
metadata:
  name: porch-light
spec:
  driver: switch
  nodeSelector:
    kube32.io/board: generic
  pins:
    pin: 5
  activation: Always
