# Prometheus alert rules. The annotations of each alert explain it and say how to respond.
# Add this file to rule_files in prometheus.yml, and scrape /metrics on every node's API address.
# Use one job for each cluster: the label job names the cluster in every alert.
# In the rules on quorate_l5_doctor_tasks, the second line covers the nodes of older releases.
groups:
  - name: quorate
    rules:
      - alert: QuorateNoQuorum
        # A follower vouches for a leader that is not scraped.
        # A dead cluster exports nothing, so the later lines recognize its job by name or by its earlier metrics.
        # After you remove a job, the alert fires for an hour.
        expr: |
          (max by (job, shard) (quorate_l5_shard_leader) == 0 unless on (job, shard) quorate_l5_shard_has_leader == 1)
          or max by (job) (up{job=~".*quorate.*"}) == 0
          or (max by (job) (up) and on (job) last_over_time(quorate_l2_peers[7d]) unless on (job) quorate_l5_shard_leader)
          or (max by (job) (last_over_time(quorate_l2_peers[1h])) unless on (job) quorate_l5_shard_leader)
          or (absent(quorate_l5_shard_leader) unless on () last_over_time(quorate_l2_peers[1h]))
        for: 1m
        labels: {severity: page}
        annotations:
          summary: "{{ $labels.job }}: {{ with $labels.shard }}Shard {{ . }} has no leader, so its tasks are blocked.{{ else }}No member responds.{{ end }}"
          description: "Most replicas of a shard are down or partitioned, or no member can be scraped. Tasks are blocked, but no data is lost."
          response: "Restart the missing nodes with their existing data directories."
      - alert: QuorateReplicasDiffer
        expr: max by (job, shard) (quorate_l5_shard_replicas_differing) > 0
        labels: {severity: page}
        annotations:
          summary: "{{ $labels.job }}: A replica of shard {{ $labels.shard }} has diverged from the others."
          description: "A replica has diverged. The replica in the minority stops automatically."
          response: "Keep its data directory for investigation, and replace the node."
      - alert: QuorateDiskLow
        expr: quorate_l5_disk_low > 0
        for: 1m
        labels: {severity: page}
        annotations:
          summary: "{{ $labels.job }}: {{ $labels.instance }} rejects new tasks because its disk is almost full."
          description: "A node is almost full. Unless a majority has space, new tasks get `disk_full`."
          response: "Free disk space or raise `--disk-budget`. See `quorate help disk`."
      - alert: QuorateMemoryFull
        expr: quorate_l5_memory_full > 0
        for: 5m
        labels: {severity: page}
        annotations:
          summary: "{{ $labels.job }}: {{ $labels.instance }} rejects new tasks because its memory budget is exhausted."
          description: "A node rejects new tasks with `memory_full`."
          response: "Wait for tasks to finish, cancel tasks or raise `--memory-budget`."
      - alert: QuorateRollbackFailed
        expr: |
          max by (job, fleet) (quorate_l5_doctor_tasks{check="rollbacks"})
          or sum by (job) (quorate_l7_rollbacks_unsettled unless on (job, instance) quorate_l5_doctor_timestamp_seconds) > 0
        labels: {severity: page}
        annotations:
          summary: "{{ $labels.job }}: {{ $value }} failed rollbacks{{ with $labels.fleet }} of fleet {{ . }}{{ end }} are unresolved."
          description: "A rollback failed, so a side effect has not been undone."
          response: "Run `quorate task list --rollback-failed`, then `quorate task why ID`."
      - alert: QuorateInDoubt
        expr: |
          max by (job, fleet) (quorate_l5_doctor_tasks{check="in doubt"})
          or sum by (job) (quorate_l5_tasks{state="unknown"} unless on (job, instance) quorate_l5_doctor_timestamp_seconds) > 0
        for: 15m
        labels: {severity: page}
        annotations:
          summary: "{{ $labels.job }}: {{ $value }} tasks{{ with $labels.fleet }} of fleet {{ . }}{{ end }} have an unknown outcome."
          description: "The outcome of an `exactly_once` task is unknown, and no verifier has resolved it."
          response: "Run `quorate task list --state unknown`, then `quorate task resolve`."
      - alert: QuorateNodeDown
        expr: quorate_l2_peers_connected < quorate_l2_peers
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.job }}: {{ $labels.instance }} can reach only {{ $value }} of its peers."
          description: "A node cannot reach all of its peers."
          response: "Run `quorate status` to find the unreachable node."
      - alert: QuorateDiskStalled
        expr: max_over_time(quorate_l5_disk_stalled[5m]) > 0
        for: 10m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.job }}: Log writes on {{ $labels.instance }} are stalled."
          description: "Log writes take seconds. The node transfers its leaderships."
          response: "Check the storage device."
      - alert: QuorateClockOff
        expr: abs(quorate_l5_clock_ahead_seconds) > 5
        for: 10m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.job }}: The clock of {{ $labels.instance }} is off by {{ $value }} s."
          description: "A node's clock differs from ledger time."
          response: "Synchronize it with NTP. See `quorate help clocks`."
      - alert: QuorateNoAgent
        expr: |
          max by (job, fleet) (quorate_l5_doctor_tasks{check="execution"})
          or sum by (job) (quorate_l5_tasks_without_agent unless on (job, instance) quorate_l5_doctor_timestamp_seconds) > 0
        for: 10m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.job }}: {{ $value }} waiting tasks{{ with $labels.fleet }} of fleet {{ . }}{{ end }} have no healthy, capable agent."
          description: "Tasks are waiting, and no healthy agent has the required capability."
          response: "Run `quorate doctor` to find the capability, and start an agent for it."
      - alert: QuorateTasksWait
        expr: |
          max by (job, fleet) (quorate_l5_doctor_tasks{check="waiting tasks"})
          or count by (job) (quorate_l5_oldest_waiting_seconds > 1800 unless on (job, instance) quorate_l5_doctor_timestamp_seconds) > 0
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.job }}: Tasks{{ with $labels.fleet }} of fleet {{ . }}{{ end }} have waited over 30 minutes for an agent."
          description: "A task has waited 30 minutes for an agent."
          response: "Run `quorate doctor` to find one, and add agents if needed."
      - alert: QuorateApprovalWaits
        expr: |
          max by (job, fleet) (quorate_l5_doctor_tasks{check="approvals"})
          or count by (job) (quorate_l7_oldest_approval_seconds > 3600 unless on (job, instance) quorate_l5_doctor_timestamp_seconds) > 0
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.job }}: Tasks{{ with $labels.fleet }} of fleet {{ . }}{{ end }} have waited over an hour for approval."
          description: "A task has waited an hour for approval."
          response: "Run `quorate task list --state awaiting_approval`."
      - alert: QuorateDeadLetters
        expr: |
          max by (job, fleet) (quorate_l5_doctor_tasks{check="dead letters"})
          or sum by (job) ((quorate_l5_dead_letters or ignoring (state) quorate_l5_tasks{state="failed"}) unless on (job, instance) quorate_l5_doctor_timestamp_seconds) > 0
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.job }}: {{ $value }} tasks{{ with $labels.fleet }} of fleet {{ . }}{{ end }} have failed permanently."
          description: "Tasks have failed or timed out, and no workflow was waiting for them. By default, they stay for 14 days."
          response: "Run `quorate task list --dead-letters`, then `quorate task retry --dead-letters` or `quorate task dismiss --dead-letters`."
      - alert: QuorateAgentsSilent
        expr: max by (job, state) (quorate_l3_agents{state=~"unresponsive|offline"}) > 0
        for: 15m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.job }}: {{ $value }} agents are {{ $labels.state }}."
          description: "Registered agents are unresponsive or offline."
          response: "Run `quorate agent list`, and deregister agents that will not return."
      - alert: QuorateSiteOffline
        expr: max by (job) (quorate_l2_site_longest_absence_seconds) > 86400
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.job }}: A site has been offline for {{ $value | humanizeDuration }}."
          description: "The link between a site and its hub has been down for over a day. Its tasks wait, and none is lost."
          response: "Run `quorate site list --offline` at the hub, and check the link at each site."
      - alert: QuorateBackupOld
        expr: |
          min by (job) (quorate_l5_backup_age_seconds > 0)
          > 2 * (max by (job) (quorate_l5_backup_interval_seconds > 0) or 86400 * group by (job) (quorate_l5_backup_age_seconds))
        for: 10m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.job }}: The last backup is {{ $value | humanizeDuration }} old."
          description: "The last backup is older than two intervals, or two days without a schedule. It does not fire before the first backup."
          response: "Start the node that has `--backup-dir`, or run `quorate backup`."
      - alert: QuorateDataDamaged
        expr: quorate_l5_data_damaged > 0
        for: 15m
        labels: {severity: page}
        annotations:
          summary: "{{ $labels.job }}: {{ $labels.instance }} has damaged data that it has not repaired."
          description: "A node's damaged data is not repaired after 15 minutes."
          response: "Its log gives the reason; see `quorate help troubleshooting`."
      - alert: QuorateDataRepaired
        expr: quorate_l5_recent_repairs > 0
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.job }}: {{ $labels.instance }} repaired damaged files {{ $value }} times in 24 hours."
          description: "A node repaired a file in the last 24 hours."
          response: "Check the storage device."
      - alert: QuorateBackupFailing
        expr: quorate_l5_backup_failing > 0
        for: 10m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.job }}: {{ $labels.instance }} reports a failed backup."
          description: "A node's scheduled backups fail, or the last backup was a manual one that failed."
          response: "Run `quorate doctor` for the cause."
      - alert: QuorateCertificateExpires
        expr: (quorate_l2_api_certificate_expiry_timestamp_seconds > 0) - time() < 7 * 86400
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.job }}: The API certificate of {{ $labels.instance }} has expired or expires within seven days."
          description: "The certificate from `--tls-cert`, or one of its intermediate certificates, expires within seven days."
          response: "Replace the files. No restart is needed."
      - alert: QuorateVersionsDiffer
        expr: count by (job) (count by (job, version) (quorate_build_info)) > 1
        for: 1d
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.job }}: Nodes have run {{ $value }} different versions for a day."
          description: "A rolling upgrade is incomplete."
          response: "Upgrade the remaining nodes."
      - alert: QuorateScrapeFailing
        expr: up == 0 and on (job) quorate_build_info
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.job }}: {{ $labels.instance }} cannot be scraped."
          description: "Prometheus cannot scrape a node."
          response: "Start the node, or correct the target."
      - alert: QuorateCheckFails
        # The omitted checks have their own rules.
        expr: max by (job, check, fleet) (quorate_l5_doctor_check{check!~"peers|replicas|disks|memory|damage"}) == 2
        for: 5m
        labels: {severity: page}
        annotations:
          summary: "{{ $labels.job }}: The check '{{ $labels.check }}'{{ with $labels.fleet }} of fleet {{ . }}{{ end }} fails."
          description: "A check of `doctor` fails."
          response: "Run `quorate doctor` on each node."
      - alert: QuorateCheckWarns
        # The omitted checks have their own rules. A pause is deliberate, and a single node always warns about placement.
        expr: |
          max by (job, check, fleet) (quorate_l5_doctor_check{check!~"peers|disks|clock|agents|sites|link|damage|API certificate|format|pauses|placement"}) == 1
          unless on (job, check, fleet) quorate_l5_doctor_tasks
        for: 10m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.job }}: The check '{{ $labels.check }}'{{ with $labels.fleet }} of fleet {{ . }}{{ end }} warns."
          description: "`doctor` warns, for example about an expiring token, a quota or a webhook."
          response: "Run `quorate doctor` on each node."
