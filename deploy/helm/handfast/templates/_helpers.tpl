{{/* Short enough for the labels that Kubernetes makes from a StatefulSet's name. */}}
{{- define "handfast.name" -}}
{{- $name := .Release.Name -}}
{{- if not (contains "handfast" $name) }}{{ $name = printf "%s-handfast" $name }}{{ end -}}
{{- $name = default $name .Values.fullnameOverride -}}
{{- if not (regexMatch "^[a-z]([-a-z0-9]{0,50}[a-z0-9])?$" $name) -}}
{{- fail (printf "%s is too long, or no name for a Service: set fullnameOverride" $name) -}}
{{- end -}}
{{- $name -}}
{{- end }}

{{- define "handfast.selector" -}}
app.kubernetes.io/name: handfast
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end }}

{{/* Takes the context, and an object's own `labels` and `annotations`. No value changes a label
that a selector needs. */}}
{{- define "handfast.metadata" -}}
{{- $ := first . -}}
{{- $own := last . -}}
{{- $labels := include "handfast.selector" $ | fromYaml -}}
{{- $chart := printf "%s-%s" $.Chart.Name $.Chart.Version -}}
{{- $helm := dict "app.kubernetes.io/managed-by" $.Release.Service "helm.sh/chart" $chart -}}
labels: {{- merge $labels $helm (default dict $own.labels) $.Values.commonLabels | toYaml | nindent 2 }}
{{- with merge dict (default dict $own.annotations) $.Values.commonAnnotations }}
annotations: {{- toYaml . | nindent 2 }}
{{- end }}
{{- end }}

{{- define "handfast.serviceAccount" -}}
{{- $account := .Values.serviceAccount -}}
{{- default (ternary (include "handfast.name" .) "" $account.create) $account.name -}}
{{- end }}

{{/* Whether the pods get their account's token. A node does not start if a file is missing. */}}
{{- define "handfast.automountToken" -}}
{{- $directory := "/run/secrets/kubernetes.io/serviceaccount" -}}
{{- $settings := printf "%s\n%s" .Values.config (toYaml .Values.env) -}}
{{- $isNamed := regexMatch (printf "(?m)^[^#\n]*%s" $directory) $settings -}}
{{- $isNeeded := and $isNamed (not (contains $directory (toYaml .Values.extraVolumeMounts))) -}}
{{- $given := .Values.serviceAccount.automountToken -}}
{{- if and $isNeeded (kindIs "bool" $given) (not $given) -}}
{{- fail "the settings name a file of the service account: set serviceAccount.automountToken to true" -}}
{{- end -}}
{{- or $given $isNeeded -}}
{{- end }}

{{/* The roles of the tokens, by their names. */}}
{{- define "handfast.tokens" -}}
{{- $tokens := dict -}}
{{- if .Values.serviceMonitor.enabled }}{{ $_ := set $tokens "monitor" "metrics" }}{{ end -}}
{{- range $name, $role := .Values.tokens }}
{{- if $role }}{{ $_ := set $tokens $name $role }}{{ end }}
{{- end }}
{{- toYaml $tokens -}}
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
{{- range $name, $role := include "handfast.tokens" . | fromYaml }}
- --set=auth.tokens.{{ $name }}.role={{ $role }}
- --set=auth.tokens.{{ $name }}.token_file={{ $secrets }}/{{ $name }}.token
{{- end }}
{{- if .Values.tls.secretName }}
- --set=tls.cert_file=/run/secrets/tls/tls.crt
- --set=tls.key_file=/run/secrets/tls/tls.key
{{- else if .Values.tls.allowPlainText }}
- --set=allow_remote_without_tls=true
{{- else if include "handfast.tokens" . | fromYaml }}
{{- fail "tokens would cross the network in plain text: set tls.secretName, or tls.allowPlainText if a mesh encrypts the traffic" }}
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
