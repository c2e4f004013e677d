# Prometheus alert rules. docs/reference/alert-rules.md explains each alert and how to respond.
# Add this file to rule_files in prometheus.yml, and scrape /metrics on every node's API address.
groups:
  - name: quorate
    rules:
      - alert: QuorateNoQuorum
        expr: max by (shard) (quorate_l5_shard_leader) == 0 or absent(quorate_l5_shard_leader)
        for: 1m
        labels: {severity: page}
        annotations: {summary: "Shard {{ $labels.shard }} has no leader, so its tasks are blocked."}
      - alert: QuorateReplicasDiffer
        expr: max by (shard) (quorate_l5_shard_replicas_differing) > 0
        labels: {severity: page}
        annotations: {summary: "A replica of shard {{ $labels.shard }} has diverged from the others."}
      - alert: QuorateDiskLow
        expr: quorate_l5_disk_low > 0
        for: 1m
        labels: {severity: page}
        annotations: {summary: "{{ $labels.instance }} rejects new tasks because its disk is almost full."}
      - alert: QuorateMemoryFull
        expr: quorate_l5_memory_full > 0
        for: 5m
        labels: {severity: page}
        annotations: {summary: "{{ $labels.instance }} rejects new tasks because its memory budget is exhausted."}
      - alert: QuorateRollbackFailed
        expr: sum(quorate_l7_rollbacks_unsettled) > 0
        labels: {severity: page}
        annotations: {summary: "{{ $value }} failed rollbacks are unresolved."}
      - alert: QuorateInDoubt
        expr: sum(quorate_l5_tasks{state="unknown"}) > 0
        for: 15m
        labels: {severity: page}
        annotations: {summary: "{{ $value }} tasks have an unknown outcome."}
      - alert: QuorateNodeDown
        expr: quorate_l2_peers_connected < quorate_l2_peers
        for: 5m
        labels: {severity: ticket}
        annotations: {summary: "{{ $labels.instance }} can reach only {{ $value }} of its peers."}
      - alert: QuorateDiskStalled
        expr: max_over_time(quorate_l5_disk_stalled[5m]) > 0
        for: 10m
        labels: {severity: ticket}
        annotations: {summary: "Log writes on {{ $labels.instance }} are stalled."}
      - alert: QuorateClockOff
        expr: abs(quorate_l5_clock_ahead_seconds) > 5
        for: 10m
        labels: {severity: ticket}
        annotations: {summary: "The clock of {{ $labels.instance }} is off by {{ $value }} s."}
      - alert: QuorateNoAgent
        expr: sum(quorate_l5_tasks_without_agent) > 0
        for: 10m
        labels: {severity: ticket}
        annotations: {summary: "{{ $value }} waiting tasks have no healthy, capable agent."}
      - alert: QuorateTasksWait
        expr: max(quorate_l5_oldest_waiting_seconds) > 1800
        labels: {severity: ticket}
        annotations: {summary: "A task has waited for an agent for {{ $value | humanizeDuration }}."}
      - alert: QuorateApprovalWaits
        expr: max(quorate_l7_oldest_approval_seconds) > 3600
        labels: {severity: ticket}
        annotations: {summary: "A task has waited for approval for {{ $value | humanizeDuration }}."}
      - alert: QuorateDeadLetters
        expr: sum(quorate_l5_tasks{state="failed"}) > 0
        for: 5m
        labels: {severity: ticket}
        annotations: {summary: "{{ $value }} tasks have failed permanently."}
      - alert: QuorateAgentsSilent
        expr: sum by (state) (quorate_l3_agents{state=~"unresponsive|offline"}) > 0
        for: 15m
        labels: {severity: ticket}
        annotations: {summary: "{{ $value }} agents are {{ $labels.state }}."}
      - alert: QuorateBackupOld
        expr: min(quorate_l5_backup_age_seconds > 0) > 2 * (max(quorate_l5_backup_interval_seconds > 0) or vector(86400))
        for: 10m
        labels: {severity: ticket}
        annotations: {summary: "The last backup is {{ $value | humanizeDuration }} old."}
      - alert: QuorateDataDamaged
        expr: quorate_l5_data_damaged > 0
        for: 15m
        labels: {severity: page}
        annotations: {summary: "{{ $labels.instance }} has damaged data that it has not repaired."}
      - alert: QuorateDataRepaired
        expr: quorate_l5_recent_repairs > 0
        labels: {severity: ticket}
        annotations: {summary: "{{ $labels.instance }} repaired damaged files {{ $value }} times in 24 hours."}
      - alert: QuorateBackupFailing
        expr: quorate_l5_backup_failing > 0
        for: 10m
        labels: {severity: ticket}
        annotations: {summary: "{{ $labels.instance }} reports a failed backup."}
      - alert: QuorateCertificateExpires
        expr: (quorate_l2_api_certificate_expiry_timestamp_seconds > 0) - time() < 7 * 86400
        labels: {severity: ticket}
        annotations: {summary: "The API certificate of {{ $labels.instance }} has expired or expires within seven days."}
      - alert: QuorateVersionsDiffer
        expr: count(count by (version) (quorate_build_info)) > 1
        for: 1d
        labels: {severity: ticket}
        annotations: {summary: "Nodes have run {{ $value }} different versions for a day."}
