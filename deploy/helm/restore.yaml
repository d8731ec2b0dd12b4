# Restores a backup file into the volume of the first node. README.md of the chart says how to use it.
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  # The StatefulSet takes the claim with this name. It begins with `data-`, and ends with the name of the first pod.
  name: data-willow-0
  # By these, you find the claims of a release.
  labels: { app.kubernetes.io/name: willow, app.kubernetes.io/instance: willow }
spec:
  accessModes: [ReadWriteOnce]
  resources:
    requests: { storage: 10Gi }
---
apiVersion: v1
kind: Pod
metadata:
  name: willow-restore
spec:
  automountServiceAccountToken: false
  securityContext:
    runAsNonRoot: true
    runAsUser: 65532
    runAsGroup: 65532
    fsGroup: 65532
    seccompProfile: { type: RuntimeDefault }
  containers:
  # Fails, and is started again, until the whole backup is there.
  - name: willow
    image: willow:0.3.0
    args: [server, --restore=/backup/willow.backup, --data-dir=/data/willow]
    securityContext: { allowPrivilegeEscalation: false, capabilities: { drop: [ALL] } }
    volumeMounts:
    - { name: data, mountPath: /data }
    - { name: backup, mountPath: /backup }
  # `kubectl cp` needs a container with `tar`.
  - name: copy
    image: busybox
    command: [sleep, infinity]
    securityContext: { allowPrivilegeEscalation: false, capabilities: { drop: [ALL] } }
    volumeMounts:
    - { name: backup, mountPath: /backup }
  volumes:
  - name: data
    persistentVolumeClaim: { claimName: data-willow-0 }
  - name: backup
    emptyDir: {}
