{{- if .Values.serviceAccount.create -}}
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ include "handfast.serviceAccount" . | quote }}
  {{- include "handfast.metadata" (list . .Values.serviceAccount) | nindent 2 }}
automountServiceAccountToken: {{ include "handfast.automountToken" . }}
{{- end }}
