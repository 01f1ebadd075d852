# Each rule of packaging/prometheus/alerts.yml, before it has to fire and when it does: `promtool test rules`.
rule_files: [../../packaging/prometheus/alerts.yml]
evaluation_interval: 1m
tests:
  - name: ClusterWareHeadNotScraped
    interval: 1m
    input_series:
      - {series: 'up{instance="h1",job="clusterware-heads"}', values: '1x4 0x10'}
    promql_expr_test:
      - {expr: 'ALERTS{alertname="ClusterWareHeadNotScraped",alertstate="firing"}', eval_time: 4m, exp_samples: []}
      - expr: 'ALERTS{alertstate="firing"}'
        eval_time: 8m
        exp_samples: [{labels: 'ALERTS{alertname="ClusterWareHeadNotScraped",alertstate="firing",instance="h1",job="clusterware-heads",severity="critical"}', value: 1}]
  - name: ClusterWareHeadDown
    interval: 1m
    input_series:
      - {series: 'clusterware_head_state{instance="h1",job="clusterware-heads",head="x",state="down"}', values: '0x4 1x10'}
      - {series: 'clusterware_head_standing{instance="h1",job="clusterware-heads",standing="minority"}', values: '0x14'}
    promql_expr_test:
      - {expr: 'ALERTS{alertname="ClusterWareHeadDown",alertstate="firing"}', eval_time: 4m, exp_samples: []}
      - expr: 'ALERTS{alertstate="firing"}'
        eval_time: 7m
        exp_samples: [{labels: 'ALERTS{alertname="ClusterWareHeadDown",alertstate="firing",head="x",severity="critical"}', value: 1}]
  - name: ClusterWareHeadsFarApart
    interval: 1m
    input_series:
      - {series: 'clusterware_head_heartbeat_round_trip_seconds{instance="h1",job="clusterware-heads",head="x"}', values: '0.001x4 0.4x20'}
    promql_expr_test:
      - {expr: 'ALERTS{alertname="ClusterWareHeadsFarApart",alertstate="firing"}', eval_time: 10m, exp_samples: []}
      - expr: 'ALERTS{alertstate="firing"}'
        eval_time: 16m
        exp_samples: [{labels: 'ALERTS{alertname="ClusterWareHeadsFarApart",alertstate="firing",head="x",instance="h1",job="clusterware-heads",severity="warning"}', value: 1}]
  - name: ClusterWareBootDirectoryBehind
    interval: 1m
    input_series:
      - {series: 'clusterware_head_boot_directory_ok{instance="h1",job="clusterware-heads"}', values: '1x4 0x20'}
      - {series: 'clusterware_head_boot_sets{instance="h2",job="clusterware-heads",state="former"}', values: '0x4 1x20'}
      - {series: 'clusterware_head_boot_sets{instance="h3",job="clusterware-heads",state="current"}', values: '1x24'}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 15m, exp_samples: []}
      - expr: 'ALERTS{alertstate="firing"}'
        eval_time: 21m
        exp_samples:
          - {labels: 'ALERTS{alertname="ClusterWareBootDirectoryBehind",alertstate="firing",instance="h1",job="clusterware-heads",severity="warning"}', value: 1}
          - {labels: 'ALERTS{alertname="ClusterWareBootDirectoryBehind",alertstate="firing",instance="h2",job="clusterware-heads",severity="warning"}', value: 1}
  - name: ClusterWareDatabaseNoQuorum
    interval: 1m
    input_series:
      - {series: 'clusterware_head_database_quorum{instance="h1",job="clusterware-heads"}', values: '1x4 0x10'}
      - {series: 'clusterware_head_database_usable{instance="h1",job="clusterware-heads"}', values: '1x4 0x10'}
    promql_expr_test:
      - {expr: 'ALERTS{alertname="ClusterWareDatabaseNoQuorum",alertstate="firing"}', eval_time: 4m, exp_samples: []}
      - expr: 'ALERTS{alertstate="firing"}'
        eval_time: 7m
        exp_samples: [{labels: 'ALERTS{alertname="ClusterWareDatabaseNoQuorum",alertstate="firing",instance="h1",job="clusterware-heads",severity="critical"}', value: 1}]
  - name: ClusterWareDatabaseStale
    interval: 1m
    input_series:
      - {series: 'clusterware_head_database_stale_seconds{instance="h1",job="clusterware-heads"}', values: '0+60x30'}
    promql_expr_test:
      - {expr: 'ALERTS{alertname="ClusterWareDatabaseStale",alertstate="firing"}', eval_time: 9m, exp_samples: []}
      - expr: 'ALERTS{alertstate="firing"}'
        eval_time: 13m
        exp_samples: [{labels: 'ALERTS{alertname="ClusterWareDatabaseStale",alertstate="firing",instance="h1",job="clusterware-heads",severity="warning"}', value: 1}]
  - name: ClusterWareDatabaseUnusable
    interval: 1m
    input_series:
      - {series: 'clusterware_head_database_usable{instance="h1",job="clusterware-heads"}', values: '1x4 0x10'}
    promql_expr_test:
      - {expr: 'ALERTS{alertname="ClusterWareDatabaseUnusable",alertstate="firing"}', eval_time: 4m, exp_samples: []}
      - expr: 'ALERTS{alertstate="firing"}'
        eval_time: 7m
        exp_samples: [{labels: 'ALERTS{alertname="ClusterWareDatabaseUnusable",alertstate="firing",instance="h1",job="clusterware-heads",severity="critical"}', value: 1}]
  - name: ClusterWareDatabaseMemberDown
    interval: 1m
    input_series:
      - {series: 'clusterware_head_database_member_healthy{instance="h1",job="clusterware-heads",head="x"}', values: '1x4 0x20'}
      - {series: 'clusterware_head_database_member_healthy{instance="h2",job="clusterware-heads",head="x"}', values: '1x4 0x20'}
    promql_expr_test:
      - {expr: 'ALERTS{alertname="ClusterWareDatabaseMemberDown",alertstate="firing"}', eval_time: 8m, exp_samples: []}
      - expr: 'ALERTS{alertstate="firing"}'
        eval_time: 11m
        exp_samples: [{labels: 'ALERTS{alertname="ClusterWareDatabaseMemberDown",alertstate="firing",head="x",severity="warning"}', value: 1}]
  - name: ClusterWareDatabaseSlow
    interval: 1m
    input_series:
      - {series: 'clusterware_head_database_commit_duration_seconds_bucket{instance="h1",job="clusterware-heads",le="0.5"}', values: '0x60'}
      - {series: 'clusterware_head_database_commit_duration_seconds_bucket{instance="h1",job="clusterware-heads",le="2.0"}', values: '0+6x60'}
      - {series: 'clusterware_head_database_commit_duration_seconds_bucket{instance="h1",job="clusterware-heads",le="+Inf"}', values: '0+6x60'}
    promql_expr_test:
      - {expr: 'ALERTS{alertname="ClusterWareDatabaseSlow",alertstate="firing"}', eval_time: 8m, exp_samples: []}
      - expr: 'ALERTS{alertstate="firing"}'
        eval_time: 30m
        exp_samples: [{labels: 'ALERTS{alertname="ClusterWareDatabaseSlow",alertstate="firing",instance="h1",job="clusterware-heads",severity="warning"}', value: 1}]
  - name: ClusterWareBackupOld
    interval: 1m
    input_series:
      - {series: 'clusterware_head_database_last_backup_timestamp_seconds{instance="h1",job="clusterware-heads"}', values: '-258600x100'}
      - {series: 'clusterware_head_database_last_backup_timestamp_seconds{instance="h2",job="clusterware-heads"}', values: '-172800x100'}
    promql_expr_test:
      - {expr: 'ALERTS{alertname="ClusterWareBackupOld",alertstate="firing"}', eval_time: 65m, exp_samples: []}
      - expr: 'ALERTS{alertstate="firing"}'
        eval_time: 75m
        exp_samples: [{labels: 'ALERTS{alertname="ClusterWareBackupOld",alertstate="firing",instance="h1",job="clusterware-heads",severity="warning"}', value: 1}]
  - name: ClusterWareServiceDown
    interval: 1m
    input_series:
      - {series: 'clusterware_head_unit_should_run{instance="h1",job="clusterware-heads",unit="dhcpd"}', values: '1x20'}
      - {series: 'clusterware_head_unit_up{instance="h1",job="clusterware-heads",unit="dhcpd"}', values: '1x4 0x16'}
      - {series: 'clusterware_head_unit_should_run{instance="h1",job="clusterware-heads",unit="off"}', values: '0x20'}
      - {series: 'clusterware_head_unit_up{instance="h1",job="clusterware-heads",unit="off"}', values: '0x20'}
    promql_expr_test:
      - {expr: 'ALERTS{alertname="ClusterWareServiceDown",alertstate="firing"}', eval_time: 4m, exp_samples: []}
      - expr: 'ALERTS{alertstate="firing"}'
        eval_time: 8m
        exp_samples: [{labels: 'ALERTS{alertname="ClusterWareServiceDown",alertstate="firing",instance="h1",job="clusterware-heads",severity="critical",unit="dhcpd"}', value: 1}]
  - name: ClusterWareServiceUnavailable
    interval: 1m
    input_series:
      - {series: 'clusterware_head_service_problem{instance="h1",job="clusterware-heads",unit="tftp",cause="trigger-failed",level="failed"}', values: '1x20'}
      - {series: 'clusterware_head_service_problem{instance="h1",job="clusterware-heads",unit="off",cause="restarts-paused",level="warning"}', values: '1x20'}
    promql_expr_test:
      - {expr: 'ALERTS{alertname="ClusterWareServiceUnavailable",alertstate="firing"}', eval_time: 1m, exp_samples: []}
      - expr: 'ALERTS{alertstate="firing"}'
        eval_time: 4m
        exp_samples: [{labels: 'ALERTS{alertname="ClusterWareServiceUnavailable",alertstate="firing",instance="h1",job="clusterware-heads",severity="critical",unit="tftp",cause="trigger-failed",level="failed"}', value: 1}]
  - name: ClusterWareServiceAtRisk
    interval: 1m
    input_series:
      - {series: 'clusterware_head_service_problem{instance="h1",job="clusterware-heads",unit="tftp",cause="unit-not-loadable",level="warning"}', values: '1x20'}
      - {series: 'clusterware_head_service_problem{instance="h1",job="clusterware-heads",unit="off",cause="restarts-paused",level="warning"}', values: '1x20'}
    promql_expr_test:
      - {expr: 'ALERTS{alertname="ClusterWareServiceAtRisk",alertstate="firing"}', eval_time: 10m, exp_samples: []}
      - expr: 'ALERTS{alertstate="firing"}'
        eval_time: 17m
        exp_samples: [{labels: 'ALERTS{alertname="ClusterWareServiceAtRisk",alertstate="firing",instance="h1",job="clusterware-heads",severity="warning",unit="tftp",cause="unit-not-loadable",level="warning"}', value: 1}]
  - name: ClusterWareHealthCheckFailed
    interval: 1m
    input_series:
      - {series: 'clusterware_head_unit_check_failed{instance="h1",job="clusterware-heads",unit="dhcpd"}', values: '0x4 1x10'}
    promql_expr_test:
      - {expr: 'ALERTS{alertname="ClusterWareHealthCheckFailed",alertstate="firing"}', eval_time: 5m, exp_samples: []}
      - expr: 'ALERTS{alertstate="firing"}'
        eval_time: 7m
        exp_samples: [{labels: 'ALERTS{alertname="ClusterWareHealthCheckFailed",alertstate="firing",instance="h1",job="clusterware-heads",severity="critical",unit="dhcpd"}', value: 1}]
  - name: ClusterWareHealingPaused
    interval: 1m
    input_series:
      - {series: 'clusterware_head_unit_healing_paused{instance="h1",job="clusterware-heads",unit="dhcpd"}', values: '0x4 1x10'}
    promql_expr_test:
      - {expr: 'ALERTS{alertname="ClusterWareHealingPaused",alertstate="firing"}', eval_time: 3m, exp_samples: []}
      - expr: 'ALERTS{alertstate="firing"}'
        eval_time: 6m
        exp_samples: [{labels: 'ALERTS{alertname="ClusterWareHealingPaused",alertstate="firing",instance="h1",job="clusterware-heads",severity="critical",unit="dhcpd"}', value: 1}]
  - name: ClusterWareServiceRestarting
    interval: 1m
    input_series:
      - {series: 'clusterware_head_unit_restarts_total{instance="h1",job="clusterware-heads",unit="dhcpd"}', values: '0x20 0+1x20'}
    promql_expr_test:
      - {expr: 'ALERTS{alertname="ClusterWareServiceRestarting",alertstate="firing"}', eval_time: 18m, exp_samples: []}
      - expr: 'ALERTS{alertstate="firing"}'
        eval_time: 35m
        exp_samples: [{labels: 'ALERTS{alertname="ClusterWareServiceRestarting",alertstate="firing",instance="h1",job="clusterware-heads",severity="warning",unit="dhcpd"}', value: 1}]
  - name: ClusterWareStoreFull
    interval: 1m
    input_series:
      - {series: 'clusterware_head_files_disk_used_ratio{instance="h1",job="clusterware-heads"}', values: '0.8x4 0.9x40'}
      - {series: 'clusterware_head_files_disk_watermark_ratio{instance="h1",job="clusterware-heads"}', values: '0.85x44'}
    promql_expr_test:
      - {expr: 'ALERTS{alertname="ClusterWareStoreFull",alertstate="firing"}', eval_time: 20m, exp_samples: []}
      - expr: 'ALERTS{alertstate="firing"}'
        eval_time: 30m
        exp_samples: [{labels: 'ALERTS{alertname="ClusterWareStoreFull",alertstate="firing",instance="h1",job="clusterware-heads",severity="warning"}', value: 1}]
  - name: ClusterWareScanFailing
    interval: 1m
    input_series:
      - {series: 'clusterware_head_files_scans_total{instance="h1",job="clusterware-heads",result="failed"}', values: '0x30 0+1x60'}
      - {series: 'clusterware_head_files_scans_total{instance="h1",job="clusterware-heads",result="done"}', values: '5x90'}
    promql_expr_test:
      - {expr: 'ALERTS{alertname="ClusterWareScanFailing",alertstate="firing"}', eval_time: 20m, exp_samples: []}
      - expr: 'ALERTS{alertstate="firing"}'
        eval_time: 60m
        exp_samples: [{labels: 'ALERTS{alertname="ClusterWareScanFailing",alertstate="firing",instance="h1",job="clusterware-heads",result="failed",severity="warning"}', value: 1}]
  - name: ClusterWareFilesMissing
    interval: 1m
    input_series:
      - {series: 'clusterware_head_files_missing{instance="h1",job="clusterware-heads",state="everywhere"}', values: '0x10 2x60'}
      - {series: 'clusterware_head_files_missing{instance="h1",job="clusterware-heads",state="here"}', values: '3x70'}
    promql_expr_test:
      - {expr: 'ALERTS{alertname="ClusterWareFilesMissing",alertstate="firing"}', eval_time: 30m, exp_samples: []}
      - expr: 'ALERTS{alertstate="firing"}'
        eval_time: 45m
        exp_samples: [{labels: 'ALERTS{alertname="ClusterWareFilesMissing",alertstate="firing",instance="h1",job="clusterware-heads",severity="warning",state="everywhere"}', value: 1}]
  - name: ClusterWareHeadLacksFiles
    interval: 1m
    input_series:
      - {series: 'clusterware_head_files_obtainable{instance="h1",job="clusterware-heads"}', values: '0x10 2x60'}
      - {series: 'clusterware_head_files_copies{instance="h2",job="clusterware-heads",state="fetching"}', values: '3x70'}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 30m, exp_samples: []}
      - expr: 'ALERTS{alertstate="firing"}'
        eval_time: 45m
        exp_samples: [{labels: 'ALERTS{alertname="ClusterWareHeadLacksFiles",alertstate="firing",instance="h1",job="clusterware-heads",severity="warning"}', value: 1}]
  - name: ClusterWareFilesDamaged
    interval: 1m
    input_series:
      - {series: 'clusterware_head_files_copies{instance="h1",job="clusterware-heads",state="damaged"}', values: '0x5 1x20'}
      - {series: 'clusterware_head_files_copies{instance="h1",job="clusterware-heads",state="present"}', values: '3x25'}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 12m, exp_samples: []}
      - expr: 'ALERTS{alertstate="firing"}'
        eval_time: 20m
        exp_samples: [{labels: 'ALERTS{alertname="ClusterWareFilesDamaged",alertstate="firing",instance="h1",job="clusterware-heads",severity="warning",state="damaged"}', value: 1}]
  - name: ClusterWareFilesInDoubt
    interval: 1m
    input_series:
      - {series: 'clusterware_head_files_copies{instance="h1",job="clusterware-heads",state="disputed"}', values: '0x5 1x40'}
      - {series: 'clusterware_head_files_copies{instance="h1",job="clusterware-heads",state="unread"}', values: '3x45'}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 30m, exp_samples: []}
      - expr: 'ALERTS{alertstate="firing"}'
        eval_time: 40m
        exp_samples: [{labels: 'ALERTS{alertname="ClusterWareFilesInDoubt",alertstate="firing",instance="h1",job="clusterware-heads",severity="warning",state="disputed"}', value: 1}]
  - name: ClusterWareFilesNotVerified
    interval: 5m
    input_series:
      - {series: 'clusterware_head_files_oldest_check_age_seconds{instance="h1",job="clusterware-heads"}', values: '4000000x80'}
      - {series: 'clusterware_head_files_verify_interval_seconds{instance="h1",job="clusterware-heads"}', values: '2592000x80'}
      - {series: 'clusterware_head_files_oldest_check_age_seconds{instance="h2",job="clusterware-heads"}', values: '4000000x80'}
      - {series: 'clusterware_head_files_verify_interval_seconds{instance="h2",job="clusterware-heads"}', values: '0x80'}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 5h, exp_samples: []}
      - expr: 'ALERTS{alertstate="firing"}'
        eval_time: 370m
        exp_samples: [{labels: 'ALERTS{alertname="ClusterWareFilesNotVerified",alertstate="firing",instance="h1",job="clusterware-heads",severity="warning"}', value: 1}]
  - name: ClusterWareCertificateEnds
    interval: 1m
    input_series:
      - {series: 'clusterware_head_certificate_expiry_timestamp_seconds{instance="h1",job="clusterware-heads",certificate="head"}', values: '1210200x100'}
    promql_expr_test:
      - {expr: 'ALERTS{alertname="ClusterWareCertificateEnds",alertstate="firing"}', eval_time: 9m, exp_samples: []}
      - expr: 'ALERTS{alertstate="firing"}'
        eval_time: 12m
        exp_samples: [{labels: 'ALERTS{alertname="ClusterWareCertificateEnds",alertstate="firing",certificate="head",instance="h1",job="clusterware-heads",severity="critical"}', value: 1}]
  - name: ClusterWareNotReady
    interval: 1m
    input_series:
      - {series: 'clusterware_head_ready{instance="h1",job="clusterware-heads",dependency="systemd"}', values: '1x4 0x20'}
      - {series: 'clusterware_head_database_usable{instance="h1",job="clusterware-heads"}', values: '1x24'}
    promql_expr_test:
      - {expr: 'ALERTS{alertname="ClusterWareNotReady",alertstate="firing"}', eval_time: 8m, exp_samples: []}
      - expr: 'ALERTS{alertstate="firing"}'
        eval_time: 11m
        exp_samples: [{labels: 'ALERTS{alertname="ClusterWareNotReady",alertstate="firing",dependency="systemd",instance="h1",job="clusterware-heads",severity="warning"}', value: 1}]
  - name: ClusterWareLoopFailing
    interval: 1m
    input_series:
      - {series: 'clusterware_head_loop_failing{instance="h1",job="clusterware-heads",loop="files"}', values: '0x4 1x30'}
    promql_expr_test:
      - {expr: 'ALERTS{alertname="ClusterWareLoopFailing",alertstate="firing"}', eval_time: 15m, exp_samples: []}
      - expr: 'ALERTS{alertstate="firing"}'
        eval_time: 22m
        exp_samples: [{labels: 'ALERTS{alertname="ClusterWareLoopFailing",alertstate="firing",instance="h1",job="clusterware-heads",loop="files",severity="warning"}', value: 1}]
  - name: ClusterWareEventLoopLag
    interval: 1m
    input_series:
      - {series: 'clusterware_head_event_loop_lag_seconds_bucket{instance="h1",job="clusterware-heads",le="0.25"}', values: '0x5 0+30x60'}
      - {series: 'clusterware_head_event_loop_lag_seconds_bucket{instance="h1",job="clusterware-heads",le="1.0"}', values: '0x5 0+60x60'}
      - {series: 'clusterware_head_event_loop_lag_seconds_bucket{instance="h1",job="clusterware-heads",le="+Inf"}', values: '0x5 0+60x60'}
    promql_expr_test:
      - {expr: 'ALERTS{alertname="ClusterWareEventLoopLag",alertstate="firing"}', eval_time: 10m, exp_samples: []}
      - expr: 'ALERTS{alertstate="firing"}'
        eval_time: 30m
        exp_samples: [{labels: 'ALERTS{alertname="ClusterWareEventLoopLag",alertstate="firing",instance="h1",job="clusterware-heads",severity="warning"}', value: 1}]
  - name: ClusterWareHeadUnstable
    interval: 1m
    input_series:
      - {series: 'clusterware_head_recent_losses{instance="h1",job="clusterware-heads",head="b"}', values: '2x10 3x40'}
      - {series: 'clusterware_head_state{instance="h1",job="clusterware-heads",head="b",state="up"}', values: '1x50'}
      - {series: 'clusterware_head_findings{instance="h1",job="clusterware-heads",check="heads",cause="head-unstable",level="warning"}', values: '_x11 1x40'}
    promql_expr_test:
      - {expr: 'ALERTS{alertname="ClusterWareHeadUnstable",alertstate="firing"}', eval_time: 10m, exp_samples: []}
      - expr: 'ALERTS{alertstate="firing"}'
        eval_time: 40m
        exp_samples: [{labels: 'ALERTS{alertname="ClusterWareHeadUnstable",alertstate="firing",head="b",severity="warning"}', value: 1}]
  - name: ClusterWareAgentRestarting
    interval: 1m
    input_series:
      - {series: 'process_start_time_seconds{instance="h1",job="clusterware-heads"}', values: '0x10 1 2 3 4 5x30'}
    promql_expr_test:
      - {expr: 'ALERTS{alertname="ClusterWareAgentRestarting",alertstate="firing"}', eval_time: 10m, exp_samples: []}
      - expr: 'ALERTS{alertstate="firing"}'
        eval_time: 20m
        exp_samples: [{labels: 'ALERTS{alertname="ClusterWareAgentRestarting",alertstate="firing",instance="h1",job="clusterware-heads",severity="warning"}', value: 1}]
  - name: ClusterWareFilesOpen
    interval: 1m
    input_series:
      - {series: 'process_open_fds{instance="h1",job="clusterware-heads"}', values: '10x4 900x20'}
      - {series: 'process_max_fds{instance="h1",job="clusterware-heads"}', values: '1000x24'}
    promql_expr_test:
      - {expr: 'ALERTS{alertname="ClusterWareFilesOpen",alertstate="firing"}', eval_time: 8m, exp_samples: []}
      - expr: 'ALERTS{alertstate="firing"}'
        eval_time: 12m
        exp_samples: [{labels: 'ALERTS{alertname="ClusterWareFilesOpen",alertstate="firing",instance="h1",job="clusterware-heads",severity="warning"}', value: 1}]
  - name: ClusterWareLogLinesLost
    interval: 1m
    input_series:
      - {series: 'clusterware_head_log_lines_lost_total{instance="h1",job="clusterware-heads"}', values: '0x10 5x20'}
    promql_expr_test:
      - {expr: 'ALERTS{alertname="ClusterWareLogLinesLost",alertstate="firing"}', eval_time: 9m, exp_samples: []}
      - expr: 'ALERTS{alertstate="firing"}'
        eval_time: 14m
        exp_samples: [{labels: 'ALERTS{alertname="ClusterWareLogLinesLost",alertstate="firing",instance="h1",job="clusterware-heads",severity="warning"}', value: 1}]
  - name: ClusterWareManyDenied
    interval: 1m
    input_series:
      - {series: 'clusterware_head_http_denied_total{instance="h1",job="clusterware-heads",code="expired"}', values: '0x10 0+120x30'}
    promql_expr_test:
      - {expr: 'ALERTS{alertname="ClusterWareManyDenied",alertstate="firing"}', eval_time: 18m, exp_samples: []}
      - expr: 'ALERTS{alertstate="firing"}'
        eval_time: 30m
        exp_samples: [{labels: 'ALERTS{alertname="ClusterWareManyDenied",alertstate="firing",code="expired",instance="h1",job="clusterware-heads",severity="warning"}', value: 1}]
  - name: ClusterWareAnswersFail
    interval: 1m
    input_series:
      - {series: 'clusterware_head_http_requests_total{instance="h1",job="clusterware-heads",route="/heads",method="GET",code="500"}', values: '0x10 0+10x40'}
      - {series: 'clusterware_head_http_requests_total{instance="h1",job="clusterware-heads",route="/heads",method="GET",code="200"}', values: '0+100x50'}
      - {series: 'clusterware_head_http_requests_total{instance="h1",job="clusterware-heads",route="/readyz",method="GET",code="503"}', values: '0+100x50'}
    promql_expr_test:
      - {expr: 'ALERTS{alertname="ClusterWareAnswersFail",alertstate="firing"}', eval_time: 18m, exp_samples: []}
      - expr: 'ALERTS{alertstate="firing"}'
        eval_time: 30m
        exp_samples: [{labels: 'ALERTS{alertname="ClusterWareAnswersFail",alertstate="firing",instance="h1",job="clusterware-heads",route="/heads",severity="warning"}', value: 1}]
  - name: a head in maintenance raises no alert, also while nothing there answers
    interval: 1m
    input_series:
      - {series: 'up{instance="h1",job="clusterware-heads"}', values: '1x4 0x60'}
      - {series: 'clusterware_head_info{instance="h1",job="clusterware-heads",head="x",cluster="c"}', values: '1x4 _x60'}
      - {series: 'clusterware_head_state{instance="h2",job="clusterware-heads",head="x",state="maintenance"}', values: '0x2 1x40 0x20'}
      - {series: 'clusterware_head_unit_should_run{instance="h1",job="clusterware-heads",unit="u"}', values: '1x4 _x60'}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 30m, exp_samples: []}
      - expr: 'ALERTS{alertstate="firing"}'
        eval_time: 60m
        exp_samples: [{labels: 'ALERTS{alertname="ClusterWareHeadNotScraped",alertstate="firing",instance="h1",job="clusterware-heads",severity="critical"}', value: 1}]
