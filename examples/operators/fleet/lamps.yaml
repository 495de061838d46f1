# A Fleet that runs on two board types.
apiVersion: example.com/v1
kind: Fleet
metadata:
  name: lamps
spec:
  image: lamp:2.0
  groups:
    - {board: esp32-s3, replicas: 2}
    - {board: esp32-c3, replicas: 1}
