# Alert rules for CopyCat nodes. Adapt the latency thresholds to your disks and distances, and add
# a rule on `up` for your scrape job: a stopped node reports nothing.
groups:
  - name: copycat
    rules:
      - alert: CopyCatCriticalCondition
        expr: copycat_conditions{severity="critical"} > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} has the critical condition {{ $labels.kind }}."
          description: copycat status on the node shows the cause and the remedy.
      - alert: CopyCatLastingWarning
        expr: copycat_conditions{severity="warning"} > 0
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has had the warning {{ $labels.kind }} for 30 minutes."
          description: copycat status on the node shows the cause and the remedy.
      - alert: CopyCatNoQuorum
        expr: copycat_replicas_without_quorum > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $value }} replicas on {{ $labels.instance }} have no quorum."
          description: Restore the missing nodes or links. If they are lost permanently, see copycat recover -h, or with two sites copycat promote -h.
      - alert: CopyCatVotersMissing
        expr: copycat_groups_missing_voters > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} groups led by {{ $labels.instance }} have a voter down."
          description: Restart the node, or add one that can take its replicas.
      - alert: CopyCatDataCenterDown
        expr: copycat_dc_nodes_alive == 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} sees no live node in {{ $labels.peer_dc }}."
          description: Check that site and the link to it.
      - alert: CopyCatCannotWrite
        expr: copycat_disk_full + copycat_storage_failed > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} cannot write to its disk."
          description: Free disk space. After an I/O error, repair the disk and restart the node.
      # A node refuses writes below its reserve of 192 MiB, which is more than a tenth of a small volume.
      - alert: CopyCatDiskNearlyFull
        expr: copycat_disk_free_bytes < clamp_min(0.1 * copycat_disk_size_bytes, 512 * 2^20)
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has only {{ $value | humanize1024 }}B of disk space left."
          description: Enlarge the volume or delete data, before the node refuses writes.
      # The WAL grows quickly while much space is free, and then stops. The second clause ignores that growth.
      - alert: CopyCatDiskFillingUp
        expr: predict_linear(copycat_disk_free_bytes[1h], 4 * 3600) < 192 * 2^20 and copycat_disk_free_bytes < 0.4 * copycat_disk_size_bytes
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "At this rate, the disk of {{ $labels.instance }} is full within four hours."
          description: Enlarge the volume, or find the growing structure with copycat ls.
      # A rolling restart can move a group's leader away from each voter and back: ten changes with five voters.
      # This rule needs more than four in each of three consecutive windows.
      - alert: CopyCatLeadersKeepChanging
        expr: increase(copycat_leader_changes_total[15m]) / max_over_time(copycat_replicas[15m]) > 4
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "The groups on {{ $labels.instance }} change their leader {{ $value | humanize }} times in 15 minutes, on average."
          description: Look for packet loss, slow disks, CPU starvation and nodes that keep restarting.
      - alert: CopyCatLogCorruption
        expr: increase(copycat_log_lost_entries_total[1h]) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} found unreadable log entries."
          description: Other replicas repair them. Replace the disk.
      - alert: CopyCatSlowFsync
        expr: histogram_quantile(0.99, rate(copycat_log_fsync_duration_seconds_bucket[5m])) > 0.25
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The p99 of fsync on {{ $labels.instance }} is {{ $value | humanizeDuration }}."
          description: Check the disk and what else writes to it.
      - alert: CopyCatSlowCommits
        expr: histogram_quantile(0.99, rate(copycat_commit_duration_seconds_bucket[5m])) > 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The p99 of commits on {{ $labels.instance }} is {{ $value | humanizeDuration }}."
          description: Compare it with fsync and round-trip times. If both are low, look for overload or elections.
      - alert: CopyCatStandbyBehind
        expr: max by (job) (copycat_standby_lag_seconds) > 30
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "The standby site of {{ $labels.job }} is {{ $value | humanizeDuration }} behind."
          description: A promotion would lose the changes of that time. Check the link between the sites, and the standby's nodes.
      - alert: CopyCatSlowApply
        expr: histogram_quantile(0.99, rate(copycat_apply_duration_seconds_bucket[5m])) > 0.5
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The p99 of Apply on {{ $labels.instance }} is {{ $value | humanizeDuration }}."
          description: Profile the state machines.
      - alert: CopyCatCertificateExpiring
        expr: copycat_certificate_expiry_timestamp_seconds - time() < 21 * 86400
        labels: {severity: warning}
        annotations:
          summary: "The certificate of {{ $labels.instance }} expires within three weeks."
          description: Renew it, for example with copycat certs.
      # For daily backups, and one cluster per job. The range remembers a node that has stopped since.
      - alert: CopyCatBackupTooOld
        expr: time() - max by (job) (max_over_time(copycat_backup_last_success_timestamp_seconds[26h])) > 26 * 3600
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }} has had no good backup for more than 26 hours."
          description: Read the log of the backup job, and run copycat backup.
      # A node that is cut off from the archiver sees a lag too, so the lowest one counts.
      - alert: CopyCatArchiveLagging
        expr: min by (job) (copycat_archive_lag_seconds) > 60
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The archive of {{ $labels.job }} is more than a minute behind."
          description: Run copycat status, and check the archiver's store.
      - alert: CopyCatDeadLetters
        expr: max by (job, name) (copycat_structure_queue_dead_letters) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The queue {{ $labels.name }} has dead letters."
          description: Find out why the items fail, then requeue or discard them.
      - alert: CopyCatConsumerBehind
        expr: min by (job, name, consumer) (copycat_structure_consumer_lag_seconds) > 15 * 60
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The consumer {{ $labels.consumer }} of the event log {{ $labels.name }} is {{ $value | humanizeDuration }} behind."
          description: Run the consumer, or delete it with copycat consumers. Otherwise the log fills up, or drops its events.
      - alert: CopyCatConsumerLostEvents
        expr: max by (job, name, consumer) (copycat_structure_consumer_lost_events) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "The event log {{ $labels.name }} has dropped {{ $value }} events that {{ $labels.consumer }} had not processed."
          description: Accept the loss with copycat consumers -move, and lengthen the retention.
      # The rules on copycat_conditions count per node. This one names the structure.
      - alert: CopyCatStructureCondition
        expr: max by (job, structure, name, kind) (copycat_structure_conditions) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The structure {{ or $labels.name $labels.structure }} has the condition {{ $labels.kind }}."
          description: copycat status shows the cause and the remedy.
