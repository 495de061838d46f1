# When this pod's board fails, the pod moves to the other board, where it must no longer be a DisruptionTarget.
apiVersion: v1
kind: Pod
metadata: {name: sensor}
spec:
  containers: [{name: main, image: app, resources: {requests: {memory: 16Ki}}}]
