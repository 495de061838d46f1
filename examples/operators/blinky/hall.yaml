# Two boards in the hall, blinking every fifth of a second.
apiVersion: example.com/v1
kind: Blinky
metadata:
  name: hall
spec:
  boards: 2
  period: 0.2
