apiVersion: apps/v1
kind: Deployment
metadata:
  {{- include "deployments.meta" . | nindent 2 }}
  namespace: {{ .Release.Namespace }}
spec:
  replicas: {{ .Values.replicas }}
  selector:
    matchLabels:
      {{- include "deployments.selector" . | nindent 6 }}
  template:
    metadata:
      labels:
        {{- include "deployments.labels" . | nindent 8 }}
      {{- with .Values.podAnnotations }}
      annotations:
        {{- toYaml . | nindent 8 }}
      {{- end }}
    spec:
      serviceAccountName: {{ include "deployments.name" . }}
      enableServiceLinks: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        fsGroup: 65532
        seccompProfile: { type: RuntimeDefault }
      {{- with .Values.imagePullSecrets }}
      imagePullSecrets:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.priorityClassName }}
      priorityClassName: {{ . }}
      {{- end }}
      {{- with .Values.nodeSelector }}
      nodeSelector:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.tolerations }}
      tolerations:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      topologySpreadConstraints:
      # If a machine fails, the others go on. But some clusters have only one.
      - topologyKey: kubernetes.io/hostname
        maxSkew: 1
        whenUnsatisfiable: ScheduleAnyway
        labelSelector:
          matchLabels:
            {{- include "deployments.selector" . | nindent 12 }}
      containers:
      - name: controller
        image: "{{ .Values.image.repository }}:{{ .Values.image.tag | default .Chart.AppVersion }}"
        imagePullPolicy: {{ .Values.image.pullPolicy }}
        args:
        - --willow={{ include "deployments.servers" . }}
        {{- if .Values.willow.caSecret }}
        - --willow-ca-file=/certs
        {{- end }}
        {{- if .Values.willow.tokenSecret }}
        - --willow-token-file=/token/token
        {{- end }}
        - --cluster={{ .Values.cluster }}
        - --queue={{ .Values.queue }}
        {{- range .Values.tolerate }}
        - {{ printf "--tolerate=%s" . | quote }}
        {{- end }}
        - --metrics={{ .Values.metrics.listen | default "0" }}
        ports:
        - { name: probes, containerPort: 8081 }
        {{- with .Values.metrics.listen }}
        - { name: metrics, containerPort: {{ regexFind "[0-9]+$" . }} }
        {{- end }}
        livenessProbe:
          httpGet: { path: /healthz, port: probes }
        # A replica is ready if Willow accepts its token.
        readinessProbe:
          httpGet: { path: /readyz, port: probes }
          timeoutSeconds: 5
        resources:
          {{- toYaml .Values.resources | nindent 10 }}
        securityContext:
          allowPrivilegeEscalation: false
          readOnlyRootFilesystem: true
          capabilities: { drop: [ALL] }
        volumeMounts:
        {{- if .Values.willow.caSecret }}
        - { name: ca, mountPath: /certs, readOnly: true }
        {{- end }}
        {{- if .Values.willow.tokenSecret }}
        - { name: token, mountPath: /token, readOnly: true }
        {{- end }}
      volumes:
      {{- with .Values.willow.caSecret }}
      # Only the CA, because the secret also has the key of the servers. cert-manager calls it ca.crt.
      - name: ca
        projected:
          defaultMode: 0400
          sources:
          - secret: { name: {{ . }}, items: [{ key: tls-ca.pem, path: tls-ca.pem }], optional: true }
          - secret: { name: {{ . }}, items: [{ key: ca.crt, path: ca.crt }], optional: true }
      {{- end }}
      {{- with .Values.willow.tokenSecret }}
      - name: token
        secret:
          secretName: {{ . }}
          defaultMode: 0400
      {{- end }}
{{- if gt (int .Values.replicas) 1 }}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  {{- include "deployments.meta" . | nindent 2 }}
  namespace: {{ .Release.Namespace }}
spec:
  maxUnavailable: 1
  # A replica that does not work must not stop the maintenance of machines.
  unhealthyPodEvictionPolicy: AlwaysAllow
  selector:
    matchLabels:
      {{- include "deployments.selector" . | nindent 6 }}
{{- end }}
{{- if .Values.metrics.podMonitor }}
{{- if not .Values.metrics.listen }}
{{- fail "metrics.podMonitor needs an address for the metrics, so set metrics.listen, for example to `:8080`" }}
{{- end }}
---
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  {{- include "deployments.meta" . | nindent 2 }}
    {{- with .Values.metrics.labels }}{{ toYaml . | nindent 4 }}{{ end }}
  namespace: {{ .Release.Namespace }}
spec:
  selector:
    matchLabels:
      {{- include "deployments.selector" . | nindent 6 }}
  podMetricsEndpoints:
  - { port: metrics }
{{- end }}
