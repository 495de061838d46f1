apiVersion: authorization.k8s.io/v1
kind: SubjectAccessReview
spec:
  user: system:serviceaccount:default:robot
  resourceAttributes:
    namespace: default
    verb: list
    resource: pods
