# Tries the image of docs/tutorial/fleet.md on one board, once you resume it.
apiVersion: kube32.io/v1
kind: FirmwareRollout
metadata:
  name: canary
spec:
  sha256: 3ae10ca9aeb58af03fcf285892b703082485a1628b7e93fb07805aad2acb8018
  paused: true
  nodeSelector:
    kubernetes.io/hostname: attic
