# Lets a new version of a Deployment begin only when its turn has come. It needs Kubernetes 1.30, and no webhook.
#
# Kubernetes copies the annotations of a Deployment to the ReplicaSet of each new version, and gives that a number. The API server refuses
# the ReplicaSet until the controller has written its number into the annotation willow.dev/revision. Until then, the version before goes
# on as always: it can be scaled, and its pods are replaced.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: willow-queue
spec:
  # What this cannot check need not wait. Nobody should be stuck by accident.
  failurePolicy: Ignore
  matchConstraints:
    resourceRules:
    - apiGroups: [apps]
      apiVersions: [v1]
      operations: [CREATE]
      resources: [replicasets]
  matchConditions:
  - name: queued
    expression: >-
      'willow.dev/queue' in object.metadata.?annotations.orValue({}) &&
      'deployment.kubernetes.io/revision' in object.metadata.annotations
  # A ReplicaSet without an owner is no new version. It comes from a backup, for example.
  - name: owned
    expression: object.metadata.?ownerReferences.orValue([]).size() > 0
  # A version without pods needs no turn. But one that is queued must not get out by scaling to zero and back.
  - name: with-pods
    expression: >-
      object.metadata.annotations[?'deployment.kubernetes.io/desired-replicas'].orValue('') != '0' ||
      'willow.dev/waiting' in object.metadata.annotations
  variables:
  # A copy of a Deployment has the annotations of the original, but another uid. Turns of earlier releases name no uid.
  - name: isCopy
    expression: >-
      object.metadata.annotations[?'willow.dev/turn-for'].orValue('') != '' &&
      !object.metadata.ownerReferences.exists(owner, owner.uid == object.metadata.annotations['willow.dev/turn-for'])
  # Kubernetes uses a number again if its ReplicaSet is deleted. Then only the same version may come back without a turn.
  - name: usedBy
    expression: object.metadata.annotations[?'willow.dev/turn-used-by'].orValue('').split('/')
  - name: isUsed
    expression: >-
      size(variables.usedBy) == 2 && variables.usedBy[0] == object.metadata.annotations['deployment.kubernetes.io/revision'] &&
      variables.usedBy[1] != object.metadata.name
  # It gets a lower number if the ReplicaSet before it is gone, too.
  - name: comesBack
    expression: >-
      size(variables.usedBy) == 2 && variables.usedBy[1] == object.metadata.name &&
      'willow.dev/turn-for' in object.metadata.annotations && !variables.isCopy && variables.usedBy[0].matches('^[0-9]{1,18}$') &&
      int(object.metadata.annotations['deployment.kubernetes.io/revision']) < int(variables.usedBy[0])
  # Until a turn is used, a later version would get the same number.
  - name: admits
    expression: object.metadata.annotations[?'willow.dev/turn-admits'].orValue('').split('/')
  - name: isOther
    expression: >-
      size(variables.admits) == 3 && variables.admits[0] == object.metadata.annotations['deployment.kubernetes.io/revision'] &&
      variables.admits[0] != variables.usedBy[0] && variables.admits[1] != object.metadata.name
  # Tools that restore a backup may give a ReplicaSet the new uid of its owner.
  - name: byKubernetes
    expression: >-
      request.userInfo.username in ['system:serviceaccount:kube-system:deployment-controller', 'system:kube-controller-manager']
  validations:
  - expression: >-
      variables.comesBack || object.metadata.annotations[?'willow.dev/revision'].orValue('') ==
      object.metadata.annotations['deployment.kubernetes.io/revision'] &&
      !((variables.isCopy || variables.isUsed || variables.isOther) && variables.byKubernetes)
    # The controller reads this text.
    messageExpression: >-
      'revision ' + object.metadata.annotations['deployment.kubernetes.io/revision'] +
      ' waits for its turn in the queue of Willow'
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: willow-queue
spec:
  policyName: willow-queue
  validationActions: [Deny]
---
# Refuses at once what could not wait without harm.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: willow-queue-deployments
spec:
  failurePolicy: Ignore
  matchConstraints:
    resourceRules:
    - apiGroups: [apps]
      apiVersions: [v1]
      operations: [CREATE, UPDATE]
      resources: [deployments]
  matchConditions:
  - name: queued
    expression: "'willow.dev/queue' in object.metadata.?annotations.orValue({})"
  # Its finalizers must be removable, even if it is older than this policy.
  - name: not-deleted
    expression: "!has(object.metadata.deletionTimestamp)"
  validations:
  - expression: object.spec.strategy.type != 'Recreate'
    message: >-
      with the strategy Recreate, no pods would run while a new version waits in the queue of Willow; use RollingUpdate with maxSurge 0, or
      remove the annotation willow.dev/queue
  - expression: object.spec.?progressDeadlineSeconds.orValue(600) != 2147483647
    message: >-
      without a deadline, Kubernetes does not show that a new version waits in the queue of Willow, so this would wait for ever; set
      progressDeadlineSeconds to less than 2147483647, or remove the annotation willow.dev/queue
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: willow-queue-deployments
spec:
  policyName: willow-queue-deployments
  validationActions: [Deny]
---
# While a version waits, "kubectl rollout undo" takes the running version for the newest one, and goes back to the one before it.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: willow-queue-undo
spec:
  failurePolicy: Ignore
  matchConstraints:
    resourceRules:
    - apiGroups: [apps]
      apiVersions: [v1]
      operations: [UPDATE]
      resources: [deployments]
  matchConditions:
  # While it has a turn but no ReplicaSet, the controller may have removed the condition.
  - name: a-version-waits
    expression: >-
      'willow.dev/queue' in oldObject.metadata.?annotations.orValue({}) &&
      (oldObject.status.?conditions.orValue([]).exists(c, c.type == 'Progressing' && c.reason == 'ReplicaSetCreateError') ||
      'willow.dev/turn' in oldObject.metadata.annotations && !oldObject.status.?conditions.orValue([]).exists(c, c.type == 'Progressing'))
  # After a revert, Kubernetes keeps the refusal until there is progress. Without a controller, nobody removes it.
  - name: not-reverted
    expression: >-
      oldObject.status.?observedGeneration.orValue(0) < oldObject.metadata.generation || oldObject.status.?updatedReplicas.orValue(0) == 0 ||
      'willow.dev/waiting' in oldObject.metadata.?annotations.orValue({})
  - name: other-version
    expression: object.spec.template != oldObject.spec.template
  variables:
  # An undo replaces the annotations by those of the ReplicaSet to which it goes back, except for the ones of Kubernetes.
  - name: now
    expression: object.metadata.?annotations.orValue({})
  - name: before
    expression: oldObject.metadata.annotations
  - name: refused
    expression: >-
      oldObject.status.?conditions.orValue([]).map(c, c.?message.orValue('').find('revision [0-9]+ waits').find('[0-9]+')).join()
  # Manifests and "kubectl replace" change the annotations, so the status comes first.
  - name: known
    expression: >-
      variables.refused != '' ? int(variables.refused) - 1 :
      ['deployment.kubernetes.io/revision', 'willow.dev/turn-used-by', 'willow.dev/revision'].map(name,
      int('0' + variables.before[?name].orValue('').find('[0-9]+')) - (name == 'willow.dev/revision' ? 1 : 0)).max()
  # After a replace, only the last complete rollout may be known.
  - name: running
    expression: >-
      variables.known > 0 || variables.refused != '' ? variables.known : int('0' +
      oldObject.status.?conditions.orValue([]).filter(c, c.type == 'willow.dev/RolledOut').map(c, c.?message.orValue('').find('[0-9]+')).join())
  # The controller marks the second newest ReplicaSet. After a rollback, the running one has an older mark.
  - name: mark
    expression: variables.now[?'willow.dev/superseded-by'].orValue('')
  - name: successor
    expression: >-
      variables.mark.matches('^[0-9]+/' + oldObject.metadata.uid + '$') &&
      variables.mark != variables.before[?'willow.dev/superseded-by'].orValue('') ? int(variables.mark.split('/')[0]) : 0
  # Without a controller, the mark may be missing. An earlier turn also shows an older ReplicaSet, unless it comes from an old export.
  - name: hasEarlierTurn
    expression: >-
      [variables.now, variables.before].all(of, of[?'deployment.kubernetes.io/revision'].orValue('') == string(variables.running)) &&
      int('0' + variables.now[?'willow.dev/revision'].orValue('').find('[0-9]+')) < variables.running &&
      !(variables.now[?'willow.dev/revision'].orValue('') in ['',
      variables.before[?'willow.dev/revision'].orValue(''), variables.before[?'willow.dev/turn-used-by'].orValue('').split('/')[0]])
  validations:
  - expression: variables.running <= 0 || variables.successor < variables.running && !variables.hasEarlierTurn
    messageExpression: >-
      'a new version waits in the queue of Willow, so this would go back too far; the version before it is --to-revision=' +
      string([variables.running, variables.successor].max()) +
      ', and from there you can go back further; if that is rejected too, remove the change from the manifest instead'
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: willow-queue-undo
spec:
  policyName: willow-queue-undo
  validationActions: [Deny]
---
# A manifest that was exported during a turn would grant that turn again, without a slot.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: willow-queue-turns
spec:
  failurePolicy: Ignore
  matchConstraints:
    resourceRules:
    - apiGroups: [apps]
      apiVersions: [v1]
      operations: [UPDATE]
      resources: [deployments]
  matchConditions:
  - name: has-a-turn
    expression: >-
      ['queue', 'revision', 'turn', 'turn-for', 'turn-generation'].all(name, 'willow.dev/' + name in object.metadata.?annotations.orValue({})) &&
      object.metadata.annotations['willow.dev/turn-for'] == oldObject.metadata.uid
  variables:
  - name: now
    expression: object.metadata.annotations
  - name: before
    expression: oldObject.metadata.?annotations.orValue({})
  - name: revision
    expression: variables.now['willow.dev/revision']
  - name: opensTurn
    expression: >-
      variables.revision != variables.before[?'willow.dev/revision'].orValue('') &&
      !variables.now[?'willow.dev/turn-used-by'].orValue('').startsWith(variables.revision + '/') &&
      (variables.before[?'willow.dev/revision'].orValue('') == 'withdrawn-' + variables.revision ||
      oldObject.status.?conditions.orValue([]).exists(c, c.?message.orValue('').contains('revision ' + variables.revision + ' waits for its turn')))
  # A controller of an earlier release grants a new turn, but leaves the generation of the last one.
  - name: isByEarlierRelease
    expression: >-
      variables.now['willow.dev/turn-generation'] == variables.before[?'willow.dev/turn-generation'].orValue('') &&
      variables.now['willow.dev/turn'] != variables.before[?'willow.dev/turn'].orValue('')
  validations:
  - expression: >-
      !variables.opensTurn || variables.isByEarlierRelease ||
      variables.now['willow.dev/turn-generation'] == string(oldObject.metadata.generation)
    message: >-
      this manifest was exported during a turn in the queue of Willow that has ended; remove the annotation willow.dev/revision from it
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: willow-queue-turns
spec:
  policyName: willow-queue-turns
  validationActions: [Deny]
---
# A Job waits if it is created with "suspend: true".
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: willow-queue-jobs
spec:
  failurePolicy: Ignore
  matchConstraints:
    resourceRules:
    - apiGroups: [batch]
      apiVersions: [v1]
      operations: [CREATE, UPDATE]
      resources: [jobs]
  matchConditions:
  - name: queued
    expression: "'willow.dev/queue' in object.metadata.?annotations.orValue({})"
  validations:
  - expression: oldObject != null || object.spec.?suspend.orValue(false)
    message: "write `suspend: true` into the spec, so that this Job can wait in the queue of Willow"
  # Tools that apply a manifest again would stop the Job, and Kubernetes would delete its pods.
  - expression: >-
      oldObject == null || !object.spec.?suspend.orValue(false) || oldObject.spec.?suspend.orValue(false) ||
      !oldObject.metadata.?annotations.orValue({}).exists(name, name in ['willow.dev/turn', 'willow.dev/queue']) ||
      oldObject.status.?conditions.orValue([]).exists(c, c.type in ['Complete', 'Failed'])
    message: >-
      this Job has had its turn in the queue of Willow, or runs without one, and `suspend: true` would stop it; wait until it is done, or remove the annotation
      willow.dev/queue first
  # With its old turn, a stopped Job would never be queued.
  - expression: >-
      oldObject == null || !object.spec.?suspend.orValue(false) || 'willow.dev/queue' in oldObject.metadata.?annotations.orValue({}) ||
      !('willow.dev/turn' in object.metadata.annotations) ||
      object.metadata.annotations[?'willow.dev/turn-for'].orValue(object.metadata.uid) != object.metadata.uid ||
      oldObject.status.?conditions.orValue([]).exists(c, c.type in ['Complete', 'Failed'])
    message: >-
      this stopped Job still names its last turn in the queue of Willow; try again when the controller has removed the annotation willow.dev/turn
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: willow-queue-jobs
spec:
  policyName: willow-queue-jobs
  validationActions: [Deny]
---
# The controller holds only Deployments and Jobs. Other workloads would roll out at once, even during a freeze.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: willow-queue-kinds
spec:
  failurePolicy: Ignore
  matchConstraints:
    resourceRules:
    - apiGroups: [apps]
      apiVersions: [v1]
      operations: [CREATE, UPDATE]
      resources: [statefulsets, daemonsets]
    - apiGroups: [batch]
      apiVersions: [v1]
      operations: [CREATE, UPDATE]
      resources: [cronjobs]
    - apiGroups: [""]
      apiVersions: [v1]
      operations: [CREATE, UPDATE]
      resources: [replicationcontrollers]
  matchConditions:
  - name: queued
    expression: "'willow.dev/queue' in object.metadata.?annotations.orValue({})"
  validations:
  # An object whose annotation is older than this policy can still be scaled and deleted, but gets no new version.
  - expression: >-
      oldObject != null && 'willow.dev/queue' in oldObject.metadata.?annotations.orValue({}) &&
      (request.kind.kind == 'CronJob' || dyn(object.spec).template == dyn(oldObject.spec).template)
    messageExpression: >-
      'only Deployments and Jobs can wait in the queue of Willow, so this ' + request.kind.kind + ' would ignore limits and freezes; ' +
      (request.kind.kind == 'CronJob' ? 'move the annotation willow.dev/queue to its jobTemplate, with `suspend: true` in the spec there' : 'remove the annotation willow.dev/queue')
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: willow-queue-kinds
spec:
  policyName: willow-queue-kinds
  validationActions: [Deny]
---
# Only the policies of earlier releases know the label. They may still be installed, so this is a warning.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: willow-queue-label
spec:
  failurePolicy: Ignore
  matchConstraints:
    resourceRules:
    - apiGroups: [apps]
      apiVersions: [v1]
      operations: [CREATE, UPDATE]
      resources: [deployments]
    - apiGroups: [batch]
      apiVersions: [v1]
      operations: [CREATE, UPDATE]
      resources: [jobs]
    objectSelector:
      matchExpressions:
      - {key: willow.dev/queue, operator: Exists}
  matchConditions:
  - name: new-label-or-version
    expression: >-
      'willow.dev/queue' in object.metadata.?labels.orValue({}) &&
      (oldObject == null || !('willow.dev/queue' in oldObject.metadata.?labels.orValue({})) ||
      dyn(object.spec).template != dyn(oldObject.spec).template)
  validations:
  - expression: object.metadata.?annotations.orValue({}).exists(name, name in ['willow.dev/queue', 'willow.dev/held'])
    message: willow.dev/queue must be an annotation; with only the label, this object can ignore the limits and freezes of Willow
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: willow-queue-label
spec:
  policyName: willow-queue-label
  validationActions: [Warn]
---
# Otherwise, a rollout with a mistake in its tolerations would stay frozen without a word.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: willow-queue-tolerations
spec:
  failurePolicy: Ignore
  matchConstraints:
    resourceRules:
    - apiGroups: [apps]
      apiVersions: [v1]
      operations: [CREATE, UPDATE]
      resources: [deployments]
    - apiGroups: [batch]
      apiVersions: [v1]
      operations: [CREATE, UPDATE]
      resources: [jobs]
  matchConditions:
  - name: tolerates
    expression: object.metadata.?annotations[?'willow.dev/tolerate'].orValue('') != ''
  variables:
  - name: entries
    expression: object.metadata.annotations['willow.dev/tolerate'].split(',')
  validations:
  - expression: size(variables.entries) <= 8 && variables.entries.all(entry, entry.trim().matches('^[^=]{1,64}(=.{0,64})?$'))
    message: >-
      the annotation willow.dev/tolerate must list up to 8 taints as KEY or KEY=VALUE, separated by commas, with up to 64 characters in
      each key and value
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: willow-queue-tolerations
spec:
  policyName: willow-queue-tolerations
  validationActions: [Deny]
