# promtool test rules guarded-system.test.yml
# In each case n1 is ill, n2 is just within the limit, and n3 has no series at all.
rule_files: [guarded-system.rules.yml]
evaluation_interval: 1m
tests:
  - interval: 1m
    input_series:
      - {series: 'up{member="n1"}', values: 0x20}
      - {series: 'up{member="n2"}', values: 1x20}
    alert_rule_test:
      - eval_time: 10m
        alertname: GuardedNodeCrashed
        exp_alerts:
          - exp_labels: {member: n1, severity: critical, quorate_playbook: s35, quorate_target: n1}
            exp_annotations: {summary: "n1 does not answer scrapes"}
  - interval: 1m
    input_series:
      - {series: 'connected_peers{member="n1"}', values: 0x20}
      - {series: 'connected_peers{member="n2"}', values: 2x20}
    alert_rule_test:
      - eval_time: 10m
        alertname: GuardedNodePartitioned
        exp_alerts:
          - exp_labels: {member: n1, severity: critical, quorate_playbook: s37, quorate_target: n1}
            exp_annotations: {summary: "n1 has no peers"}
  - interval: 1m
    input_series:
      - {series: 'pg_up{member="n1"}', values: 0x20}
      - {series: 'pg_up{member="n2"}', values: 1x20}
    alert_rule_test:
      - eval_time: 10m
        alertname: GuardedDatabaseDown
        exp_alerts:
          - exp_labels: {member: n1, severity: critical}
            exp_annotations: {summary: "n1 cannot reach its database"}
  - interval: 1m
    input_series:
      - {series: 'signature_failures_total{member="n1"}', values: 0+5x20}
      - {series: 'signature_failures_total{member="n2"}', values: 7x20}
    alert_rule_test:
      - eval_time: 10m
        alertname: GuardedMaliciousPeer
        exp_alerts:
          - exp_labels: {member: n1, severity: critical}
            exp_annotations: {summary: "n1 receives invalid signatures"}
  - interval: 1m
    input_series:
      - {series: 'node_cpu_seconds_total{member="n1", mode="idle"}', values: 0+9x20}
      - {series: 'node_cpu_seconds_total{member="n2", mode="idle"}', values: 0+15x20}
    alert_rule_test:
      - {eval_time: 4m, alertname: GuardedCpuHigh, exp_alerts: []}
      - eval_time: 10m
        alertname: GuardedCpuHigh
        exp_alerts:
          - exp_labels: {member: n1, severity: warning}
            exp_annotations: {summary: "n1 uses over 80% of its processors"}
  - interval: 1m
    input_series:
      - {series: 'node_memory_MemAvailable_bytes{member="n1"}', values: 14x20}
      - {series: 'node_memory_MemAvailable_bytes{member="n2"}', values: 16x20}
      - {series: 'node_memory_MemTotal_bytes{member="n1"}', values: 100x20}
      - {series: 'node_memory_MemTotal_bytes{member="n2"}', values: 100x20}
    alert_rule_test:
      - {eval_time: 4m, alertname: GuardedMemoryHigh, exp_alerts: []}
      - eval_time: 10m
        alertname: GuardedMemoryHigh
        exp_alerts:
          - exp_labels: {member: n1, severity: warning}
            exp_annotations: {summary: "n1 uses over 85% of its memory"}
  - interval: 1m
    input_series:
      - {series: 'queue_depth{member="n1"}', values: 1001x20}
      - {series: 'queue_depth{member="n2"}', values: 1000x20}
    alert_rule_test:
      - eval_time: 10m
        alertname: GuardedQueueDeep
        exp_alerts:
          - exp_labels: {member: n1, severity: warning}
            exp_annotations: {summary: "n1 has over 1,000 queued events"}
  - interval: 1m
    input_series:
      - {series: 'redis_up{member="n1"}', values: 0x20}
      - {series: 'redis_up{member="n2"}', values: 1x20}
    alert_rule_test:
      - eval_time: 10m
        alertname: GuardedCacheDown
        exp_alerts:
          - exp_labels: {member: n1, severity: warning}
            exp_annotations: {summary: "n1 cannot reach its cache"}
  - interval: 1m
    input_series:
      - {series: 'process_start_time_seconds{member="n1"}', values: 1x5 2x15}
      - {series: 'process_start_time_seconds{member="n2"}', values: 1x20}
    alert_rule_test:
      - eval_time: 10m
        alertname: GuardedNodeRestarted
        exp_alerts:
          - exp_labels: {member: n1, severity: info}
            exp_annotations: {summary: "n1 has restarted"}
  - interval: 1m
    input_series:
      - {series: 'connected_peers{member="n1"}', values: 1x5 2x15}
      - {series: 'connected_peers{member="n2"}', values: 2x20}
    alert_rule_test:
      - eval_time: 10m
        alertname: GuardedNewPeer
        exp_alerts:
          - exp_labels: {member: n1, severity: info}
            exp_annotations: {summary: "n1 has a new peer"}
  - interval: 1m
    input_series:
      - {series: 'request_duration_seconds_bucket{member="n1", le="1"}', values: 0+1x20}
      - {series: 'request_duration_seconds_bucket{member="n2", le="1"}', values: 0+10x20}
      - {series: 'request_duration_seconds_bucket{member="n1", le="5"}', values: 0+10x20}
      - {series: 'request_duration_seconds_bucket{member="n2", le="5"}', values: 0+10x20}
      - {series: 'request_duration_seconds_bucket{member="n1", le="+Inf"}', values: 0+10x20}
      - {series: 'request_duration_seconds_bucket{member="n2", le="+Inf"}', values: 0+10x20}
    alert_rule_test:
      - {eval_time: 4m, alertname: GuardedNodeDegraded, exp_alerts: []}
      - eval_time: 10m
        alertname: GuardedNodeDegraded
        exp_alerts:
          - exp_labels: {member: n1, severity: info}
            exp_annotations: {summary: "n1 answers slowly"}
  # A first start: n1 runs alone, and n2 has never run.
  - interval: 1m
    input_series:
      - {series: 'connected_peers{member="n1"}', values: 0x20}
      - {series: 'up{member="n2"}', values: 0x20}
      - {series: 'pg_up{member="n2"}', values: 0x20}
      - {series: 'quorate_member_unstarted{cluster="kv", member="n1"}', values: 0x20}
      - {series: 'quorate_member_unstarted{cluster="kv", member="n2"}', values: 1x20}
      - {series: 'quorate_cluster_verdict{cluster="kv", cause="not-started"}', values: 1x20}
    alert_rule_test:
      - {eval_time: 10m, alertname: GuardedNodeCrashed, exp_alerts: []}
      - {eval_time: 10m, alertname: GuardedNodePartitioned, exp_alerts: []}
      - {eval_time: 10m, alertname: GuardedDatabaseDown, exp_alerts: []}
