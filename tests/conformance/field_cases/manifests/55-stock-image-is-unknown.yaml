apiVersion: v1
kind: Pod
metadata: {name: stock}
spec:
  restartPolicy: Never
  containers:
  - name: a-no-bash
    image: alpine:3.20
    command: [/bin/bash, -c, echo hello]
  - name: b-no-directory
    image: busybox:1.36
    command: [sh, -c, echo done > /output/result]
    volumeMounts: [{name: output, mountPath: /ouptut}]
  - name: c-no-source
    image: debian:12
    command: [sh, -c, 'echo A=1 > /tmp/settings; source /tmp/settings']
  volumes: [{name: output, emptyDir: {}}]
