# Installs the image of docs/tutorial/fleet.md on the simulated boards.
apiVersion: kube32.io/v1
kind: FirmwareRollout
metadata:
  name: v2
spec:
  sha256: 3ae10ca9aeb58af03fcf285892b703082485a1628b7e93fb07805aad2acb8018
  nodeSelector:
    kube32.io/simulator: "true"
