# Prometheus alert rules. The annotations of each alert explain it and say how to respond.
# Add this file to rule_files in prometheus.yml, and scrape /metrics on every node's API address.
groups:
  - name: quorate
    rules:
      - alert: QuorateNoQuorum
        expr: max by (shard) (quorate_l5_shard_leader) == 0 or absent(quorate_l5_shard_leader)
        for: 1m
        labels: {severity: page}
        annotations:
          summary: "Shard {{ $labels.shard }} has no leader, so its tasks are blocked."
          description: "Most replicas of a shard are down or partitioned. Its tasks are blocked, but no data is lost."
          response: "Restart the missing nodes with their existing data directories."
      - alert: QuorateReplicasDiffer
        expr: max by (shard) (quorate_l5_shard_replicas_differing) > 0
        labels: {severity: page}
        annotations:
          summary: "A replica of shard {{ $labels.shard }} has diverged from the others."
          description: "A replica has diverged. The replica in the minority stops automatically."
          response: "Keep its data directory for investigation, and replace the node."
      - alert: QuorateDiskLow
        expr: quorate_l5_disk_low > 0
        for: 1m
        labels: {severity: page}
        annotations:
          summary: "{{ $labels.instance }} rejects new tasks because its disk is almost full."
          description: "A node is almost full. Unless a majority has space, new tasks get `disk_full`."
          response: "Free disk space or raise `--disk-budget`. See `quorate help disk`."
      - alert: QuorateMemoryFull
        expr: quorate_l5_memory_full > 0
        for: 5m
        labels: {severity: page}
        annotations:
          summary: "{{ $labels.instance }} rejects new tasks because its memory budget is exhausted."
          description: "A node rejects new tasks with `memory_full`."
          response: "Wait for tasks to finish, cancel tasks or raise `--memory-budget`."
      - alert: QuorateRollbackFailed
        expr: sum(quorate_l7_rollbacks_unsettled) > 0
        labels: {severity: page}
        annotations:
          summary: "{{ $value }} failed rollbacks are unresolved."
          description: "A rollback failed, so a side effect has not been undone."
          response: "Run `quorate task list --rollback-failed`, then `quorate task resolve`."
      - alert: QuorateInDoubt
        expr: sum(quorate_l5_tasks{state="unknown"}) > 0
        for: 15m
        labels: {severity: page}
        annotations:
          summary: "{{ $value }} tasks have an unknown outcome."
          description: "The outcome of an `exactly_once` task is unknown, and no verifier has resolved it."
          response: "Run `quorate task list --state unknown`, then `quorate task resolve`."
      - alert: QuorateNodeDown
        expr: quorate_l2_peers_connected < quorate_l2_peers
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.instance }} can reach only {{ $value }} of its peers."
          description: "A node cannot reach all of its peers."
          response: "Run `quorate status` to find the unreachable node."
      - alert: QuorateDiskStalled
        expr: max_over_time(quorate_l5_disk_stalled[5m]) > 0
        for: 10m
        labels: {severity: ticket}
        annotations:
          summary: "Log writes on {{ $labels.instance }} are stalled."
          description: "Log writes take seconds. The node transfers its leaderships."
          response: "Check the storage device."
      - alert: QuorateClockOff
        expr: abs(quorate_l5_clock_ahead_seconds) > 5
        for: 10m
        labels: {severity: ticket}
        annotations:
          summary: "The clock of {{ $labels.instance }} is off by {{ $value }} s."
          description: "A node's clock differs from ledger time."
          response: "Synchronize it with NTP. See `quorate help clocks`."
      - alert: QuorateNoAgent
        expr: sum(quorate_l5_tasks_without_agent) > 0
        for: 10m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $value }} waiting tasks have no healthy, capable agent."
          description: "Tasks are waiting, and no healthy agent has the required capability."
          response: "Run `quorate doctor` to find the capability, and start an agent for it."
      - alert: QuorateTasksWait
        expr: max(quorate_l5_oldest_waiting_seconds) > 1800
        labels: {severity: ticket}
        annotations:
          summary: "A task has waited for an agent for {{ $value | humanizeDuration }}."
          description: "A task has waited 30 minutes for an agent."
          response: "Run `quorate task why ID`, and add agents if needed."
      - alert: QuorateApprovalWaits
        expr: max(quorate_l7_oldest_approval_seconds) > 3600
        labels: {severity: ticket}
        annotations:
          summary: "A task has waited for approval for {{ $value | humanizeDuration }}."
          description: "A task has waited an hour for approval."
          response: "Run `quorate task list --state awaiting_approval`."
      - alert: QuorateDeadLetters
        # A node of an older release reports only its failed tasks.
        expr: sum(quorate_l5_dead_letters or ignoring (state) quorate_l5_tasks{state="failed"}) > 0
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $value }} tasks have failed permanently."
          description: "Tasks have failed or timed out, and no workflow was waiting for them. By default, they stay for 14 days."
          response: "Run `quorate task list --dead-letters`, then `quorate task retry` or `quorate task dismiss`."
      - alert: QuorateAgentsSilent
        expr: sum by (state) (quorate_l3_agents{state=~"unresponsive|offline"}) > 0
        for: 15m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $value }} agents are {{ $labels.state }}."
          description: "Registered agents are unresponsive or offline."
          response: "Run `quorate agent list`, and deregister agents that will not return."
      - alert: QuorateBackupOld
        expr: min(quorate_l5_backup_age_seconds > 0) > 2 * (max(quorate_l5_backup_interval_seconds > 0) or vector(86400))
        for: 10m
        labels: {severity: ticket}
        annotations:
          summary: "The last backup is {{ $value | humanizeDuration }} old."
          description: "The last backup is older than two intervals, or two days without a schedule. It does not fire before the first backup."
          response: "Start the node that has `--backup-dir`, or run `quorate backup`."
      - alert: QuorateDataDamaged
        expr: quorate_l5_data_damaged > 0
        for: 15m
        labels: {severity: page}
        annotations:
          summary: "{{ $labels.instance }} has damaged data that it has not repaired."
          description: "A node's damaged data is not repaired after 15 minutes."
          response: "Its log gives the reason; see `quorate help troubleshooting`."
      - alert: QuorateDataRepaired
        expr: quorate_l5_recent_repairs > 0
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.instance }} repaired damaged files {{ $value }} times in 24 hours."
          description: "A node repaired a file in the last 24 hours."
          response: "Check the storage device."
      - alert: QuorateBackupFailing
        expr: quorate_l5_backup_failing > 0
        for: 10m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.instance }} reports a failed backup."
          description: "A node's scheduled backups fail, or the last backup was a manual one that failed."
          response: "Run `quorate doctor` for the cause."
      - alert: QuorateCertificateExpires
        expr: (quorate_l2_api_certificate_expiry_timestamp_seconds > 0) - time() < 7 * 86400
        labels: {severity: ticket}
        annotations:
          summary: "The API certificate of {{ $labels.instance }} has expired or expires within seven days."
          description: "The certificate from `--tls-cert`, or one of its intermediate certificates, expires within seven days."
          response: "Replace the files. No restart is needed."
      - alert: QuorateVersionsDiffer
        expr: count(count by (version) (quorate_build_info)) > 1
        for: 1d
        labels: {severity: ticket}
        annotations:
          summary: "Nodes have run {{ $value }} different versions for a day."
          description: "A rolling upgrade is incomplete."
          response: "Upgrade the remaining nodes."
