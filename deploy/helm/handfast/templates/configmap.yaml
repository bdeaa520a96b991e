apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "handfast.name" . }}
  labels: {{- include "handfast.labels" . | nindent 4 }}
data:
  handfast.toml: {{ .Values.config | quote }}
