apiVersion: v1
kind: Secret
metadata: {name: tls}
stringData: {key: example}
---
apiVersion: v1
kind: Pod
metadata: {name: nonroot}
spec:
  restartPolicy: Never
  securityContext: {runAsUser: 1000}
  containers:
  - name: chown
    image: busybox:1.36
    command: [chown, -R, "1000:1000", /data]
    volumeMounts: [{name: data, mountPath: /data}]
  - name: read
    image: busybox:1.36
    command: [cat, /tls/key]
    volumeMounts: [{name: tls, mountPath: /tls}]
  volumes:
  - {name: data, emptyDir: {}}
  - {name: tls, secret: {secretName: tls, defaultMode: 0400}}
