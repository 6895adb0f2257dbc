# Alerts about the guarded system. Each scrape target needs the label `member`.
#
# The node_*, pg_up and redis_up metrics are those of the standard exporters. Replace connected_peers,
# signature_failures_total, queue_depth and request_duration_seconds with your system's own names.
# An alert with a quorate_playbook label opens a draft; it never acts by itself.
# Quorate's own metrics, where they are scraped too, keep a first start quiet.
groups:
  - name: guarded-system
    rules:
      - alert: GuardedNodeCrashed
        expr: up{member!=""} == 0 unless on (member) min by (member) (quorate_member_unstarted) == 1
        for: 1m
        labels: {severity: critical, quorate_playbook: s35, quorate_target: "{{ $labels.member }}"}
        annotations: {summary: "{{ $labels.member }} does not answer scrapes"}
      - alert: GuardedNodePartitioned
        expr: |
          connected_peers{member!=""} == 0
          unless on (member) (
            quorate_member_unstarted and on (cluster)
            count by (cluster) (quorate_cluster_verdict{cause="not-started"}) == count by (cluster) (quorate_cluster_verdict)
          )
        for: 1m
        labels: {severity: critical, quorate_playbook: s37, quorate_target: "{{ $labels.member }}"}
        annotations: {summary: "{{ $labels.member }} has no peers"}
      - alert: GuardedDatabaseDown
        expr: pg_up{member!=""} == 0 unless on (member) min by (member) (quorate_member_unstarted) == 1
        for: 1m
        labels: {severity: critical}
        annotations: {summary: "{{ $labels.member }} cannot reach its database"}
      - alert: GuardedMaliciousPeer
        expr: increase(signature_failures_total{member!=""}[5m]) > 10
        labels: {severity: critical}
        annotations: {summary: "{{ $labels.member }} receives invalid signatures"}
      - alert: GuardedCpuHigh
        expr: 100 * (1 - avg by (member) (rate(node_cpu_seconds_total{mode="idle", member!=""}[4m]))) > 80
        for: 5m
        labels: {severity: warning}
        annotations: {summary: "{{ $labels.member }} uses over 80% of its processors"}
      - alert: GuardedMemoryHigh
        expr: 100 * (1 - node_memory_MemAvailable_bytes{member!=""} / node_memory_MemTotal_bytes) > 85
        for: 5m
        labels: {severity: warning}
        annotations: {summary: "{{ $labels.member }} uses over 85% of its memory"}
      - alert: GuardedQueueDeep
        expr: queue_depth{member!=""} > 1000
        for: 1m
        labels: {severity: warning}
        annotations: {summary: "{{ $labels.member }} has over 1,000 queued events"}
      - alert: GuardedCacheDown
        expr: redis_up{member!=""} == 0
        for: 1m
        labels: {severity: warning}
        annotations: {summary: "{{ $labels.member }} cannot reach its cache"}
      - alert: GuardedNodeRestarted
        expr: changes(process_start_time_seconds{member!=""}[10m]) > 0
        labels: {severity: info}
        annotations: {summary: "{{ $labels.member }} has restarted"}
      - alert: GuardedNewPeer
        expr: delta(connected_peers{member!=""}[10m]) > 0
        labels: {severity: info}
        annotations: {summary: "{{ $labels.member }} has a new peer"}
      - alert: GuardedNodeDegraded
        expr: histogram_quantile(0.99, sum by (member, le) (rate(request_duration_seconds_bucket{member!=""}[5m]))) > 1
        for: 5m
        labels: {severity: info}
        annotations: {summary: "{{ $labels.member }} answers slowly"}
