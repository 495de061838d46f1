apiVersion: batch/v1
kind: Job
metadata: {name: setup}
spec:
  template:
    spec:
      restartPolicy: OnFailure
      containers:
      - name: main
        image: registry.example/task:1
        command: [echo, done]
