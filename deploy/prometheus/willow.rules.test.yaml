# promtool test rules willow.rules.test.yaml
rule_files: [willow.rules.yaml]
evaluation_interval: 1m
tests:
- name: a healthy cluster, with an update of all nodes, one election, and a busy minute
  interval: 1m
  input_series:
  - {series: 'up{job="willow", instance="n0"}', values: 1x20 0 0 1x100}
  - {series: 'up{job="willow", instance="n1"}', values: 1x122}
  - {series: 'up{job="willow", instance="n2"}', values: 1x122}
  - {series: 'process_start_time_seconds{job="willow", instance="n0"}', values: 1000x20 _ _ 2320x100}
  - {series: 'willow_node_ready{job="willow", instance="n0"}', values: 1x20 _ _ 0 1x99}
  - {series: 'willow_node_ready{job="willow", instance="n1"}', values: 1x122}
  - {series: 'willow_node_groups_in_repair{job="willow", instance="n0"}', values: 0x20 _ _ 2 0x99}
  - {series: 'willow_node_diverged{job="willow", instance="n1"}', values: 0x122}
  - {series: 'willow_node_digest_mismatches_total{job="willow", instance="n1"}', values: 0x122}
  - {series: 'willow_node_time_seconds{job="willow", instance="n0"}', values: 0+60x122}
  - {series: 'willow_node_memory_full{job="willow", instance="n0"}', values: 0x122}
  - {series: 'willow_node_disk_free_bytes{job="willow", instance="n0"}', values: 8000000000x122}
  - {series: 'willow_group_available{job="willow", instance="n1", group="0"}', values: 1x122}
  - {series: 'willow_group_replicas{job="willow", instance="n1", group="0"}', values: 3x122}
  - {series: 'willow_group_live_replicas{job="willow", instance="n1", group="0"}', values: 3x20 2 2 3x100}
  - {series: 'willow_group_available{job="willow", instance="n1", group="1"}', values: 1x20 0 1x101}
  - {series: 'willow_group_replicas{job="willow", instance="n1", group="1"}', values: 3x122}
  - {series: 'willow_group_live_replicas{job="willow", instance="n1", group="1"}', values: 3x20 2 2 3x100}
  - {series: 'willow_member_reachable{job="willow", instance="n1", member="1"}', values: 1x20 0 0 1x100}
  - {series: 'willow_group_term{job="willow", instance="n1", group="1"}', values: 4x20 5x101}
  - {series: 'willow_group_committed_index{job="willow", instance="n1", group="1"}', values: 0+50000x122}
  - {series: 'willow_group_applied_index{job="willow", instance="n1", group="1"}', values: 0+50000x122}
  # This one was scraped a minute earlier, and is not behind.
  - {series: 'willow_group_applied_index{job="willow", instance="n2", group="1"}', values: 0 0+50000x121}
  - {series: 'willow_certificate_end_timestamp_seconds{job="willow", certificate="nodes"}', values: 63072000x122}
  - {series: 'willow_queue_oldest_waiting_seconds{job="willow", instance="n0"}', values: 0+10x122}
  - {series: 'willow_http_requests_total{job="willow", status="403"}', values: 0+5x122}
  - {series: 'willow_http_requests_refused_total{job="willow"}', values: 0x20 500x101}
  - {series: 'willow_http_connections_refused_total{job="willow"}', values: 0x122}
  - {series: 'willow_node_overloaded_total{job="willow"}', values: 0x122}
  - {series: 'willow_node_snapshots_failed_total{job="willow"}', values: 0x122}
  - {series: 'willow_audit_lost_total{job="willow"}', values: 0x122}
  - {series: 'willow_node_durable_seconds_bucket{job="willow", le="0.001"}', values: 0+600x122}
  - {series: 'willow_node_durable_seconds_bucket{job="willow", le="+Inf"}', values: 0+601x122}
  promql_expr_test:
  - {expr: 'count_over_time(ALERTS{alertstate="firing"}[2h])', eval_time: 2h, exp_samples: []}

- name: one node is lost for good, and another one is in trouble
  interval: 1m
  input_series:
  - {series: 'up{job="willow", instance="n0"}', values: 0x122}
  - {series: 'up{job="willow", instance="n1"}', values: 1x122}
  - {series: 'up{job="willow", instance="n2"}', values: 1x122}
  - {series: 'process_start_time_seconds{job="willow", instance="n2"}', values: 0+600x122}
  - {series: 'willow_node_ready{job="willow", instance="n1"}', values: 1x122}
  - {series: 'willow_node_ready{job="willow", instance="n2"}', values: 0x122}
  - {series: 'willow_node_groups_in_repair{job="willow", instance="n2"}', values: 2x122}
  - {series: 'willow_node_diverged{job="willow", instance="n2"}', values: 1x122}
  - {series: 'willow_node_digest_mismatches_total{job="willow", instance="n1"}', values: 0x115 1x6}
  - {series: 'willow_node_time_seconds{job="willow", instance="n2"}', values: 90+60x122}
  - {series: 'willow_node_memory_full{job="willow", instance="n2"}', values: 1x122}
  - {series: 'willow_node_disk_free_bytes{job="willow", instance="n2"}', values: 1000000000x122}
  - {series: 'willow_group_available{job="willow", instance="n1", group="0"}', values: 1x122}
  - {series: 'willow_group_replicas{job="willow", instance="n1", group="0"}', values: 3x122}
  - {series: 'willow_group_live_replicas{job="willow", instance="n1", group="0"}', values: 2x122}
  - {series: 'willow_member_reachable{job="willow", instance="n1", member="1"}', values: 0x122}
  - {series: 'willow_group_term{job="willow", instance="n1", group="1"}', values: 0+1x122}
  - {series: 'willow_group_committed_index{job="willow", instance="n1", group="1"}', values: 0+100x122}
  - {series: 'willow_group_applied_index{job="willow", instance="n1", group="1"}', values: 0+100x122}
  - {series: 'willow_group_applied_index{job="willow", instance="n2", group="1"}', values: 0+90x122}
  - {series: 'willow_certificate_end_timestamp_seconds{job="willow", instance="n2", certificate="nodes"}', values: 871200x122}
  - {series: 'willow_queue_oldest_waiting_seconds{job="willow", instance="n1"}', values: 0+60x122}
  - {series: 'willow_http_requests_total{job="willow", status="403"}', values: 0+600x122}
  - {series: 'willow_http_requests_refused_total{job="willow"}', values: 0+60x122}
  - {series: 'willow_http_connections_refused_total{job="willow"}', values: 0x122}
  - {series: 'willow_node_overloaded_total{job="willow"}', values: 0x122}
  - {series: 'willow_node_snapshots_failed_total{job="willow"}', values: 0+1x122}
  - {series: 'willow_audit_lost_total{job="willow"}', values: 0+1x122}
  - {series: 'willow_node_durable_seconds_bucket{job="willow", le="0.1"}', values: 0+500x122}
  - {series: 'willow_node_durable_seconds_bucket{job="willow", le="0.5"}', values: 0+600x122}
  - {series: 'willow_node_durable_seconds_bucket{job="willow", le="+Inf"}', values: 0+600x122}
  - {series: 'willow_node_payloads_missing{job="willow"}', values: 3x122}
  - series: 'willow_http_request_duration_seconds_bucket{job="willow", route="/v1/locks/{lock}/heartbeat", le="1"}'
    values: 0+500x122
  - series: 'willow_http_request_duration_seconds_bucket{job="willow", route="/v1/locks/{lock}/heartbeat", le="5"}'
    values: 0+600x122
  - series: 'willow_http_request_duration_seconds_bucket{job="willow", route="/v1/locks/{lock}/heartbeat", le="+Inf"}'
    values: 0+600x122
  promql_expr_test:
  - expr: count by (alertname) (ALERTS{alertstate="firing"})
    eval_time: 2h
    exp_samples:
    - {labels: '{alertname="WillowNodeDown"}', value: 1}
    - {labels: '{alertname="WillowNodeReadOnly"}', value: 1}
    - {labels: '{alertname="WillowNodeInRepair"}', value: 1}
    - {labels: '{alertname="WillowReplicaDiverged"}', value: 2}
    - {labels: '{alertname="WillowPayloadsMissing"}', value: 1}
    - {labels: '{alertname="WillowMemberGone"}', value: 1}
    - {labels: '{alertname="WillowGroupUnderReplicated"}', value: 1}
    - {labels: '{alertname="WillowFollowerBehind"}', value: 1}
    - {labels: '{alertname="WillowLeaderChanges"}', value: 1}
    - {labels: '{alertname="WillowRestarts"}', value: 1}
    - {labels: '{alertname="WillowClockWrong"}', value: 1}
    - {labels: '{alertname="WillowCertificateEnds"}', value: 1}
    - {labels: '{alertname="WillowDiskAlmostFull"}', value: 1}
    - {labels: '{alertname="WillowMemoryFull"}', value: 1}
    - {labels: '{alertname="WillowSnapshotsFail"}', value: 1}
    - {labels: '{alertname="WillowAuditLost"}', value: 1}
    - {labels: '{alertname="WillowRenewalsSlow"}', value: 1}
    - {labels: '{alertname="WillowDiskSlow"}', value: 1}
    - {labels: '{alertname="WillowOverloaded"}', value: 1}
    - {labels: '{alertname="WillowCallersDenied"}', value: 1}
    - {labels: '{alertname="WillowItemsWait"}', value: 1}
  alert_rule_test:
  - alertname: WillowCertificateEnds
    eval_time: 2h
    exp_alerts:
    - exp_labels: {severity: warning, job: willow, instance: n2, certificate: nodes}
      exp_annotations:
        summary: The certificate for nodes on n2 ends in 10d 0h 0m 0s.
        runbook_url: https://github.com/willow-project/willow/blob/main/docs/runbook/WillowCertificateEnds.md

- name: most nodes are lost, in one cluster of two, and the partitions do not page one by one
  interval: 1m
  input_series:
  - {series: 'willow_group_available{job="willow", namespace="a", instance="n0", group="0"}', values: 1x10}
  - {series: 'willow_group_available{job="willow", namespace="b", instance="n0", group="0"}', values: 0x10}
  - {series: 'willow_group_available{job="willow", namespace="b", instance="n0", group="7"}', values: 0x10}
  alert_rule_test:
  - alertname: WillowGroupUnavailable
    eval_time: 2m
    exp_alerts:
    - exp_labels: {severity: critical, job: willow, namespace: b, group: "0"}
      exp_annotations:
        summary: "Raft group 0 cannot commit. `willow cluster status` names its space or partition."
        runbook_url: https://github.com/willow-project/willow/blob/main/docs/runbook/WillowGroupUnavailable.md

- name: a partition has lost its majority, but its leader and the cluster have not
  interval: 1m
  input_series:
  - {series: 'willow_group_available{job="willow", instance="n0", group="0"}', values: 1x10}
  - {series: 'willow_group_available{job="willow", instance="n0", group="7"}', values: 0x10}
  - {series: 'willow_group_leading{job="willow", instance="n0", group="7"}', values: 1x10}
  - {series: 'willow_node_ready{job="willow", instance="n0"}', values: 1x10}
  alert_rule_test:
  - alertname: WillowGroupUnavailable
    eval_time: 2m
    exp_alerts:
    - exp_labels: {severity: critical, job: willow, group: "7"}
      exp_annotations:
        summary: "Raft group 7 cannot commit. `willow cluster status` names its space or partition."
        runbook_url: https://github.com/willow-project/willow/blob/main/docs/runbook/WillowGroupUnavailable.md

- name: a node is cut off, and still lists a group and a member that the others have removed
  interval: 1m
  input_series:
  - {series: 'up{job="willow", instance="n0"}', values: 1x20}
  - {series: 'willow_group_available{job="willow", instance="n0", group="0"}', values: 1x20}
  - {series: 'willow_group_replicas{job="willow", instance="n0", group="0"}', values: 3x20}
  - {series: 'willow_group_live_replicas{job="willow", instance="n0", group="0"}', values: 3x20}
  - {series: 'willow_group_available{job="willow", instance="n1", group="0"}', values: 0x20}
  - {series: 'willow_group_replicas{job="willow", instance="n1", group="0"}', values: 3x20}
  - {series: 'willow_group_live_replicas{job="willow", instance="n1", group="0"}', values: 1x20}
  - {series: 'willow_group_available{job="willow", instance="n1", group="7"}', values: 0x20}
  - {series: 'willow_group_replicas{job="willow", instance="n1", group="7"}', values: 3x20}
  - {series: 'willow_group_live_replicas{job="willow", instance="n1", group="7"}', values: 0x20}
  - {series: 'willow_member_reachable{job="willow", instance="n1", member="4"}', values: 0x20}
  promql_expr_test:
  - {expr: ALERTS, eval_time: 15m, exp_samples: []}

- name: one of five nodes has lost its disk, and has joined again with a new id
  interval: 1m
  input_series:
  - {series: 'willow_group_available{job="willow", instance="n0", group="0"}', values: 1x20}
  - {series: 'willow_group_available{job="willow", instance="n0", group="7"}', values: 1x20}
  - {series: 'willow_group_replicas{job="willow", instance="n0", group="7"}', values: 3x20}
  - {series: 'willow_group_live_replicas{job="willow", instance="n0", group="7"}', values: 2x20}
  - {series: 'willow_group_available{job="willow", instance="n0", group="8"}', values: 1x20}
  - {series: 'willow_group_replicas{job="willow", instance="n0", group="8"}', values: 3x20}
  - {series: 'willow_group_live_replicas{job="willow", instance="n0", group="8"}', values: 2x20}
  - {series: 'willow_group_available{job="willow", instance="n0", group="9"}', values: 1x20}
  - {series: 'willow_group_replicas{job="willow", instance="n0", group="9"}', values: 3x20}
  - {series: 'willow_group_live_replicas{job="willow", instance="n0", group="9"}', values: 3x20}
  - {series: 'willow_member_reachable{job="willow", instance="n0", member="5"}', values: 0x20}
  - {series: 'willow_member_reachable{job="willow", instance="n0", member="6"}', values: 1x20}
  alert_rule_test:
  - alertname: WillowMemberGone
    eval_time: 11m
    exp_alerts:
    - exp_labels: {severity: warning, job: willow, member: "5"}
      exp_annotations:
        summary: "Node 5 is a member of the cluster, but no other node reaches it."
        runbook_url: https://github.com/willow-project/willow/blob/main/docs/runbook/WillowMemberGone.md
  - alertname: WillowGroupUnderReplicated
    eval_time: 11m
    exp_alerts:
    - exp_labels: {severity: warning, job: willow}
      exp_annotations:
        summary: "Raft groups with too few live replicas: 2. They may not survive the loss of another node."
        runbook_url: https://github.com/willow-project/willow/blob/main/docs/runbook/WillowGroupUnderReplicated.md

- name: a leader has lost all others, and still believes that it leads
  interval: 1m
  input_series:
  - {series: 'up{job="willow", instance="n0"}', values: 1x10}
  - {series: 'willow_node_ready{job="willow", instance="n0"}', values: 0x10}
  - {series: 'willow_group_leading{job="willow", instance="n0", group="1"}', values: 1x10}
  promql_expr_test:
  - expr: ALERTS{alertname="WillowUnavailable", alertstate="firing"}
    eval_time: 5m
    exp_samples:
    - {labels: 'ALERTS{alertname="WillowUnavailable", alertstate="firing", job="willow", severity="critical"}', value: 1}

- name: all nodes are lost
  interval: 1m
  input_series:
  - {series: 'up{job="willow", instance="n0"}', values: 0x10}
  - {series: 'up{job="willow", instance="n1"}', values: 0x10}
  alert_rule_test:
  - alertname: WillowUnavailable
    eval_time: 5m
    exp_alerts:
    - exp_labels: {severity: critical, job: willow}
      exp_annotations:
        summary: No Willow node accepts writes.
        runbook_url: https://github.com/willow-project/willow/blob/main/docs/runbook/WillowUnavailable.md

# Kubernetes gives Prometheus only pods with an address.
- name: no machine has room for the nodes
  interval: 1m
  input_series:
  - {series: 'up{job="willow", instance="n0"}', values: 1x5 stale}
  alert_rule_test:
  - alertname: WillowUnavailable
    eval_time: 10m
    exp_alerts:
    - exp_labels: {severity: critical, job: willow}
      exp_annotations:
        summary: No Willow node accepts writes.
        runbook_url: https://github.com/willow-project/willow/blob/main/docs/runbook/WillowUnavailable.md

- name: new dead letters count once, and old ones not at all, although a replica replays its log
  interval: 1m
  input_series:
  - series: 'willow_queue_dead_letters{job="willow", instance="n0", space="default", queue="mail"}'
    values: 7x20 512x100
  - series: 'willow_queue_dead_letters{job="willow", instance="n1", space="default", queue="mail"}'
    values: 7x20 512x100
  - series: 'willow_queue_dead_letters{job="willow", instance="n0", space="default", queue="old"}'
    values: 40x120
  - series: 'willow_queue_dead_letters{job="willow", instance="n1", space="default", queue="old"}'
    values: 40x20 _ 0 25 40x97
  # All are retried, and three die again.
  - series: 'willow_queue_dead_letters{job="willow", instance="n0", space="default", queue="retried"}'
    values: 40x10 0x10 3x5 0x93
  alert_rule_test:
  - {alertname: WillowDeadLetters, eval_time: 20m, exp_alerts: []}
  - alertname: WillowDeadLetters
    eval_time: 25m
    exp_alerts:
    - exp_labels: {severity: warning, job: willow, space: default, queue: mail}
      exp_annotations:
        summary: >-
          New dead letters in the queue mail of the space default within an hour: 505.
        runbook_url: https://github.com/willow-project/willow/blob/main/docs/runbook/WillowDeadLetters.md
    - exp_labels: {severity: warning, job: willow, space: default, queue: retried}
      exp_annotations:
        summary: >-
          New dead letters in the queue retried of the space default within an hour: 3.
        runbook_url: https://github.com/willow-project/willow/blob/main/docs/runbook/WillowDeadLetters.md
  - {alertname: WillowDeadLetters, eval_time: 85m, exp_alerts: []}

- name: retention removes dead letters, and a replica that replays its log is no counter reset
  interval: 1m
  input_series:
  - series: 'willow_dead_letters_discarded_total{job="willow", instance="n0", space="default", queue="mail"}'
    values: 0x20 12x100
  - series: 'willow_dead_letters_discarded_total{job="willow", instance="n1", space="default", queue="mail"}'
    values: 0x20 12x100
  - series: 'willow_dead_letters_discarded_total{job="willow", instance="n0", space="default", queue="old"}'
    values: 40x120
  - series: 'willow_dead_letters_discarded_total{job="willow", instance="n1", space="default", queue="old"}'
    values: 40x20 _ 25 40x98
  alert_rule_test:
  - {alertname: WillowDeadLettersDiscarded, eval_time: 20m, exp_alerts: []}
  - alertname: WillowDeadLettersDiscarded
    eval_time: 25m
    exp_alerts:
    - exp_labels: {severity: warning, job: willow, space: default, queue: mail}
      exp_annotations:
        summary: >-
          Dead letters that retention has removed from the queue mail of the space default within an hour: 12. They cannot be retried.
        runbook_url: https://github.com/willow-project/willow/blob/main/docs/runbook/WillowDeadLettersDiscarded.md
  - {alertname: WillowDeadLettersDiscarded, eval_time: 85m, exp_alerts: []}

- name: one task fails often, and so does a queue without tasks
  interval: 1m
  input_series:
  - series: 'willow_attempts_total{job="willow", instance="n0", space="default", queue="mail", task="send", result="completed"}'
    values: 0+15x40
  - series: 'willow_attempts_total{job="willow", instance="n0", space="default", queue="mail", task="send", result="retried"}'
    values: 0+4x40
  - series: 'willow_attempts_total{job="willow", instance="n0", space="default", queue="mail", task="send", result="failed"}'
    values: 0+1x40
  - series: 'willow_attempts_total{job="willow", instance="n1", space="default", queue="mail", task="send", result="completed"}'
    values: 0+15x40
  - series: 'willow_attempts_total{job="willow", instance="n1", space="default", queue="mail", task="send", result="retried"}'
    values: 0+4x40
  - series: 'willow_attempts_total{job="willow", instance="n1", space="default", queue="mail", task="send", result="failed"}'
    values: 0+1x40
  # This replica is stalled.
  - series: 'willow_attempts_total{job="willow", instance="n2", space="default", queue="mail", task="send", result="retried"}'
    values: 0x40
  # Cancellations are neither failures nor successes.
  - series: 'willow_attempts_total{job="willow", instance="n0", space="default", queue="mail", task="send", result="cancelled"}'
    values: 0+900x40
  - series: 'willow_attempts_total{job="willow", instance="n1", space="default", queue="mail", task="send", result="cancelled"}'
    values: 0+900x40
  - series: 'willow_attempts_total{job="willow", instance="n0", space="default", queue="mail", task="render", result="completed"}'
    values: 0+950x40
  - series: 'willow_attempts_total{job="willow", instance="n0", space="default", queue="mail", task="render", result="retried"}'
    values: 0+50x40
  # Too few failures, unless the nodes are added up.
  - series: 'willow_attempts_total{job="willow", instance="n0", space="default", queue="mail", task="rare", result="failed"}'
    values: 0+0.7x40
  - series: 'willow_attempts_total{job="willow", instance="n1", space="default", queue="mail", task="rare", result="failed"}'
    values: 0+0.7x40
  - series: 'willow_attempts_total{job="willow", instance="n0", space="default", queue="plain", result="failed"}'
    values: 0+5x40
  alert_rule_test:
  - {alertname: WillowFailureRateHigh, eval_time: 9m, exp_alerts: []}
  - alertname: WillowFailureRateHigh
    eval_time: 30m
    exp_alerts:
    - exp_labels: {severity: warning, job: willow, space: default, queue: mail, task: send}
      exp_annotations:
        summary: >-
          25% of the attempts of the task send fail in the queue mail of the space default.
        runbook_url: https://github.com/willow-project/willow/blob/main/docs/runbook/WillowFailureRateHigh.md
    - exp_labels: {severity: warning, job: willow, space: default, queue: plain}
      exp_annotations:
        summary: >-
          100% of the attempts fail in the queue plain of the space default.
        runbook_url: https://github.com/willow-project/willow/blob/main/docs/runbook/WillowFailureRateHigh.md

- name: one queue has no workers, and another one only has a stalled replica
  interval: 1m
  input_series:
  - series: 'willow_queue_oldest_startable_seconds{job="willow", instance="n0", space="default", queue="mail"}'
    values: 0+60x40
  - series: 'willow_queue_oldest_startable_seconds{job="willow", instance="n1", space="default", queue="mail"}'
    values: 0+60x40
  - series: 'willow_queue_oldest_startable_seconds{job="willow", instance="n0", space="default", queue="busy"}'
    values: 5x40
  - series: 'willow_queue_oldest_startable_seconds{job="willow", instance="n1", space="default", queue="busy"}'
    values: 5x40
  - series: 'willow_queue_oldest_startable_seconds{job="willow", instance="n2", space="default", queue="busy"}'
    values: 0+60x40
  alert_rule_test:
  - {alertname: WillowWorkersBehind, eval_time: 19m, exp_alerts: []}
  - alertname: WillowWorkersBehind
    eval_time: 30m
    exp_alerts:
    - exp_labels: {severity: warning, job: willow, space: default, queue: mail}
      exp_annotations:
        summary: >-
          An item in the queue mail of the space default could start, and has waited for 30m 0s.
        runbook_url: https://github.com/willow-project/willow/blob/main/docs/runbook/WillowWorkersBehind.md

- name: jobs stay without a worker in one queue, but not in a rollout or on a stalled replica
  interval: 1m
  input_series:
  - series: 'willow_queue_unserved_jobs{job="willow", instance="n0", space="default", queue="mail"}'
    values: 0x4 12x25 0x10
  - series: 'willow_queue_unserved_jobs{job="willow", instance="n1", space="default", queue="mail"}'
    values: 0x4 12x25 0x10
  - series: 'willow_queue_unserved_jobs{job="willow", instance="n0", space="default", queue="rollout"}'
    values: 0x10 300x10 0x20
  - series: 'willow_queue_unserved_jobs{job="willow", instance="n0", space="default", queue="stalled"}'
    values: 0x40
  - series: 'willow_queue_unserved_jobs{job="willow", instance="n1", space="default", queue="stalled"}'
    values: 0x40
  - series: 'willow_queue_unserved_jobs{job="willow", instance="n2", space="default", queue="stalled"}'
    values: 7x40
  alert_rule_test:
  - {alertname: WillowJobsUnserved, eval_time: 19m, exp_alerts: []}
  - alertname: WillowJobsUnserved
    eval_time: 21m
    exp_alerts:
    - exp_labels: {severity: warning, job: willow, space: default, queue: mail}
      exp_annotations:
        summary: >-
          Jobs in the queue mail of the space default that no live worker can run: 12.
        runbook_url: https://github.com/willow-project/willow/blob/main/docs/runbook/WillowJobsUnserved.md
  - {alertname: WillowJobsUnserved, eval_time: 32m, exp_alerts: []}

- name: breakers of one rule stay open, but not in a short outage or on a stalled replica
  interval: 1m
  input_series:
  - series: 'willow_adaptive_breakers_open{job="willow", instance="n0", space="default", rule="partner"}'
    values: 0x4 2x25 0x10
  - series: 'willow_adaptive_breakers_open{job="willow", instance="n1", space="default", rule="partner"}'
    values: 0x4 2x25 0x10
  - series: 'willow_adaptive_breakers_open{job="willow", instance="n0", space="default", rule="brief"}'
    values: 0x10 1x10 0x20
  - series: 'willow_adaptive_breakers_open{job="willow", instance="n0", space="default", rule="stalled"}'
    values: 0x40
  - series: 'willow_adaptive_breakers_open{job="willow", instance="n1", space="default", rule="stalled"}'
    values: 0x40
  - series: 'willow_adaptive_breakers_open{job="willow", instance="n2", space="default", rule="stalled"}'
    values: 1x40
  alert_rule_test:
  - {alertname: WillowBreakerOpen, eval_time: 19m, exp_alerts: []}
  - alertname: WillowBreakerOpen
    eval_time: 21m
    exp_alerts:
    - exp_labels: {severity: warning, job: willow, space: default, rule: partner}
      exp_annotations:
        summary: >-
          Open circuit breakers of the rule partner in the space default: 2.
        runbook_url: https://github.com/willow-project/willow/blob/main/docs/runbook/WillowBreakerOpen.md
  - {alertname: WillowBreakerOpen, eval_time: 32m, exp_alerts: []}

- name: backups work, with a stale follower, a short failure, and a long interval
  interval: 1m
  input_series:
  - {series: 'willow_backup_enabled{job="willow", namespace="a", instance="n0"}', values: 1x130}
  - {series: 'willow_backup_interval_seconds{job="willow", namespace="a", instance="n0"}', values: 30x130}
  - {series: 'willow_backup_last_complete_timestamp_seconds{job="willow", namespace="a", instance="n0"}', values: 0+60x30 1800x9 2460+60x89}
  - {series: 'willow_backup_missing_spaces{job="willow", namespace="a", instance="n0"}', values: 0x30 1x2 0x96}
  - {series: 'willow_backup_enabled{job="willow", namespace="a", instance="n1"}', values: 1x130}
  - {series: 'willow_backup_interval_seconds{job="willow", namespace="a", instance="n1"}', values: 30x130}
  - {series: 'willow_backup_last_complete_timestamp_seconds{job="willow", namespace="a", instance="n1"}', values: 0x130}
  - {series: 'willow_backup_missing_spaces{job="willow", namespace="a", instance="n1"}', values: 0x130}
  - {series: 'willow_backup_enabled{job="willow", namespace="hourly", instance="n0"}', values: 1x130}
  - {series: 'willow_backup_interval_seconds{job="willow", namespace="hourly", instance="n0"}', values: 3600x130}
  - {series: 'willow_backup_last_complete_timestamp_seconds{job="willow", namespace="hourly", instance="n0"}', values: 0x59 3600x59 7200x10}
  - {series: 'willow_backup_missing_spaces{job="willow", namespace="hourly", instance="n0"}', values: 0x130}
  - {series: 'willow_node_fenced{job="willow", namespace="a", instance="n0"}', values: 0x130}
  - {series: 'willow_scrub_overdue_seconds{job="willow", namespace="a", instance="n0"}', values: 0+60x10 0x119}
  promql_expr_test:
  - {expr: 'count_over_time(ALERTS{alertstate="firing", alertname!="WillowUnavailable"}[2h])', eval_time: 2h, exp_samples: []}

- name: backups are off, have never worked, or lack a partition
  interval: 1m
  input_series:
  - {series: 'willow_backup_enabled{job="willow", namespace="off", instance="n0"}', values: 0x130}
  - {series: 'willow_backup_interval_seconds{job="willow", namespace="off", instance="n0"}', values: 30x130}
  - {series: 'willow_backup_last_complete_timestamp_seconds{job="willow", namespace="off", instance="n0"}', values: 0x130}
  - {series: 'willow_backup_enabled{job="willow", namespace="never", instance="n0"}', values: 1x130}
  - {series: 'willow_backup_interval_seconds{job="willow", namespace="never", instance="n0"}', values: 30x130}
  - {series: 'willow_backup_last_complete_timestamp_seconds{job="willow", namespace="never", instance="n0"}', values: 0x130}
  - {series: 'willow_backup_missing_spaces{job="willow", namespace="never", instance="n0"}', values: 0x130}
  - {series: 'willow_backup_enabled{job="willow", namespace="partly", instance="n0"}', values: 1x130}
  - {series: 'willow_backup_interval_seconds{job="willow", namespace="partly", instance="n0"}', values: 30x130}
  - {series: 'willow_backup_last_complete_timestamp_seconds{job="willow", namespace="partly", instance="n0"}', values: 0+60x100 6000x29}
  - {series: 'willow_backup_missing_spaces{job="willow", namespace="partly", instance="n0"}', values: 0x100 1x29}
  alert_rule_test:
  - alertname: WillowBackupOff
    eval_time: 2h
    exp_alerts:
    - exp_labels: {severity: warning, job: willow, namespace: "off"}
      exp_annotations:
        summary: "Nodes without continuous backups: 1. While one of them leads the catalogue, nothing is backed up."
        runbook_url: https://github.com/willow-project/willow/blob/main/docs/runbook/WillowBackupOff.md
  - alertname: WillowBackupOld
    eval_time: 1h
    exp_alerts:
    - exp_labels: {severity: warning, job: willow, namespace: never}
      exp_annotations:
        summary: "Willow has no recent complete backup. A disaster would lose all changes since the last one."
        runbook_url: https://github.com/willow-project/willow/blob/main/docs/runbook/WillowBackupOld.md
  - alertname: WillowBackupIncomplete
    eval_time: 2h
    exp_alerts:
    - exp_labels: {severity: warning, job: willow, namespace: partly}
      exp_annotations:
        summary: "Spaces or partitions that the newest backup lacks: 1."
        runbook_url: https://github.com/willow-project/willow/blob/main/docs/runbook/WillowBackupIncomplete.md
  promql_expr_test:
  - expr: count by (namespace) (ALERTS{alertname="WillowBackupOld", alertstate="firing"})
    eval_time: 2h
    exp_samples: [{labels: '{namespace="never"}', value: 1}, {labels: '{namespace="partly"}', value: 1}]

- name: a node is fenced, and cannot finish a scrub
  interval: 1m
  input_series:
  - {series: 'willow_node_fenced{job="willow", instance="n0"}', values: 0 1x40}
  - {series: 'willow_scrub_overdue_seconds{job="willow", instance="n0"}', values: 0+60x41}
  alert_rule_test:
  - alertname: WillowNodeFenced
    eval_time: 1m
    exp_alerts:
    - exp_labels: {severity: critical, job: willow, instance: n0}
      exp_annotations:
        summary: "The node n0 has stopped serving, because a restored cluster has replaced its own."
        runbook_url: https://github.com/willow-project/willow/blob/main/docs/runbook/WillowNodeFenced.md
  - alertname: WillowScrubOverdue
    eval_time: 40m
    exp_alerts:
    - exp_labels: {severity: warning, job: willow, instance: n0}
      exp_annotations:
        summary: "Erased data should have left the disk of n0 40m 0s ago."
        runbook_url: https://github.com/willow-project/willow/blob/main/docs/runbook/WillowScrubOverdue.md

- name: of three tokens, one is about to end, one has months left, and one lives for only a week
  interval: 1m
  input_series:
  - {series: 'willow_token_start_timestamp_seconds{job="willow", instance="n0", identity="shop"}', values: -6904800x122}
  - {series: 'willow_token_end_timestamp_seconds{job="willow", instance="n0", identity="shop"}', values: 871200x122}
  - {series: 'willow_token_start_timestamp_seconds{job="willow", instance="n1", identity="shop"}', values: -6904800x122}
  - {series: 'willow_token_end_timestamp_seconds{job="willow", instance="n1", identity="shop"}', values: 871200x122}
  - {series: 'willow_token_start_timestamp_seconds{job="willow", instance="n0", identity="new"}', values: 0x122}
  - {series: 'willow_token_end_timestamp_seconds{job="willow", instance="n0", identity="new"}', values: 7776000x122}
  - {series: 'willow_token_start_timestamp_seconds{job="willow", instance="n0", identity="weekly"}', values: 0x122}
  - {series: 'willow_token_end_timestamp_seconds{job="willow", instance="n0", identity="weekly"}', values: 604800x122}
  alert_rule_test:
  - alertname: WillowTokenEnds
    eval_time: 2h
    exp_alerts:
    - exp_labels: {severity: warning, job: willow, identity: shop}
      exp_annotations:
        summary: "The token of shop ends in 10d 0h 0m 0s."
        runbook_url: https://github.com/willow-project/willow/blob/main/docs/runbook/WillowTokenEnds.md
