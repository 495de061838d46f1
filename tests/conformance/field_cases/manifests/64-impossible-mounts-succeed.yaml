apiVersion: v1
kind: ConfigMap
metadata: {name: settings}
data: {app.conf: "mode=fast\n"}
---
apiVersion: v1
kind: Secret
metadata: {name: password}
stringData: {password: example}
---
apiVersion: v1
kind: Pod
metadata: {name: task}
spec:
  restartPolicy: Never
  containers:
  - name: main
    image: busybox
    command: [cat, /etc/app/app.conf]
    volumeMounts:
    - {name: settings, mountPath: /etc/app}
    - {name: password, mountPath: /etc/app/password, subPath: password}
  volumes:
  - {name: settings, configMap: {name: settings}}
  - {name: password, secret: {secretName: password}}
