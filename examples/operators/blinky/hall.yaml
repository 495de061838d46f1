# A Blinky with two boards and a period of 0.2 seconds.
apiVersion: example.com/v1
kind: Blinky
metadata:
  name: hall
spec:
  boards: 2
  period: 0.2
