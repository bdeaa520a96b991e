{{/* Short enough for the labels that Kubernetes makes from a StatefulSet's name. */}}
{{- define "handfast.name" -}}
{{- $name := .Release.Name -}}
{{- if not (contains "handfast" $name) }}{{ $name = printf "%s-handfast" $name }}{{ end -}}
{{- if gt (len $name) 52 }}{{ fail "the release's name is too long: use 43 characters" }}{{ end -}}
{{- $name -}}
{{- end }}

{{- define "handfast.selector" -}}
app.kubernetes.io/name: handfast
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end }}

{{- define "handfast.labels" -}}
{{ include "handfast.selector" . }}
app.kubernetes.io/managed-by: {{ .Release.Service }}
helm.sh/chart: {{ .Chart.Name }}-{{ .Chart.Version }}
{{- end }}

{{- define "handfast.scheme" -}}
{{ if .Values.tls.secretName }}https{{ else }}http{{ end }}
{{- end }}

{{/* The arguments of a node. Kubernetes fills in $(POD_NAME). */}}
{{- define "handfast.arguments" -}}
{{- $secrets := "/run/secrets/handfast" -}}
- serve
- --config=/etc/handfast/handfast.toml
- --listen=0.0.0.0:7400
- --set=stop_grace_ms={{ int .Values.stopGraceMs }}
{{- range $name, $role := .Values.tokens }}
{{- if $role }}
- --set=auth.tokens.{{ $name }}.role={{ $role }}
- --set=auth.tokens.{{ $name }}.token_file={{ $secrets }}/{{ $name }}.token
{{- end }}
{{- end }}
{{- if .Values.tls.secretName }}
- --set=tls.cert_file=/run/secrets/tls/tls.crt
- --set=tls.key_file=/run/secrets/tls/tls.key
{{- end }}
{{- if .Values.store.url }}
{{- if regexMatch "://[^/@]*:[^/@]*@|[?&]password=" .Values.store.url }}
{{- fail "store.url has a password: put it into the Secret, as store.password" }}
{{- end }}
{{- $domain := printf "%s-nodes.%s.svc" (include "handfast.name" .) .Release.Namespace }}
- {{ printf "--store=%s" .Values.store.url | quote }}
- --set=store.secret_file={{ $secrets }}/store.password
- --set=store.subjects_key_file={{ $secrets }}/subjects.key
- --set=node_name=$(POD_NAME)
- --set=advertise={{ include "handfast.scheme" . }}://$(POD_NAME).{{ $domain }}:7400
{{- if .Values.tls.secretName }}
- --set=tls.ca_file=/run/secrets/tls/ca.crt
{{- end }}
{{- else }}
# Not the volume's top, which belongs to root.
- --data-dir=/var/lib/handfast/handfast-data
{{- end }}
{{- end }}
