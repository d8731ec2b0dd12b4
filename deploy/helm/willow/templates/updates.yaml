{{- if eq .Values.updates "automatic" }}
{{- $name := include "willow.name" . }}
# Replaces the pods of the nodes when their version or their settings change: one after the other, and only while the cluster can
# go on without them. It is ready when it has nothing to do. So `helm upgrade --wait` and `kubectl rollout status` wait for it.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ $name }}-updates
  {{- include "willow.meta" . | nindent 2 }}
spec:
  # Two of them could replace two pods at once.
  strategy: { type: Recreate }
  # Nodes with much data take minutes to start.
  progressDeadlineSeconds: 3600
  selector:
    matchLabels:
      {{- include "willow.updates" . | nindent 6 }}
  template:
    metadata:
      labels:
        {{- include "willow.updates" . | nindent 8 }}
        {{- with include "willow.podLabels" . }}
        {{- . | nindent 8 }}
        {{- end }}
      annotations:
        # Each update of the nodes begins with a new pod, which is not ready before the end.
        willow.dev/nodes: {{ include (print $.Template.BasePath "/statefulset.yaml") . | sha256sum }}
        {{- with .Values.podAnnotations }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
    spec:
      serviceAccountName: {{ $name }}-updates
      enableServiceLinks: false
      # It has nothing to finish.
      terminationGracePeriodSeconds: 1
      securityContext:
        {{- toYaml .Values.podSecurityContext | nindent 8 }}
      {{- with .Values.imagePullSecrets }}
      imagePullSecrets:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.nodeSelector }}
      nodeSelector:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.tolerations }}
      tolerations:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.affinity.nodeAffinity }}
      affinity:
        nodeAffinity:
          {{- toYaml . | nindent 10 }}
      {{- end }}
      containers:
      - name: updates
        {{- include "willow.container" . | nindent 8 }}
        args: [cluster, update-pods, {{ $name }}, "--listen-when-done={{ .Values.listen }}:7272"]
        env:
        {{- include "willow.connection" . | nindent 8 }}
        ports:
        - { name: done, containerPort: 7272 }
        readinessProbe:
          tcpSocket: { port: done }
          initialDelaySeconds: 5
          periodSeconds: 5
        resources:
          requests: { cpu: 10m, memory: 32Mi }
          limits: { memory: 128Mi }
        volumeMounts:
        - { name: clients, mountPath: /certificates/clients, readOnly: true }
        - { name: access, mountPath: /access, readOnly: true }
      volumes:
      - name: clients
        secret:
          secretName: {{ .Values.certificates.clients }}
          defaultMode: 0400
          items:
            {{- include "willow.files" (list . "tls-ca.pem") | nindent 12 }}
      - name: access
        secret:
          secretName: {{ .Values.access.secret }}
          defaultMode: 0400
---
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ $name }}-updates
  {{- include "willow.meta" . | nindent 2 }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: {{ $name }}-updates
  {{- include "willow.meta" . | nindent 2 }}
{{- $pods := list }}
{{- range until (int .Values.nodes) }}
{{- $pods = append $pods (printf "%s-%d" $name .) }}
{{- end }}
rules:
- { apiGroups: [apps], resources: [statefulsets], resourceNames: [{{ $name }}], verbs: [get] }
- { apiGroups: [""], resources: [pods], resourceNames: [{{ join ", " $pods }}], verbs: [get, delete] }
- { apiGroups: [""], resources: [pods/eviction], resourceNames: [{{ join ", " $pods }}], verbs: [create] }
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: {{ $name }}-updates
  {{- include "willow.meta" . | nindent 2 }}
roleRef: { apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ $name }}-updates }
subjects:
- { kind: ServiceAccount, name: {{ $name }}-updates, namespace: {{ .Release.Namespace }} }
{{- end }}
