{{- range $name, $push := .Values.push }}
{{- $labels := merge (dict "app.kubernetes.io/component" $name) (include "willow.push" $ | fromYaml) }}
{{- $grace := int (dig "graceSeconds" 60 $push) }}
{{- $secrets := pick $push "tokenSecret" "signingSecret" "headersSecret" "caSecret" }}
{{- $mounts := dict "tokenSecret" "access" "signingSecret" "signing" "headersSecret" "request" "caSecret" "receiver" }}
---
# Posts the items of a queue to a URL. The copies are independent: if one fails, the others get its items when their leases expire.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ include "willow.name" $ }}-push-{{ $name }}
  {{- include "willow.meta" $ | nindent 2 }}
spec:
  replicas: {{ dig "replicas" 2 $push }}
  selector:
    matchLabels:
      {{- toYaml $labels | nindent 6 }}
  template:
    metadata:
      labels:
        {{- toYaml $labels | nindent 8 }}
        {{- with include "willow.podLabels" $ }}
        {{- . | nindent 8 }}
        {{- end }}
      {{- with $.Values.podAnnotations }}
      annotations:
        {{- toYaml . | nindent 8 }}
      {{- end }}
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false
      # The worker exits at most 10 s after its grace period.
      terminationGracePeriodSeconds: {{ add $grace 15 }}
      securityContext:
        {{- toYaml $.Values.podSecurityContext | nindent 8 }}
      {{- with $.Values.imagePullSecrets }}
      imagePullSecrets:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with $.Values.nodeSelector }}
      nodeSelector:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with $.Values.tolerations }}
      tolerations:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with $.Values.affinity.nodeAffinity }}
      affinity:
        nodeAffinity:
          {{- toYaml . | nindent 10 }}
      {{- end }}
      topologySpreadConstraints:
      - topologyKey: kubernetes.io/hostname
        maxSkew: 1
        whenUnsatisfiable: ScheduleAnyway
        labelSelector:
          matchLabels:
            {{- toYaml $labels | nindent 12 }}
      containers:
      - name: push
        {{- include "willow.container" $ | nindent 8 }}
        args:
        - item
        - work
        - {{ $push.queue | quote }}
        - {{ printf "--url=%s" $push.url | quote }}
        - --concurrency={{ dig "concurrency" 50 $push }}
        - --grace={{ $grace }}s
        {{- if $push.signingSecret }}
        - --secret-file=/signing/secrets
        {{- end }}
        {{- if $push.headersSecret }}
        - --header-file=/request/headers
        {{- end }}
        {{- if $push.caSecret }}
        - --url-ca-file=/receiver/ca.crt
        {{- end }}
        {{- if $push.tasks }}
        - --tasks
        {{- end }}
        {{- range $push.extraArgs }}
        - {{ quote . }}
        {{- end }}
        env:
        {{- include "willow.connection" $ | nindent 8 }}
        resources:
          {{- $resources := dict "requests" (dict "cpu" "100m" "memory" "64Mi") "limits" (dict "memory" "512Mi") }}
          {{- toYaml ($push.resources | default $resources) | nindent 10 }}
        volumeMounts:
        - { name: clients, mountPath: /certificates/clients, readOnly: true }
        {{- range $value, $_ := $secrets }}
        - { name: {{ get $mounts $value }}, mountPath: /{{ get $mounts $value }}, readOnly: true }
        {{- end }}
      volumes:
      - name: clients
        secret:
          secretName: {{ $.Values.certificates.clients }}
          defaultMode: 0400
          items:
            {{- include "willow.files" (list $ "tls-ca.pem") | nindent 12 }}
      {{- $keys := dict "tokenSecret" "token" "signingSecret" "secrets" "headersSecret" "headers" "caSecret" "ca.crt" }}
      {{- range $value, $secret := $secrets }}
      - name: {{ get $mounts $value }}
        secret:
          secretName: {{ quote $secret }}
          defaultMode: 0400
          items: [{ key: {{ get $keys $value }}, path: {{ get $keys $value }} }]
      {{- end }}
{{- end }}
