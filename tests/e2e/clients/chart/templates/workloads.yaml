apiVersion: v1
kind: Service
metadata:
  name: {{ .Release.Name }}
spec:
  selector: {{- include "lamp.selector" . | nindent 4 }}
  ports:
  - name: http
    port: 80
    targetPort: http
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ .Release.Name }}
  labels: {{- include "lamp.labels" . | nindent 4 }}
spec:
  replicas: {{ .Values.replicas }}
  selector:
    matchLabels: {{- include "lamp.selector" . | nindent 6 }}
  template:
    metadata:
      labels: {{- include "lamp.selector" . | nindent 8 }}
      annotations:
        checksum/settings: {{ include (print $.Template.BasePath "/settings.yaml") . | sha256sum }}
    spec:
      serviceAccountName: {{ .Release.Name }}
      containers:
      - name: led
        image: {{ .Values.image }}
        {{- if .Values.crashes }}
        command: [sh, -c, exit 1]
        readinessProbe:
          httpGet:
            port: http
        {{- end }}
        ports:
        - name: http
          containerPort: 80
        envFrom:
        - configMapRef:
            name: {{ .Release.Name }}
        resources:
          requests:
            memory: {{ .Values.memory }}
---
apiVersion: apps/v1
kind: DaemonSet
metadata:
  name: {{ .Release.Name }}-agent
spec:
  selector:
    matchLabels:
      app: {{ .Release.Name }}-agent
  template:
    metadata:
      labels:
        app: {{ .Release.Name }}-agent
    spec:
      containers:
      - name: agent
        image: agent:1
        resources:
          requests:
            memory: {{ .Values.memory }}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ .Release.Name }}
spec:
  minAvailable: 1
  selector:
    matchLabels: {{- include "lamp.selector" . | nindent 6 }}
