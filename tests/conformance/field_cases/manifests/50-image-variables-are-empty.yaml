apiVersion: v1
kind: Pod
metadata: {name: db}
spec:
  containers:
  - name: main
    image: postgres:16
    env: [{name: POSTGRES_PASSWORD, value: example}]
    livenessProbe:
      exec: {command: [sh, -c, 'test -n "$PGDATA"']}
      periodSeconds: 1
