# Alerts for Willow. The job in Prometheus must have the name `willow`. Each alert has a page in docs/runbook.
#
# `critical`: wake somebody. `warning`: look at it today. The thresholds of WillowItemsWait, WillowWorkersBehind,
# WillowJobsUnserved, WillowFailureRateHigh, WillowBreakerOpen and WillowCallersDenied depend on how you use Willow.
groups:
- name: willow
  # With a scrape every 15 s, an outage pages within two minutes. `cargo xtask alerts` tests this.
  interval: 15s
  rules:
  # The cluster does not work, or will soon stop to work.
  - alert: WillowUnavailable
    expr: |-
      max by (job, namespace) (willow_node_ready) == 0
      or sum by (job, namespace) (up{job="willow"}) == 0
      or absent(up{job="willow"})
    for: 1m
    labels: {severity: critical}
    annotations:
      summary: >-
        No Willow node accepts writes.
      runbook_url: https://github.com/willow-project/willow/blob/main/docs/runbook/WillowUnavailable.md
  # Every node reports all groups, and the best view counts. A node that is cut off from the catalogue may still list deleted
  # groups, so it counts only for the first two.
  - alert: WillowGroupUnavailable
    expr: |-
      max by (job, namespace, group) (
        willow_group_available{group=~"0|1"}
        or willow_group_available and on (job, namespace, instance) willow_group_available{group="0"} == 1
      ) == 0
    for: 1m
    labels: {severity: critical}
    annotations:
      summary: >-
        Raft group {{ $labels.group }} cannot commit. `willow cluster status` names its space or partition.
      runbook_url: https://github.com/willow-project/willow/blob/main/docs/runbook/WillowGroupUnavailable.md
  - alert: WillowGroupUnderReplicated
    expr: |-
      count by (job, namespace) (
        min by (job, namespace, group) (
          willow_group_replicas - willow_group_live_replicas
          and on (job, namespace, instance) willow_group_available{group="0"} == 1
        ) > 0
      )
    for: 10m
    labels: {severity: warning}
    annotations:
      summary: >-
        Raft groups with too few live replicas: {{ $value }}. They may not survive the loss of another node.
      runbook_url: https://github.com/willow-project/willow/blob/main/docs/runbook/WillowGroupUnderReplicated.md
  - alert: WillowNodeDown
    expr: up{job="willow"} == 0
    for: 5m
    labels: {severity: warning}
    annotations:
      summary: >-
        Prometheus cannot reach the node {{ $labels.instance }}. The cluster may not survive the loss of another one.
      runbook_url: https://github.com/willow-project/willow/blob/main/docs/runbook/WillowNodeDown.md
  - alert: WillowNodeReadOnly
    expr: willow_node_ready == 0
    for: 5m
    labels: {severity: warning}
    annotations:
      summary: >-
        The node {{ $labels.instance }} runs, but accepts no writes.
      runbook_url: https://github.com/willow-project/willow/blob/main/docs/runbook/WillowNodeReadOnly.md
  - alert: WillowNodeInRepair
    expr: willow_node_groups_in_repair > 0
    for: 5m
    labels: {severity: warning}
    annotations:
      summary: >-
        The node {{ $labels.instance }} has lost data on its disk, and has not recovered it from the others.
      runbook_url: https://github.com/willow-project/willow/blob/main/docs/runbook/WillowNodeInRepair.md
  - alert: WillowReplicaDiverged
    expr: willow_node_diverged == 1 or increase(willow_node_digest_mismatches_total[15m]) > 0
    labels: {severity: critical}
    annotations:
      summary: >-
        The node {{ $labels.instance }} has found that the replicas of a Raft group differ.
      runbook_url: https://github.com/willow-project/willow/blob/main/docs/runbook/WillowReplicaDiverged.md
  - alert: WillowNodeFenced
    expr: willow_node_fenced == 1
    labels: {severity: critical}
    annotations:
      summary: >-
        The node {{ $labels.instance }} has stopped serving, because a restored cluster has replaced its own.
      runbook_url: https://github.com/willow-project/willow/blob/main/docs/runbook/WillowNodeFenced.md
  - alert: WillowPayloadsMissing
    expr: willow_node_payloads_missing > 0
    for: 5m
    labels: {severity: warning}
    annotations:
      summary: >-
        The node {{ $labels.instance }} lacks the data of {{ $value }} items or results.
      runbook_url: https://github.com/willow-project/willow/blob/main/docs/runbook/WillowPayloadsMissing.md
  - alert: WillowMemberGone
    expr: |-
      max by (job, namespace, member) (
        willow_member_reachable and on (job, namespace, instance) willow_group_available{group="0"} == 1
      ) == 0
    for: 10m
    labels: {severity: warning}
    annotations:
      summary: >-
        Node {{ $labels.member }} is a member of the cluster, but no other node reaches it.
      runbook_url: https://github.com/willow-project/willow/blob/main/docs/runbook/WillowMemberGone.md
  - alert: WillowFollowerBehind
    expr: |-
      willow_group_applied_index
        < on (job, namespace, group) group_left max by (job, namespace, group) (willow_group_committed_index offset 2m)
    for: 5m
    labels: {severity: warning}
    annotations:
      summary: >-
        The node {{ $labels.instance }} is more than two minutes behind in group {{ $labels.group }}.
      runbook_url: https://github.com/willow-project/willow/blob/main/docs/runbook/WillowFollowerBehind.md
  - alert: WillowLeaderChanges
    expr: max by (job, namespace, group) (willow_group_term - willow_group_term offset 15m) > 5
    labels: {severity: warning}
    annotations:
      summary: >-
        Group {{ $labels.group }} had {{ $value }} elections in 15 minutes. During each one, callers wait.
      runbook_url: https://github.com/willow-project/willow/blob/main/docs/runbook/WillowLeaderChanges.md
  - alert: WillowRestarts
    expr: changes(process_start_time_seconds{job="willow"}[30m]) > 2
    labels: {severity: warning}
    annotations:
      summary: >-
        The node {{ $labels.instance }} has started {{ $value }} times in 30 minutes.
      runbook_url: https://github.com/willow-project/willow/blob/main/docs/runbook/WillowRestarts.md
  - alert: WillowClockWrong
    expr: abs(willow_node_time_seconds - timestamp(willow_node_time_seconds)) > 5
    for: 5m
    labels: {severity: warning}
    annotations:
      summary: >-
        The clock of {{ $labels.instance }} differs from that of Prometheus by {{ $value | humanizeDuration }}.
      runbook_url: https://github.com/willow-project/willow/blob/main/docs/runbook/WillowClockWrong.md
  - alert: WillowCertificateEnds
    expr: willow_certificate_end_timestamp_seconds - time() < 30 * 86400
    for: 1h
    labels: {severity: warning}
    annotations:
      summary: >-
        The certificate for {{ $labels.certificate }} on {{ $labels.instance }} ends in {{ $value | humanizeDuration }}.
      runbook_url: https://github.com/willow-project/willow/blob/main/docs/runbook/WillowCertificateEnds.md
  # A short-lived token counts only in the last quarter of its life, so that regular rotation raises no alert.
  - alert: WillowTokenEnds
    expr: |-
      max by (job, namespace, identity) (willow_token_end_timestamp_seconds) - time() < clamp_max(
        max by (job, namespace, identity) (willow_token_end_timestamp_seconds - willow_token_start_timestamp_seconds) / 4, 14 * 86400
      )
    for: 1h
    labels: {severity: warning}
    annotations:
      summary: >-
        The token of {{ $labels.identity }} ends in {{ $value | humanizeDuration }}.
      runbook_url: https://github.com/willow-project/willow/blob/main/docs/runbook/WillowTokenEnds.md
  # A disaster would lose data, or deleted data is still on disk.
  - alert: WillowBackupOff
    expr: count by (job, namespace) (willow_backup_enabled == 0)
    for: 1h
    labels: {severity: warning}
    annotations:
      summary: >-
        Nodes without continuous backups: {{ $value }}. While one of them leads the catalogue, nothing is backed up.
      runbook_url: https://github.com/willow-project/willow/blob/main/docs/runbook/WillowBackupOff.md
  # Only the node that makes the backups has the current value. It is 0 before the first backup.
  - alert: WillowBackupOld
    expr: |-
      max by (job, namespace) (willow_backup_enabled) == 1
      unless time() - max by (job, namespace) (willow_backup_last_complete_timestamp_seconds)
        < 2 * max by (job, namespace) (willow_backup_interval_seconds) + 300
    for: 10m
    labels: {severity: warning}
    annotations:
      summary: >-
        Willow has no recent complete backup. A disaster would lose all changes since the last one.
      runbook_url: https://github.com/willow-project/willow/blob/main/docs/runbook/WillowBackupOld.md
  - alert: WillowBackupIncomplete
    expr: max by (job, namespace) (willow_backup_missing_spaces) > 0
    for: 5m
    labels: {severity: warning}
    annotations:
      summary: >-
        Spaces or partitions that the newest backup lacks: {{ $value }}.
      runbook_url: https://github.com/willow-project/willow/blob/main/docs/runbook/WillowBackupIncomplete.md
  - alert: WillowScrubOverdue
    expr: willow_scrub_overdue_seconds > 1800
    labels: {severity: warning}
    annotations:
      summary: >-
        Erased data should have left the disk of {{ $labels.instance }} {{ $value | humanizeDuration }} ago.
      runbook_url: https://github.com/willow-project/willow/blob/main/docs/runbook/WillowScrubOverdue.md
  # Something runs full.
  - alert: WillowDiskAlmostFull
    expr: willow_node_disk_free_bytes < 2^30
    for: 5m
    labels: {severity: critical}
    annotations:
      summary: >-
        The node {{ $labels.instance }} has {{ $value | humanize1024 }}B of disk left. Below 320 MiB, it refuses writes.
      runbook_url: https://github.com/willow-project/willow/blob/main/docs/runbook/WillowDiskAlmostFull.md
  - alert: WillowMemoryFull
    expr: willow_node_memory_full == 1
    for: 1m
    labels: {severity: critical}
    annotations:
      summary: >-
        The node {{ $labels.instance }} needs too much memory, so Willow stores nothing more.
      runbook_url: https://github.com/willow-project/willow/blob/main/docs/runbook/WillowMemoryFull.md
  - alert: WillowSnapshotsFail
    expr: increase(willow_node_snapshots_failed_total[1h]) > 0
    labels: {severity: warning}
    annotations:
      summary: >-
        The node {{ $labels.instance }} could not write a snapshot, so its log grows.
      runbook_url: https://github.com/willow-project/willow/blob/main/docs/runbook/WillowSnapshotsFail.md
  - alert: WillowAuditLost
    expr: increase(willow_audit_lost_total[15m]) > 0
    labels: {severity: warning}
    annotations:
      summary: >-
        Lines are missing in the audit log of {{ $labels.instance }}.
      runbook_url: https://github.com/willow-project/willow/blob/main/docs/runbook/WillowAuditLost.md
  # Callers notice something.
  - alert: WillowRenewalsSlow
    expr: |-
      histogram_quantile(0.99, sum by (job, namespace, le) (
        rate(willow_http_request_duration_seconds_bucket{route=~".+/(heartbeat|extend)"}[5m])
      )) > 1
    for: 5m
    labels: {severity: critical}
    annotations:
      summary: >-
        One of 100 renewals takes {{ $value | humanizeDuration }} or longer. Programs may lose their locks and items.
      runbook_url: https://github.com/willow-project/willow/blob/main/docs/runbook/WillowRenewalsSlow.md
  - alert: WillowDiskSlow
    expr: histogram_quantile(0.99, rate(willow_node_durable_seconds_bucket[5m])) > 0.1
    for: 10m
    labels: {severity: warning}
    annotations:
      summary: >-
        The disk of {{ $labels.instance }} needs {{ $value | humanizeDuration }} for a write. All changes wait for it.
      runbook_url: https://github.com/willow-project/willow/blob/main/docs/runbook/WillowDiskSlow.md
  - alert: WillowOverloaded
    expr: |-
      rate(willow_http_requests_refused_total[5m]) + rate(willow_http_connections_refused_total[5m])
        + rate(willow_node_overloaded_total[5m]) > 0
    for: 5m
    labels: {severity: warning}
    annotations:
      summary: >-
        The node {{ $labels.instance }} refuses {{ $value | humanize }} calls a second, because it has too many.
      runbook_url: https://github.com/willow-project/willow/blob/main/docs/runbook/WillowOverloaded.md
  - alert: WillowCallersDenied
    expr: sum by (job, namespace, status) (rate(willow_http_requests_total{status=~"401|403|429"}[5m])) > 1
    for: 10m
    labels: {severity: warning}
    annotations:
      summary: >-
        Willow denies {{ $value | humanize }} calls a second with status {{ $labels.status }}.
      runbook_url: https://github.com/willow-project/willow/blob/main/docs/runbook/WillowCallersDenied.md
  - alert: WillowItemsWait
    expr: max by (job, namespace) (willow_queue_oldest_waiting_seconds) > 3600
    for: 10m
    labels: {severity: warning}
    annotations:
      summary: >-
        An item has waited for {{ $value | humanizeDuration }}.
      runbook_url: https://github.com/willow-project/willow/blob/main/docs/runbook/WillowItemsWait.md
  # Jobs fail or are late. All nodes report the same values for a queue, so they must not be added up. A replica that replays its
  # log reports old values again, so the rules for dead letters follow the highest value of all nodes.
  - alert: WillowDeadLetters
    expr: |-
      max by (job, namespace, space, queue) (willow_queue_dead_letters)
        - min_over_time(max by (job, namespace, space, queue) (willow_queue_dead_letters)[1h:1m]) > 0
    labels: {severity: warning}
    annotations:
      summary: >-
        New dead letters in the queue {{ $labels.queue }} of the space {{ $labels.space }} within an hour: {{ $value | humanize }}.
      runbook_url: https://github.com/willow-project/willow/blob/main/docs/runbook/WillowDeadLetters.md
  - alert: WillowDeadLettersDiscarded
    expr: |-
      max by (job, namespace, space, queue) (willow_dead_letters_discarded_total)
        - min_over_time(max by (job, namespace, space, queue) (willow_dead_letters_discarded_total)[1h:1m]) > 0
    labels: {severity: warning}
    annotations:
      summary: >-
        Dead letters that retention has removed from the queue {{ $labels.queue }} of the space {{ $labels.space }} within an hour:
        {{ $value | humanize }}. They cannot be retried.
      runbook_url: https://github.com/willow-project/willow/blob/main/docs/runbook/WillowDeadLettersDiscarded.md
  # The median of the nodes ignores a replica that is stalled or catching up.
  - alert: WillowFailureRateHigh
    expr: |-
      (
        quantile by (job, namespace, space, queue, task) (0.5, sum by (job, namespace, space, queue, task, instance) (
          increase(willow_attempts_total{result=~"failed|retried"}[10m])
        )) >= 10
      ) / quantile by (job, namespace, space, queue, task) (0.5, sum by (job, namespace, space, queue, task, instance) (
        increase(willow_attempts_total{result!="cancelled"}[10m])
      )) > 0.1
    for: 10m
    labels: {severity: warning}
    annotations:
      summary: >-
        {{ $value | humanizePercentage }} of the attempts{{ with $labels.task }} of the task {{ . }}{{ end }} fail in the queue
        {{ $labels.queue }} of the space {{ $labels.space }}.
      runbook_url: https://github.com/willow-project/willow/blob/main/docs/runbook/WillowFailureRateHigh.md
  - alert: WillowWorkersBehind
    expr: quantile by (job, namespace, space, queue) (0.5, willow_queue_oldest_startable_seconds) > 900
    for: 5m
    labels: {severity: warning}
    annotations:
      summary: >-
        An item in the queue {{ $labels.queue }} of the space {{ $labels.space }} could start, and has waited for
        {{ $value | humanizeDuration }}.
      runbook_url: https://github.com/willow-project/willow/blob/main/docs/runbook/WillowWorkersBehind.md
  # A rollout or a start from zero replicas leaves jobs without a worker for a few minutes.
  - alert: WillowJobsUnserved
    expr: quantile by (job, namespace, space, queue) (0.5, willow_queue_unserved_jobs) >= 1
    for: 15m
    labels: {severity: warning}
    annotations:
      summary: >-
        Jobs in the queue {{ $labels.queue }} of the space {{ $labels.space }} that no live worker can run: {{ $value | humanize }}.
      runbook_url: https://github.com/willow-project/willow/blob/main/docs/runbook/WillowJobsUnserved.md
  # A breaker that nothing uses expires after 10 minutes, so this one holds work back.
  - alert: WillowBreakerOpen
    expr: quantile by (job, namespace, space, rule) (0.5, willow_adaptive_breakers_open) >= 1
    for: 15m
    labels: {severity: warning}
    annotations:
      summary: >-
        Open circuit breakers of the rule {{ $labels.rule }} in the space {{ $labels.space }}: {{ $value | humanize }}.
      runbook_url: https://github.com/willow-project/willow/blob/main/docs/runbook/WillowBreakerOpen.md
