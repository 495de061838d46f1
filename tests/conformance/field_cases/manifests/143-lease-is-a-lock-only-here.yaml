# Two copies of a program decide who opens a valve by creating this Lease. On a board, both would succeed.
apiVersion: coordination.k8s.io/v1
kind: Lease
metadata: {name: valve-owner}
spec: {holderIdentity: first, leaseDurationSeconds: 15}
