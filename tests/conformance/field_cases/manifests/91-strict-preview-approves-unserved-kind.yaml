# kube32 does not serve this kind.
apiVersion: v1
kind: ServiceAccount
metadata: {name: app}
