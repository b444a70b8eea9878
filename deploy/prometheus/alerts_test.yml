# Each rule must fire for the instance "bad" and not for "ok". Samples are a minute apart.
rule_files: [alerts.yml]
tests:
  - interval: 1m
    input_series:
      - {series: 'copycat_conditions{instance="bad",kind="k",severity="critical"}', values: '1x60'}
      - {series: 'copycat_conditions{instance="ok",kind="k",severity="critical"}', values: '0x39 1 0x20'}
    promql_expr_test:
      - expr: count by (instance) (ALERTS{alertname="CopyCatCriticalCondition",alertstate="firing"})
        eval_time: 40m
        exp_samples: [{labels: '{instance="bad"}', value: 1}]
  - interval: 1m
    input_series:
      - {series: 'copycat_conditions{instance="bad",kind="k",severity="warning"}', values: '1x60'}
      - {series: 'copycat_conditions{instance="ok",kind="k",severity="warning"}', values: '0x20 1x40'}
    promql_expr_test:
      - expr: count by (instance) (ALERTS{alertname="CopyCatLastingWarning",alertstate="firing"})
        eval_time: 40m
        exp_samples: [{labels: '{instance="bad"}', value: 1}]
  - interval: 1m
    input_series:
      - {series: 'copycat_replicas_without_quorum{instance="bad"}', values: '1x60'}
      - {series: 'copycat_replicas_without_quorum{instance="ok"}', values: '0x39 1 0x20'}
    promql_expr_test:
      - expr: count by (instance) (ALERTS{alertname="CopyCatNoQuorum",alertstate="firing"})
        eval_time: 40m
        exp_samples: [{labels: '{instance="bad"}', value: 1}]
  - interval: 1m
    input_series:
      - {series: 'copycat_groups_missing_voters{instance="bad"}', values: '1x60'}
      - {series: 'copycat_groups_missing_voters{instance="ok"}', values: '0x35 1x25'}
    promql_expr_test:
      - expr: count by (instance) (ALERTS{alertname="CopyCatVotersMissing",alertstate="firing"})
        eval_time: 40m
        exp_samples: [{labels: '{instance="bad"}', value: 1}]
  - interval: 1m
    input_series:
      - {series: 'copycat_dc_nodes_alive{instance="bad",peer_dc="paris"}', values: '0x60'}
      - {series: 'copycat_dc_nodes_alive{instance="ok",peer_dc="paris"}', values: '1x60'}
    promql_expr_test:
      - expr: count by (instance) (ALERTS{alertname="CopyCatDataCenterDown",alertstate="firing"})
        eval_time: 40m
        exp_samples: [{labels: '{instance="bad"}', value: 1}]
  - interval: 1m
    input_series:
      - {series: 'copycat_disk_full{instance="bad"}', values: '0x60'}
      - {series: 'copycat_disk_full{instance="ok"}', values: '0x39 1 0x20'}
      - {series: 'copycat_storage_failed{instance="bad"}', values: '1x60'}
      - {series: 'copycat_storage_failed{instance="ok"}', values: '0x60'}
    promql_expr_test:
      - expr: count by (instance) (ALERTS{alertname="CopyCatCannotWrite",alertstate="firing"})
        eval_time: 40m
        exp_samples: [{labels: '{instance="bad"}', value: 1}]
  - interval: 1m
    input_series:
      - {series: 'copycat_log_lost_entries_total{instance="bad"}', values: '0x10 3x50'}
      - {series: 'copycat_log_lost_entries_total{instance="ok"}', values: '3x60'}
    promql_expr_test:
      - expr: count by (instance) (ALERTS{alertname="CopyCatLogCorruption",alertstate="firing"})
        eval_time: 40m
        exp_samples: [{labels: '{instance="bad"}', value: 1}]
  - interval: 1m
    input_series:
      - {series: 'copycat_log_fsync_duration_seconds_bucket{instance="bad",le="0.25"}', values: '0+90x60'}
      - {series: 'copycat_log_fsync_duration_seconds_bucket{instance="ok",le="0.25"}', values: '0+100x60'}
      - {series: 'copycat_log_fsync_duration_seconds_bucket{instance="bad",le="0.5"}', values: '0+100x60'}
      - {series: 'copycat_log_fsync_duration_seconds_bucket{instance="ok",le="0.5"}', values: '0+100x60'}
      - {series: 'copycat_log_fsync_duration_seconds_bucket{instance="bad",le="+Inf"}', values: '0+100x60'}
      - {series: 'copycat_log_fsync_duration_seconds_bucket{instance="ok",le="+Inf"}', values: '0+100x60'}
    promql_expr_test:
      - expr: count by (instance) (ALERTS{alertname="CopyCatSlowFsync",alertstate="firing"})
        eval_time: 40m
        exp_samples: [{labels: '{instance="bad"}', value: 1}]
  - interval: 1m
    input_series:
      - {series: 'copycat_commit_duration_seconds_bucket{instance="bad",le="1"}', values: '0+90x60'}
      - {series: 'copycat_commit_duration_seconds_bucket{instance="ok",le="1"}', values: '0+100x60'}
      - {series: 'copycat_commit_duration_seconds_bucket{instance="bad",le="2.5"}', values: '0+100x60'}
      - {series: 'copycat_commit_duration_seconds_bucket{instance="ok",le="2.5"}', values: '0+100x60'}
      - {series: 'copycat_commit_duration_seconds_bucket{instance="bad",le="+Inf"}', values: '0+100x60'}
      - {series: 'copycat_commit_duration_seconds_bucket{instance="ok",le="+Inf"}', values: '0+100x60'}
    promql_expr_test:
      - expr: count by (instance) (ALERTS{alertname="CopyCatSlowCommits",alertstate="firing"})
        eval_time: 40m
        exp_samples: [{labels: '{instance="bad"}', value: 1}]
  - interval: 1m
    input_series:
      - {series: 'copycat_apply_duration_seconds_bucket{instance="bad",le="0.5"}', values: '0+90x60'}
      - {series: 'copycat_apply_duration_seconds_bucket{instance="ok",le="0.5"}', values: '0+100x60'}
      - {series: 'copycat_apply_duration_seconds_bucket{instance="bad",le="1"}', values: '0+100x60'}
      - {series: 'copycat_apply_duration_seconds_bucket{instance="ok",le="1"}', values: '0+100x60'}
      - {series: 'copycat_apply_duration_seconds_bucket{instance="bad",le="+Inf"}', values: '0+100x60'}
      - {series: 'copycat_apply_duration_seconds_bucket{instance="ok",le="+Inf"}', values: '0+100x60'}
    promql_expr_test:
      - expr: count by (instance) (ALERTS{alertname="CopyCatSlowApply",alertstate="firing"})
        eval_time: 40m
        exp_samples: [{labels: '{instance="bad"}', value: 1}]
  - interval: 1m
    input_series:
      - {series: 'copycat_certificate_expiry_timestamp_seconds{instance="bad"}', values: '1728000x60'}
      - {series: 'copycat_certificate_expiry_timestamp_seconds{instance="ok"}', values: '1900800x60'}
    promql_expr_test:
      - expr: count by (instance) (ALERTS{alertname="CopyCatCertificateExpiring",alertstate="firing"})
        eval_time: 40m
        exp_samples: [{labels: '{instance="bad"}', value: 1}]
  # "ok" backs up through one node, which then stops. "never" has no backup. 86400 is hour 24.
  - interval: 5m
    input_series:
      - {series: 'copycat_backup_last_success_timestamp_seconds{job="bad",instance="a"}', values: '3600x360'}
      - {series: 'copycat_backup_last_success_timestamp_seconds{job="never",instance="a"}', values: '0x360'}
      - {series: 'copycat_backup_last_success_timestamp_seconds{job="ok",instance="a"}', values: '0x288 86400x2'}
      - {series: 'copycat_backup_last_success_timestamp_seconds{job="ok",instance="b"}', values: '0x360'}
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="CopyCatBackupTooOld",alertstate="firing"})
        eval_time: 29h
        exp_samples: [{labels: '{job="bad"}', value: 1}, {labels: '{job="never"}', value: 1}]
  - interval: 1m
    input_series:
      - {series: 'copycat_archive_lag_seconds{job="bad",instance="a"}', values: '1+60x20'}
      - {series: 'copycat_archive_lag_seconds{job="ok",instance="a"}', values: '1x20'}
      - {series: 'copycat_archive_lag_seconds{job="ok",instance="b"}', values: '1+60x20'}
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="CopyCatArchiveLagging",alertstate="firing"})
        eval_time: 10m
        exp_samples: [{labels: '{job="bad"}', value: 1}]
  - interval: 1m
    input_series:
      - {series: 'copycat_structure_queue_dead_letters{job="j",name="bad"}', values: '1x60'}
      - {series: 'copycat_structure_queue_dead_letters{job="j",name="ok"}', values: '0x60'}
    promql_expr_test:
      - expr: count by (name) (ALERTS{alertname="CopyCatDeadLetters",alertstate="firing"})
        eval_time: 40m
        exp_samples: [{labels: '{name="bad"}', value: 1}]
  # Node "b" is cut off, so its copy makes "ok" seem behind.
  - interval: 1m
    input_series:
      - {series: 'copycat_structure_consumer_lag_seconds{job="j",instance="a",name="audit",consumer="bad"}', values: '0+60x60'}
      - {series: 'copycat_structure_consumer_lag_seconds{job="j",instance="a",name="audit",consumer="ok"}', values: '1x60'}
      - {series: 'copycat_structure_consumer_lag_seconds{job="j",instance="b",name="audit",consumer="ok"}', values: '0+60x60'}
      - {series: 'copycat_structure_consumer_lost_events{job="j",name="audit",consumer="bad"}', values: '0x20 7x40'}
      - {series: 'copycat_structure_consumer_lost_events{job="j",name="audit",consumer="ok"}', values: '0x60'}
    promql_expr_test:
      - expr: count by (name, consumer) (ALERTS{alertname="CopyCatConsumerBehind",alertstate="firing"})
        eval_time: 40m
        exp_samples: [{labels: '{name="audit",consumer="bad"}', value: 1}]
      - expr: count by (name, consumer) (ALERTS{alertname="CopyCatConsumerLostEvents",alertstate="firing"})
        eval_time: 40m
        exp_samples: [{labels: '{name="audit",consumer="bad"}', value: 1}]
  - interval: 1m
    input_series:
      - {series: 'copycat_structure_conditions{job="j",instance="a",structure="S",name="bad",kind="no_quorum"}', values: '1x60'}
      - {series: 'copycat_structure_conditions{job="j",instance="a",structure="T",name="ok",kind="no_quorum"}', values: '_x36 1x24'}
      - {series: 'copycat_structure_has_leader{instance="a",structure="S"}', values: '0x60'}
      - {series: 'copycat_structure_info{instance="a",structure="S",name="bad"}', values: '1x60'}
    promql_expr_test:
      - expr: count by (name) (ALERTS{alertname="CopyCatStructureCondition",alertstate="firing"})
        eval_time: 40m
        exp_samples: [{labels: '{name="bad"}', value: 1}]
      - expr: (copycat_structure_has_leader == 0) * on (instance, structure) group_left (name) copycat_structure_info
        eval_time: 40m
        exp_samples: [{labels: '{instance="a",structure="S",name="bad"}', value: 0}]
  - interval: 1m
    input_series:
      - {series: 'copycat_standby_lag_seconds{job="bad",instance="a"}', values: '0+60x60'}
      - {series: 'copycat_standby_lag_seconds{job="bad",instance="b"}', values: '0x60'}
      - {series: 'copycat_standby_lag_seconds{job="ok",instance="a"}', values: '0.1x60'}
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="CopyCatStandbyBehind",alertstate="firing"})
        eval_time: 40m
        exp_samples: [{labels: '{job="bad"}', value: 1}]
  # "small" is close to the reserve with 40 % free. "ok" is low only while it writes a snapshot.
  - interval: 1m
    input_series:
      - {series: 'copycat_disk_free_bytes{instance="bad"}', values: '9e9x60'}
      - {series: 'copycat_disk_size_bytes{instance="bad"}', values: '100e9x60'}
      - {series: 'copycat_disk_free_bytes{instance="small"}', values: '4e8x60'}
      - {series: 'copycat_disk_size_bytes{instance="small"}', values: '1e9x60'}
      - {series: 'copycat_disk_free_bytes{instance="ok"}', values: '11e9x30 5e9x2 11e9x30'}
      - {series: 'copycat_disk_size_bytes{instance="ok"}', values: '100e9x60'}
    promql_expr_test:
      - expr: count by (instance) (max_over_time(ALERTS{alertname="CopyCatDiskNearlyFull",alertstate="firing"}[1h]))
        eval_time: 1h
        exp_samples: [{labels: '{instance="bad"}', value: 1}, {labels: '{instance="small"}', value: 1}]
  # "bad" is full after four hours, and "ok" after two days. The WAL of "new" grows by 7 GB, and then stops.
  - interval: 1m
    input_series:
      - {series: 'copycat_disk_free_bytes{instance="bad"}', values: '36e9-15e7x90'}
      - {series: 'copycat_disk_size_bytes{instance="bad"}', values: '100e9x90'}
      - {series: 'copycat_disk_free_bytes{instance="ok"}', values: '30e9-1e7x90'}
      - {series: 'copycat_disk_size_bytes{instance="ok"}', values: '100e9x90'}
      - {series: 'copycat_disk_free_bytes{instance="new"}', values: '19e9-2e8x35 12e9x55'}
      - {series: 'copycat_disk_size_bytes{instance="new"}', values: '20e9x90'}
    promql_expr_test:
      - expr: count by (instance) (max_over_time(ALERTS{alertname="CopyCatDiskFillingUp",alertstate="firing"}[90m]))
        eval_time: 90m
        exp_samples: [{labels: '{instance="bad"}', value: 1}]
  # "fast" and "slow" see the worst rolling restart of five nodes, including their own. "balanced" moves a few leaders.
  - interval: 1m
    input_series:
      - {series: 'copycat_leader_changes_total{instance="bad"}', values: '0+1x90'}
      - {series: 'copycat_replicas{instance="bad"}', values: '2x90'}
      - {series: 'copycat_leader_changes_total{instance="fast"}', values: '0x10 2000 4000 _ 0 2000 4000 6000x74'}
      - {series: 'copycat_replicas{instance="fast"}', values: '1000x90'}
      - {series: 'copycat_leader_changes_total{instance="slow"}', values: '0x10 2000x6 4000x6 _ 0 2000x4 4000x6 6000x55'}
      - {series: 'copycat_replicas{instance="slow"}', values: '1000x90'}
      - {series: 'copycat_leader_changes_total{instance="balanced"}', values: '0+10x90'}
      - {series: 'copycat_replicas{instance="balanced"}', values: '1000x90'}
    promql_expr_test:
      - expr: count by (instance) (max_over_time(ALERTS{alertname="CopyCatLeadersKeepChanging",alertstate="firing"}[90m]))
        eval_time: 90m
        exp_samples: [{labels: '{instance="bad"}', value: 1}]
