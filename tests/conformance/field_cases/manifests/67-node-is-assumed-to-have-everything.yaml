apiVersion: v1
kind: Pod
metadata: {name: builder}
spec:
  containers:
  - name: main
    image: builder:1
    volumeMounts: [{name: docker, mountPath: /var/run/docker.sock}]
  volumes:
  - {name: docker, hostPath: {path: /var/run/docker.sock, type: Socket}}
