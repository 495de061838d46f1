apiVersion: storage.k8s.io/v1
kind: CSINode
metadata: {name: linux-0}
spec:
  drivers:
  - {name: disk.example.com, nodeID: linux-0, allocatable: {count: 1}}
---
apiVersion: v1
kind: PersistentVolume
metadata: {name: first}
spec:
  storageClassName: disk
  accessModes: [ReadWriteOnce]
  capacity: {storage: 1Gi}
  csi: {driver: disk.example.com, volumeHandle: first}
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: first}
spec:
  storageClassName: disk
  volumeName: first
  accessModes: [ReadWriteOnce]
  resources: {requests: {storage: 1Gi}}
---
apiVersion: v1
kind: Pod
metadata: {name: first}
spec:
  nodeSelector: {kubernetes.io/hostname: linux-0}
  volumes: [{name: data, persistentVolumeClaim: {claimName: first}}]
  containers:
  - name: main
    image: registry.example/db:1
    volumeMounts: [{name: data, mountPath: /data}]
---
apiVersion: v1
kind: PersistentVolume
metadata: {name: second}
spec:
  storageClassName: disk
  accessModes: [ReadWriteOnce]
  capacity: {storage: 1Gi}
  csi: {driver: disk.example.com, volumeHandle: second}
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: second}
spec:
  storageClassName: disk
  volumeName: second
  accessModes: [ReadWriteOnce]
  resources: {requests: {storage: 1Gi}}
---
apiVersion: v1
kind: Pod
metadata: {name: second}
spec:
  nodeSelector: {kubernetes.io/hostname: linux-0}
  volumes: [{name: data, persistentVolumeClaim: {claimName: second}}]
  containers:
  - name: main
    image: registry.example/db:1
    volumeMounts: [{name: data, mountPath: /data}]
