{{- define "hook" -}}
name: certgen
labels: {app.kubernetes.io/instance: {{ .Release.Name }}}
annotations: {helm.sh/hook: pre-install, helm.sh/hook-delete-policy: hook-succeeded}
{{- end }}
