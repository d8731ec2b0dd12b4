{{- $name := include "willow.name" . }}
{{- $asksForZone := eq .Values.zones.from "endpoints" }}
{{- if and .Values.zones.leader (eq .Values.zones.from "none") }}
{{- fail "zones.leader needs zones: set zones.from to endpoints or podLabel" }}
{{- end }}
{{- $domain := include "willow.domain" . }}
{{- $backup := .Values.backup }}
{{- $backups := include "willow.backups" . }}
{{- /* By server-side apply, as in Helm 4, the chart cannot remove the settings of a policy that Kubernetes has chosen itself. */}}
{{- $old := lookup "apps/v1" "StatefulSet" .Release.Namespace $name }}
{{- if and $backup.restore (gt (int (dig "spec" "replicas" 0 $old)) 1) }}
{{- fail "backup.restore would stop all nodes of this release but one. It is only for a new release: see the chart's README.md" }}
{{- end }}
{{- if dig "spec" "updateStrategy" "rollingUpdate" "" $old }}
{{- range dig "metadata" "managedFields" list $old }}
{{- if eq .operation "Apply" }}
{{- fail (printf `

An older chart has made this StatefulSet. Let the new chart update its pods, and then repeat your command. No pod restarts:

  kubectl patch statefulset %s --namespace %s --type merge \
    --patch '{"spec": {"updateStrategy": {"type": "OnDelete", "rollingUpdate": null}}}'
` $name $.Release.Namespace) }}
{{- end }}
{{- end }}
{{- end }}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}
  {{- include "willow.meta" . | nindent 2 }}
spec:
  serviceName: {{ $name }}-nodes
  # Each node would restore a cluster of its own, so the others join later.
  replicas: {{ ternary .Values.nodes 1 (empty $backup.restore) }}
  # A cluster begins only when its nodes have found each other. And a lost machine must not keep the other pods from starting.
  podManagementPolicy: Parallel
  # With this policy, Kubernetes would stop nodes for an update while others are down. So updates.yaml replaces the pods.
  # The `null` removes what older charts have left here, and Kubernetes refuses.
  updateStrategy: { type: OnDelete, rollingUpdate: null }
  selector:
    matchLabels:
      {{- include "willow.selector" . | nindent 6 }}
  template:
    metadata:
      labels:
        {{- include "willow.labels" . | nindent 8 }}
        {{- with include "willow.podLabels" . }}
        {{- . | nindent 8 }}
        {{- end }}
      {{- with .Values.podAnnotations }}
      annotations:
        {{- toYaml . | nindent 8 }}
      {{- end }}
    spec:
      {{- if $asksForZone }}
      serviceAccountName: {{ $name }}-zone
      {{- end }}
      automountServiceAccountToken: false
      # Otherwise, a Service with the name `willow-server-…` would set variables that look like settings.
      enableServiceLinks: false
      # At the end, a node answers its calls for up to 10 s, and gives its leadership to another one.
      terminationGracePeriodSeconds: 30
      securityContext:
        {{- toYaml .Values.podSecurityContext | nindent 8 }}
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
      affinity:
        {{- include "willow.affinity" . | nindent 8 }}
      topologySpreadConstraints:
        {{- include "willow.spreadConstraints" . | nindent 8 }}
      {{- if $asksForZone }}
      initContainers:
      - name: zone
        {{- include "willow.container" . | nindent 8 }}
        args:
        - cluster
        - pod-zone
        - {{ $name }}-nodes
        - --pod=$(POD_UID)
        - --file=/zone/willow.toml
        - --service-account=/kubernetes
        env:
        - name: POD_UID
          valueFrom:
            fieldRef: { fieldPath: metadata.uid }
        # With the same resources, the pod keeps its quality of service, and needs no more.
        resources:
          {{- toYaml .Values.resources | nindent 10 }}
        volumeMounts:
        - { name: zone, mountPath: /zone }
        - { name: kubernetes, mountPath: /kubernetes, readOnly: true }
      {{- end }}
      containers:
      - name: willow
        {{- include "willow.container" . | nindent 8 }}
        # All nodes have the same arguments. Those about the beginning of the cluster only matter while /data is empty.
        args:
        - server
        # A volume can have a folder `lost+found`, and a backup is only restored into an empty folder.
        - --data-dir=/data/willow
        - --listen={{ .Values.listen }}:7070
        - --client-url=https://$(POD_NAME).{{ $domain }}:7070
        - --tls-cert=/certificates/clients/server.pem
        - --tls-key=/certificates/clients/server.key
        - --peer-listen={{ .Values.listen }}:7171
        - --peer-addr=$(POD_NAME).{{ $domain }}:7171
        - --peer-certs=/certificates/nodes
        {{- if $backup.restore }}
        - {{ printf "--restore=%s" $backups | quote }}
        - {{ printf "--backup=%s" $backup.restore | quote }}
        {{- else }}
        - --join={{ include "willow.addresses" (list . "" 7171) }}
        - --bootstrap
        {{- end }}
        - --admin-token-file=/access/token
        {{- if $asksForZone }}
        - --config=/zone/willow.toml
        {{- end }}
        {{- with .Values.zones.leader }}
        - {{ printf "--leader-zone=%s" . | quote }}
        {{- end }}
        {{- with .Values.rebuildAfter }}
        - --rebuild-after={{ . }}
        {{- end }}
        {{- with .Values.electionTimeout }}
        - --election-timeout={{ . }}
        {{- end }}
        {{- with $backups }}
        - {{ printf "--backup-to=%s" . | quote }}
        {{- end }}
        {{- with $backup.interval }}
        - --backup-interval={{ . }}
        {{- end }}
        {{- with $backup.retention }}
        - --backup-retention={{ . }}
        {{- end }}
        {{- if $backup.keySecret }}
        - --backup-key-file=/backup-key/key
        {{- end }}
        {{- with $backup.credentialsSecret }}
        envFrom:
        - secretRef: { name: {{ quote . }} }
        {{- end }}
        env:
        - name: POD_NAME
          valueFrom:
            fieldRef: { fieldPath: metadata.name }
        # For commands such as `kubectl exec {{ $name }}-0 -- willow cluster status`.
        {{- include "willow.connection" . | nindent 8 }}
        # For `willow access recover`.
        - name: WILLOW_SERVER_DATA_DIR
          value: /data/willow
        {{- if eq .Values.zones.from "podLabel" }}
        - name: WILLOW_SERVER_ZONE
          valueFrom:
            fieldRef: { fieldPath: "metadata.labels['topology.kubernetes.io/zone']" }
        {{- end }}
        {{- if .Values.access.issuerCA }}
        - name: WILLOW_SERVER_ISSUER_CA
          value: /issuers/ca.crt
        {{- end }}
        {{- range $setting, $value := .Values.settings }}
        - name: WILLOW_SERVER_{{ upper $setting }}
          {{- /* A large number must not become 1e+06. */}}
          value: {{ ternary (printf "%.0f" (float64 $value)) (toString $value) (kindIs "float64" $value) | quote }}
        {{- end }}
        {{- with .Values.extraEnv }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
        ports:
        - { name: clients, containerPort: 7070 }
        - { name: nodes, containerPort: 7171 }
        # A node answers when it belongs to a cluster. Before, it waits for the others, and reads its data. A restore may take a day.
        startupProbe:
          httpGet: { path: /livez, port: clients, scheme: HTTPS }
          periodSeconds: 2
          failureThreshold: {{ ternary 300 43200 (empty $backup.restore) }}
        # Only a node that hangs is restarted. One without a leader is alive, and a restart would not help.
        livenessProbe:
          httpGet: { path: /livez, port: clients, scheme: HTTPS }
          periodSeconds: 10
          timeoutSeconds: 5
          failureThreshold: 6
        # Clients get only nodes that accept writes.
        readinessProbe:
          httpGet: { path: /readyz, port: clients, scheme: HTTPS }
          periodSeconds: 2
          timeoutSeconds: 2
          failureThreshold: 2
        resources:
          {{- toYaml .Values.resources | nindent 10 }}
        volumeMounts:
        - { name: data, mountPath: /data }
        - { name: clients, mountPath: /certificates/clients, readOnly: true }
        - { name: nodes, mountPath: /certificates/nodes, readOnly: true }
        - { name: access, mountPath: /access, readOnly: true }
        {{- if $asksForZone }}
        - { name: zone, mountPath: /zone, readOnly: true }
        {{- end }}
        {{- if .Values.access.issuerCA }}
        - { name: issuers, mountPath: /issuers, readOnly: true }
        {{- end }}
        {{- if $backup.claim }}
        - { name: backups, mountPath: /backups }
        {{- end }}
        {{- if $backup.keySecret }}
        - { name: backup-key, mountPath: /backup-key, readOnly: true }
        {{- end }}
      volumes:
      - name: clients
        secret:
          secretName: {{ .Values.certificates.clients }}
          defaultMode: 0400
          items:
            {{- include "willow.files" (list . "tls-ca.pem" "server.pem" "server.key") | nindent 12 }}
      - name: nodes
        secret:
          secretName: {{ .Values.certificates.nodes }}
          defaultMode: 0400
          items:
            {{- include "willow.files" (list . "ca.pem" "node.pem" "node.key") | nindent 12 }}
      - name: access
        secret:
          secretName: {{ .Values.access.secret }}
          defaultMode: 0400
      {{- if $asksForZone }}
      - name: zone
        emptyDir: {}
      - name: kubernetes
        projected:
          sources:
          - serviceAccountToken: { path: token, expirationSeconds: 600 }
          - configMap: { name: kube-root-ca.crt, items: [{ key: ca.crt, path: ca.crt }] }
          - downwardAPI: { items: [{ path: namespace, fieldRef: { fieldPath: metadata.namespace } }] }
      {{- end }}
      {{- with .Values.access.issuerCA }}
      - name: issuers
        configMap:
          name: {{ . }}
      {{- end }}
      {{- with $backup.claim }}
      - name: backups
        persistentVolumeClaim:
          claimName: {{ quote . }}
      {{- end }}
      {{- with $backup.keySecret }}
      - name: backup-key
        secret:
          secretName: {{ quote . }}
          defaultMode: 0400
          items: [{ key: key, path: key }]
      {{- end }}
  volumeClaimTemplates:
  - metadata:
      name: data
    spec:
      accessModes: [ReadWriteOnce]
      {{- with .Values.storage.class }}
      storageClassName: {{ . }}
      {{- end }}
      resources:
        requests: { storage: {{ .Values.storage.size }} }
