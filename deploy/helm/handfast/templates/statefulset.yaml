{{- $name := include "handfast.name" . -}}
{{- $cluster := .Values.store.url -}}
{{- $scheme := include "handfast.scheme" . | upper -}}
{{- $image := required "set image: build it from deploy/Dockerfile" .Values.image -}}
{{- $secret := .Values.secretName -}}
{{- if or $cluster (include "handfast.tokens" . | fromYaml) -}}
{{- $_ := required "set secretName: a Secret with the tokens" $secret -}}
{{- end -}}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}
  {{- include "handfast.metadata" (list . dict) | nindent 2 }}
spec:
  serviceName: {{ $name }}-nodes
  podManagementPolicy: Parallel
  {{- if $cluster }}
  replicas: {{ int .Values.store.nodes }}
  # A restarted node has a new address, and name servers commonly keep the old one for 30 s.
  # The owner must reach it to hand over.
  minReadySeconds: 35
  {{- else }}
  replicas: 1
  {{- end }}
  selector:
    matchLabels: {{- include "handfast.selector" . | nindent 6 }}
  template:
    metadata:
      # Most settings are read only at the start, so a change must replace the pods.
      {{- $notes := merge (dict "checksum/config" (sha256sum .Values.config)) .Values.podAnnotations }}
      {{- $own := dict "labels" .Values.podLabels "annotations" $notes }}
      {{- include "handfast.metadata" (list . $own) | nindent 6 }}
    spec:
      # An owner may wait `stop_grace_ms` three times: to hand over, to close, and to forward.
      terminationGracePeriodSeconds: {{ add 20 (div (mul 3 .Values.stopGraceMs) 1000) }}
      {{- with include "handfast.serviceAccount" . }}
      serviceAccountName: {{ quote . }}
      {{- end }}
      automountServiceAccountToken: {{ include "handfast.automountToken" . }}
      enableServiceLinks: false
      securityContext: {{- toYaml .Values.podSecurityContext | nindent 8 }}
      {{- $passed := list "imagePullSecrets" "initContainers" "hostAliases" "dnsConfig" }}
      {{- $placing := list "priorityClassName" "nodeSelector" "tolerations" }}
      {{- range concat $passed $placing (list "topologySpreadConstraints") }}
      {{- if get $.Values . }}
      {{ . }}: {{- get $.Values . | toYaml | nindent 8 }}
      {{- end }}
      {{- end }}
      {{- if .Values.affinity }}
      affinity: {{- toYaml .Values.affinity | nindent 8 }}
      {{- else if $cluster }}
      affinity:
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector:
                  matchLabels: {{- include "handfast.selector" . | nindent 20 }}
      {{- end }}
      containers:
        - name: handfast
          image: {{ quote $image }}
          imagePullPolicy: {{ .Values.imagePullPolicy }}
          args: {{- include "handfast.arguments" . | nindent 12 }}
          env:
            - name: POD_NAME
              valueFrom:
                fieldRef:
                  fieldPath: metadata.name
            {{- with .Values.env }}{{ toYaml . | nindent 12 }}{{ end }}
          {{- with .Values.envFrom }}
          envFrom: {{- toYaml . | nindent 12 }}
          {{- end }}
          ports:
            - name: api
              containerPort: 7400
          startupProbe:
            httpGet: { path: /healthz, port: api, scheme: {{ $scheme }} }
            {{- toYaml .Values.startupProbe | nindent 12 }}
          # Not /readyz: a restart fixes no store, and a fenced node must wait for an operator.
          livenessProbe:
            httpGet: { path: /healthz, port: api, scheme: {{ $scheme }} }
            {{- toYaml .Values.livenessProbe | nindent 12 }}
          readinessProbe:
            httpGet: { path: /readyz, port: api, scheme: {{ $scheme }} }
            {{- toYaml .Values.readinessProbe | nindent 12 }}
          {{- if $cluster }}
          # The Service sends new connections for a moment after the pod was told to stop.
          lifecycle:
            preStop:
              exec:
                command: [sleep, "5"]
          {{- end }}
          resources: {{- toYaml .Values.resources | nindent 12 }}
          securityContext: {{- toYaml .Values.securityContext | nindent 12 }}
          volumeMounts:
            - { name: config, mountPath: /etc/handfast, readOnly: true }
            {{- if $secret }}
            - { name: secrets, mountPath: /run/secrets/handfast, readOnly: true }
            {{- end }}
            {{- if .Values.tls.secretName }}
            - { name: tls, mountPath: /run/secrets/tls, readOnly: true }
            {{- end }}
            - { name: data, mountPath: /var/lib/handfast }
            - { name: scratch, mountPath: /tmp }
            {{- with .Values.extraVolumeMounts }}{{ toYaml . | nindent 12 }}{{ end }}
        {{- with .Values.extraContainers }}{{ toYaml . | nindent 8 }}{{ end }}
      volumes:
        - name: config
          configMap:
            name: {{ $name }}
        # The files belong to root, and the node reads them through `fsGroup`: 288 is 0440.
        {{- with $secret }}
        - name: secrets
          secret:
            secretName: {{ quote . }}
            defaultMode: 288
        {{- end }}
        {{- with .Values.tls.secretName }}
        - name: tls
          secret:
            secretName: {{ quote . }}
            defaultMode: 288
        {{- end }}
        - name: scratch
          emptyDir: {}
        {{- if $cluster }}
        # Only the working directory: all state is in the store.
        - name: data
          emptyDir: {}
        {{- end }}
        {{- with .Values.extraVolumes }}{{ toYaml . | nindent 8 }}{{ end }}
  {{- if not $cluster }}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.volume.storageClassName }}
        storageClassName: {{ quote . }}
        {{- end }}
        resources:
          requests:
            storage: {{ quote .Values.volume.size }}
  {{- end }}
