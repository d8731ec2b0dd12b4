{{- $name := include "willow.name" . }}
# For clients that need one name. Clients that know all three nodes go on faster if one fails.
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}
  {{- include "willow.meta" . | nindent 2 }}
  {{- with .Values.service.annotations }}
  annotations:
    {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  type: {{ .Values.service.type }}
  selector:
    {{- include "willow.selector" . | nindent 4 }}
  ports:
  - { name: clients, port: 7070, targetPort: clients }
---
# Gives each node a name of its own.
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}-nodes
  {{- include "willow.meta" . | nindent 2 }}
    # So that Prometheus takes the nodes from this Service only.
    app.kubernetes.io/component: nodes
spec:
  clusterIP: None
  # The nodes have to find each other before they are ready.
  publishNotReadyAddresses: true
  selector:
    {{- include "willow.selector" . | nindent 4 }}
  ports:
  - { name: clients, port: 7070, targetPort: clients }
  - { name: nodes, port: 7171, targetPort: nodes }
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ $name }}
  {{- include "willow.meta" . | nindent 2 }}
spec:
  # Most of the nodes must work. Of five, two could go, but then the next failure would stop the cluster.
  maxUnavailable: 1
  selector:
    matchLabels:
      {{- include "willow.selector" . | nindent 6 }}
{{- if .Values.networkPolicy.enabled }}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ $name }}
  {{- include "willow.meta" . | nindent 2 }}
spec:
  podSelector:
    matchLabels:
      {{- include "willow.selector" . | nindent 6 }}
  policyTypes: [Ingress]
  ingress:
  - from:
    - podSelector:
        matchLabels:
          {{- include "willow.selector" . | nindent 10 }}
    ports:
    - { port: nodes }
    - { port: clients }
  - ports:
    - { port: clients }
    {{- with .Values.networkPolicy.clients }}
    from:
    - podSelector:
        matchLabels:
          {{- include "willow.updates" $ | nindent 10 }}
    {{- if $.Values.push }}
    - podSelector:
        matchLabels:
          {{- include "willow.push" $ | nindent 10 }}
    {{- end }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
{{- end }}
