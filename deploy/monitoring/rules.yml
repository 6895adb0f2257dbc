# Alert rules for Quorate. See docs/how-to/get-notified.md; test with `promtool test rules rules.test.yml`.
# Values of the replicated state are aggregated, so that one event is one alert.
# A range is at least 4m. Prometheus 3 leaves out its left end, and scrapes once a minute by default.
groups:
  - name: quorate
    rules:
      # A coordinator that is cut off sees an outage, so any other one that sees the cluster serve outweighs it.
      - alert: GuardedClusterNotServing
        expr: |
          count by (cluster) (quorate_cluster_verdict{state="not-serving", cause!~"not-started|halted|two-writers"})
          unless count by (cluster) (quorate_cluster_verdict{state=~"serving|degraded"})
        for: 15s
        labels:
          severity: critical
        annotations:
          summary: '{{ $labels.cluster }} is not serving'
          runbook_url: docs/reference/alerts.md#guardedclusternotserving
      # The quorate_* labels open a draft. They would be ignored on an alert named Quorate*.
      - alert: GuardedMemberDown
        expr: |
          avg by (cluster, member) (quorate_agent_member_up) < 0.5
          unless max by (cluster, member) (quorate_agent_member_tombstoned) == 1
          unless max by (cluster, member) (quorate_member_unlisted) == 1
          unless min by (cluster, member) (quorate_member_unstarted) == 1
          unless on (cluster) (
            count by (cluster) (quorate_cluster_verdict{cause="not-started"}) == count by (cluster) (quorate_cluster_verdict)
          )
        for: 30s
        labels:
          severity: warning
          quorate_cluster: '{{ $labels.cluster }}'
          quorate_target: '{{ $labels.member }}'
        annotations:
          summary: 'Member {{ $labels.member }} of {{ $labels.cluster }} is down'
          runbook_url: docs/reference/alerts.md#guardedmemberdown
      - alert: QuorateNoLeader
        expr: max without (instance, pod) (quorate_raft_has_leader) == 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: 'No coordinator knows a leader'
          runbook_url: docs/reference/alerts.md#quoratenoleader
      - alert: QuorateInsufficientMembers
        expr: |
          sum without (instance, pod) (up{job="quorate-coordinator"})
          < floor(count without (instance, pod) (up{job="quorate-coordinator"}) / 2) + 1
        for: 3m
        labels:
          severity: critical
        annotations:
          summary: 'Fewer than a majority of the coordinators are up'
          runbook_url: docs/reference/alerts.md#quorateinsufficientmembers
      - alert: QuorateMemberDown
        expr: up{job="quorate-coordinator"} == 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: 'Coordinator {{ $labels.instance }} is down'
          runbook_url: docs/reference/alerts.md#quoratememberdown
      - alert: QuorateLeaderFlapping
        expr: max without (instance, pod) (increase(quorate_raft_leader_changes_total[15m])) > 3
        labels:
          severity: warning
        annotations:
          summary: 'The leader changed more than three times in 15 minutes'
          runbook_url: docs/reference/alerts.md#quorateleaderflapping
      - alert: QuorateMemberLagging
        expr: quorate_raft_trails_leader_entries > 1000
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: 'Coordinator {{ $labels.peer }} trails the leader'
          runbook_url: docs/reference/alerts.md#quoratememberlagging
      # A leaf that was applied a minute ago is not certified yet.
      - alert: QuorateCertificationLag
        expr: quorate_log_applied_size offset 1m > quorate_log_certified_size
        for: 2m
        labels:
          severity: critical
        annotations:
          summary: 'The log on {{ $labels.instance }} is not being certified'
          runbook_url: docs/reference/alerts.md#quoratecertificationlag
      - alert: QuorateLogDivergence
        expr: |
          increase(quorate_log_divergence_total[1h]) > 0
          or quorate_agent_log_split_view == 1
        labels:
          severity: critical
        annotations:
          summary: '{{ $labels.instance }} saw contradicting log heads'
          runbook_url: docs/reference/alerts.md#quoratelogdivergence
      - alert: QuorateEquivocation
        expr: max without (instance, pod) (increase(quorate_equivocations_total[1h])) > 0
        labels:
          severity: critical
        annotations:
          summary: 'A validator signed conflicting statements'
          runbook_url: docs/reference/alerts.md#quorateequivocation
      - alert: QuorateActionStuck
        expr: max without (instance, pod) (quorate_slot_held_seconds > (quorate_slot_deadline_seconds > 0))
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: 'An action on {{ $labels.cluster }} is past its deadline'
          runbook_url: docs/reference/alerts.md#quorateactionstuck
      - alert: QuorateRemediationNotEffective
        expr: max without (instance, pod) (increase(quorate_outcomes_total{verdict=~"ineffective|harmful|inconclusive"}[15m])) > 0
        labels:
          severity: critical
        annotations:
          summary: 'A remediation was {{ $labels.verdict }}'
          runbook_url: docs/reference/alerts.md#quorateremediationnoteffective
      - alert: QuorateApprovalWaiting
        expr: max without (instance, pod) (quorate_approval_waiting_seconds) > 900
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: 'An approved proposal for {{ $labels.cluster }} is held back ({{ $labels.waiting_for }})'
          runbook_url: docs/reference/alerts.md#quorateapprovalwaiting
      - alert: QuorateBudgetExhausted
        expr: max without (instance, pod) (quorate_budget_next_allowed_timestamp_seconds) - time() > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: 'The budget {{ $labels.key }} is spent'
          runbook_url: docs/reference/alerts.md#quoratebudgetexhausted
      - alert: QuorateBreakerOpen
        expr: max without (instance, pod) (quorate_breaker_open) == 1
        labels:
          severity: warning
        annotations:
          summary: 'The breaker of {{ $labels.target }} in {{ $labels.cluster }} is open'
          runbook_url: docs/reference/alerts.md#quoratebreakeropen
      - alert: QuorateUnacknowledgedDecision
        expr: max without (instance, pod) (quorate_decisions_unacknowledged) > 0
        for: 30m
        labels:
          severity: warning
        annotations:
          summary: 'Decisions on {{ $labels.cluster }} are not acknowledged'
          runbook_url: docs/reference/alerts.md#quorateunacknowledgeddecision
      - alert: QuorateIncidentOverdue
        expr: max without (instance, pod) (quorate_incidents_overdue) > 0
        labels:
          severity: warning
        annotations:
          summary: 'An incident on {{ $labels.cluster }} has missed its {{ $labels.timer }} deadline'
          runbook_url: docs/reference/alerts.md#quorateincidentoverdue
      - alert: QuorateIncidentUnverified
        expr: max without (instance, pod) (quorate_incidents_unverified) > 0
        labels:
          severity: warning
        annotations:
          summary: 'A recovery on {{ $labels.cluster }} has no record'
          runbook_url: docs/reference/alerts.md#quorateincidentunverified
      - alert: QuoratePauseForgotten
        expr: |
          time() - min without (instance, pod) (
            quorate_automation_paused_timestamp_seconds > 0 and quorate_automation_paused == 1
          ) > 86400
        labels:
          severity: warning
        annotations:
          summary: 'Automation of {{ $labels.cluster }} has been paused for a day'
          runbook_url: docs/reference/alerts.md#quoratepauseforgotten
      - alert: QuorateDrillLeftRunning
        expr: max without (instance, pod) (quorate_drill_running) == 1
        for: 4h
        labels:
          severity: warning
        annotations:
          summary: 'A drill on {{ $labels.cluster }} has run for four hours'
          runbook_url: docs/reference/alerts.md#quoratedrillleftrunning
      - alert: QuorateAgentSilent
        expr: time() - max without (instance, pod) (quorate_agent_last_seen_timestamp_seconds) > 120
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: 'The agent of {{ $labels.member }} in {{ $labels.cluster }} is silent'
          runbook_url: docs/reference/alerts.md#quorateagentsilent
      - alert: QuorateClockSkew
        expr: abs(quorate_clock_offset_seconds) > 1
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: 'The clocks of {{ $labels.instance }} and coordinator {{ $labels.peer }} differ'
          runbook_url: docs/reference/alerts.md#quorateclockskew
      - alert: QuorateStorageQuota
        expr: quorate_store_bytes / quorate_store_quota_bytes > 0.7
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: '{{ $labels.instance }} has used 70% of its storage quota'
          runbook_url: docs/reference/alerts.md#quoratestoragequota
      - alert: QuorateFsyncSlow
        expr: histogram_quantile(0.99, rate(quorate_store_fsync_seconds_bucket[5m])) > 0.25
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: 'The disk of {{ $labels.instance }} is slow'
          runbook_url: docs/reference/alerts.md#quoratefsyncslow
      - alert: QuorateTlsCertificateExpiry
        expr: quorate_tls_certificate_not_after_timestamp_seconds - time() < 14 * 86400
        for: 1h
        labels:
          severity: warning
        annotations:
          summary: 'The TLS certificate of {{ $labels.instance }} expires within 14 days'
          runbook_url: docs/reference/alerts.md#quoratetlscertificateexpiry
      - alert: QuorateNotificationsFailing
        expr: |
          max without (instance, pod) (quorate_notification_oldest_pending_seconds) > 300
          or max without (instance, pod) (increase(quorate_notifications_dropped_total[1h])) > 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: 'Notifications to {{ $labels.sink }} are not delivered'
          runbook_url: docs/reference/alerts.md#quoratenotificationsfailing
      - alert: QuorateDrillOverdue
        expr: max without (instance, pod) (quorate_drill_overdue + quorate_drill_failed) > 0
        for: 1h
        labels:
          severity: warning
        annotations:
          summary: 'A drill on {{ $labels.cluster }} is overdue or has failed'
          runbook_url: docs/reference/alerts.md#quoratedrilloverdue
      - alert: GuardedClusterSplit
        expr: |
          max without (instance, pod) (quorate_cluster_writers) > 1
          or on (cluster) count by (cluster) (quorate_cluster_verdict{cause="two-writers"})
        for: 30s
        labels:
          severity: critical
        annotations:
          summary: '{{ $labels.cluster }} has more than one writer'
          runbook_url: docs/reference/alerts.md#guardedclustersplit
      - alert: GuardedMemberNotParticipating
        expr: |
          max without (instance, pod) (quorate_member_participating) == 0
          unless on (cluster, member) min by (cluster, member) (quorate_member_unstarted) == 1
          unless on (cluster) (
            count by (cluster) (quorate_cluster_verdict{cause="not-started"}) == count by (cluster) (quorate_cluster_verdict)
          )
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: '{{ $labels.member }} of {{ $labels.cluster }} does not participate'
          runbook_url: docs/reference/alerts.md#guardedmembernotparticipating
      # A coordinator that the agent no longer reaches keeps its last report.
      - alert: QuorateBackupFailing
        expr: avg without (instance, pod) (quorate_backup_failing) >= 0.5
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: 'The backups of {{ $labels.member }} in {{ $labels.cluster }} are missing or failing'
          runbook_url: docs/reference/alerts.md#quoratebackupfailing
      # The range keeps a short or flapping alarm as one alert.
      - alert: GuardedClusterAlarm
        expr: max without (instance, pod, severity) (max_over_time(quorate_cluster_alarms{severity=~"p1|p2"}[5m])) > 0
        labels:
          severity: critical
        annotations:
          summary: 'Agents of {{ $labels.cluster }} raise the alarm {{ $labels.kind }}'
          runbook_url: docs/reference/alerts.md#guardedclusteralarm
