# The head x goes away in minute 2. Each query lists all alerts that have fired so far: `promtool test rules`.
rule_files: [../../packaging/prometheus/alerts.yml]
evaluation_interval: 1m
tests:
  - name: one of three heads reboots
    interval: 1m
    input_series:
      - {series: 'up{instance="hx",job="clusterware-heads"}', values: '1x1 0x8 1x20'}
      - {series: 'clusterware_head_info{instance="hx",job="clusterware-heads",head="x",cluster="c"}', values: '1x1 stale'}
      - {series: 'clusterware_head_info{instance="h1",job="clusterware-heads",head="h1",cluster="c"}', values: '1x30'}
      - {series: 'clusterware_head_standing{instance="h1",job="clusterware-heads",standing="minority"}', values: '0x30'}
      - {series: 'clusterware_head_state{instance="h1",job="clusterware-heads",head="x",state="down"}', values: '0x1 1x8 0x20'}
      - {series: 'clusterware_head_database_quorum{instance="h1",job="clusterware-heads"}', values: '1x30'}
      - {series: 'clusterware_head_database_member_healthy{instance="h1",job="clusterware-heads",head="x"}', values: '1x1 0x8 1x20'}
      - {series: 'clusterware_head_planned_stop{instance="h1",job="clusterware-heads",head="x"}', values: '0x1 1x8 0x20'}
      - {series: 'clusterware_head_info{instance="h2",job="clusterware-heads",head="h2",cluster="c"}', values: '1x30'}
      - {series: 'clusterware_head_standing{instance="h2",job="clusterware-heads",standing="minority"}', values: '0x30'}
      - {series: 'clusterware_head_state{instance="h2",job="clusterware-heads",head="x",state="down"}', values: '0x1 1x8 0x20'}
      - {series: 'clusterware_head_database_quorum{instance="h2",job="clusterware-heads"}', values: '1x30'}
      - {series: 'clusterware_head_database_member_healthy{instance="h2",job="clusterware-heads",head="x"}', values: '1x1 0x8 1x20'}
      - {series: 'clusterware_head_planned_stop{instance="h2",job="clusterware-heads",head="x"}', values: '0x1 1x8 0x20'}
    promql_expr_test:
      - {expr: &fired 'group by (alertname) (count_over_time(ALERTS{alertstate="firing"}[1h]))', eval_time: 30m, exp_samples: []}
  - name: one of two heads reboots
    interval: 1m
    input_series:
      - {series: 'up{instance="hx",job="clusterware-heads"}', values: '1x1 0x8 1x20'}
      - {series: 'clusterware_head_info{instance="hx",job="clusterware-heads",head="x",cluster="c"}', values: '1x1 stale'}
      - {series: 'clusterware_head_info{instance="h1",job="clusterware-heads",head="h1",cluster="c"}', values: '1x30'}
      - {series: 'clusterware_head_standing{instance="h1",job="clusterware-heads",standing="minority"}', values: '0x30'}
      - {series: 'clusterware_head_state{instance="h1",job="clusterware-heads",head="x",state="down"}', values: '0x1 1x8 0x20'}
      - {series: 'clusterware_head_database_quorum{instance="h1",job="clusterware-heads"}', values: '1x30'}
      - {series: 'clusterware_head_planned_stop{instance="h1",job="clusterware-heads",head="x"}', values: '0x1 1x8 0x20'}
    promql_expr_test:
      - {expr: *fired, eval_time: 30m, exp_samples: []}
  - name: one of the other heads is too old to have the metric
    interval: 1m
    input_series:
      - {series: 'up{instance="hx",job="clusterware-heads"}', values: '1x1 0x8 1x20'}
      - {series: 'clusterware_head_info{instance="hx",job="clusterware-heads",head="x",cluster="c"}', values: '1x1 stale'}
      - {series: 'clusterware_head_info{instance="h1",job="clusterware-heads",head="h1",cluster="c"}', values: '1x30'}
      - {series: 'clusterware_head_standing{instance="h1",job="clusterware-heads",standing="minority"}', values: '0x30'}
      - {series: 'clusterware_head_state{instance="h1",job="clusterware-heads",head="x",state="down"}', values: '0x1 1x8 0x20'}
      - {series: 'clusterware_head_database_quorum{instance="h1",job="clusterware-heads"}', values: '1x30'}
      - {series: 'clusterware_head_database_member_healthy{instance="h1",job="clusterware-heads",head="x"}', values: '1x1 0x8 1x20'}
      - {series: 'clusterware_head_planned_stop{instance="h1",job="clusterware-heads",head="x"}', values: '0x1 1x8 0x20'}
      - {series: 'clusterware_head_info{instance="h2",job="clusterware-heads",head="h2",cluster="c"}', values: '1x30'}
      - {series: 'clusterware_head_standing{instance="h2",job="clusterware-heads",standing="minority"}', values: '0x30'}
      - {series: 'clusterware_head_state{instance="h2",job="clusterware-heads",head="x",state="down"}', values: '0x1 1x8 0x20'}
      - {series: 'clusterware_head_database_quorum{instance="h2",job="clusterware-heads"}', values: '1x30'}
      - {series: 'clusterware_head_database_member_healthy{instance="h2",job="clusterware-heads",head="x"}', values: '1x1 0x8 1x20'}
    promql_expr_test:
      - {expr: *fired, eval_time: 30m, exp_samples: []}
  - name: the only other agent restarts meanwhile
    interval: 1m
    input_series:
      - {series: 'up{instance="hx",job="clusterware-heads"}', values: '1x1 0x8 1x20'}
      - {series: 'clusterware_head_info{instance="hx",job="clusterware-heads",head="x",cluster="c"}', values: '1x1 stale'}
      - {series: 'clusterware_head_info{instance="h1",job="clusterware-heads",head="h1",cluster="c"}', values: '1x30'}
      - {series: 'clusterware_head_standing{instance="h1",job="clusterware-heads",standing="minority"}', values: '0x30'}
      - {series: 'clusterware_head_state{instance="h1",job="clusterware-heads",head="x",state="down"}', values: '0x1 1x8 0x20'}
      - {series: 'clusterware_head_database_quorum{instance="h1",job="clusterware-heads"}', values: '1x30'}
      - {series: 'clusterware_head_planned_stop{instance="h1",job="clusterware-heads",head="x"}', values: '0x1 1x3 stale 1x3 0x20'}
    promql_expr_test:
      - {expr: *fired, eval_time: 30m, exp_samples: []}
  - name: reboots in turn add up to no warning
    interval: 1m
    input_series:
      - {series: 'clusterware_head_info{instance="h1",job="clusterware-heads",head="h1",cluster="c"}', values: '1x30'}
      - {series: 'clusterware_head_findings{instance="h1",job="clusterware-heads",check="heads",cause="head-down",level="warning"}', values: '1x30'}
    promql_expr_test:
      - {expr: *fired, eval_time: 30m, exp_samples: []}
  - name: a head does not return
    interval: 1m
    input_series:
      - {series: 'up{instance="hx",job="clusterware-heads"}', values: '1x1 0x30'}
      - {series: 'clusterware_head_info{instance="hx",job="clusterware-heads",head="x",cluster="c"}', values: '1x1 stale'}
      - {series: 'clusterware_head_info{instance="h1",job="clusterware-heads",head="h1",cluster="c"}', values: '1x30'}
      - {series: 'clusterware_head_standing{instance="h1",job="clusterware-heads",standing="minority"}', values: '0x30'}
      - {series: 'clusterware_head_state{instance="h1",job="clusterware-heads",head="x",state="down"}', values: '0x1 1x30'}
      - {series: 'clusterware_head_database_quorum{instance="h1",job="clusterware-heads"}', values: '1x30'}
      - {series: 'clusterware_head_database_member_healthy{instance="h1",job="clusterware-heads",head="x"}', values: '1x1 0x30'}
      - {series: 'clusterware_head_planned_stop{instance="h1",job="clusterware-heads",head="x"}', values: '0x1 1x9 0x20'}
      - {series: 'clusterware_head_info{instance="h2",job="clusterware-heads",head="h2",cluster="c"}', values: '1x30'}
      - {series: 'clusterware_head_standing{instance="h2",job="clusterware-heads",standing="minority"}', values: '0x30'}
      - {series: 'clusterware_head_state{instance="h2",job="clusterware-heads",head="x",state="down"}', values: '0x1 1x30'}
      - {series: 'clusterware_head_database_quorum{instance="h2",job="clusterware-heads"}', values: '1x30'}
      - {series: 'clusterware_head_database_member_healthy{instance="h2",job="clusterware-heads",head="x"}', values: '1x1 0x30'}
      - {series: 'clusterware_head_planned_stop{instance="h2",job="clusterware-heads",head="x"}', values: '0x1 1x9 0x20'}
    promql_expr_test:
      - {expr: *fired, eval_time: 12m, exp_samples: []}
      - expr: *fired
        eval_time: 13m
        exp_samples:
          - {labels: '{alertname="ClusterWareHeadDown"}', value: 1}
      - expr: *fired
        eval_time: 14m
        exp_samples:
          - {labels: '{alertname="ClusterWareHeadDown"}', value: 1}
          - {labels: '{alertname="ClusterWareHeadNotScraped"}', value: 1}
      - expr: *fired
        eval_time: 30m
        exp_samples:
          - {labels: '{alertname="ClusterWareHeadDown"}', value: 1}
          - {labels: '{alertname="ClusterWareHeadNotScraped"}', value: 1}
  - name: a head crashes
    interval: 1m
    input_series:
      - {series: 'up{instance="hx",job="clusterware-heads"}', values: '1x1 0x30'}
      - {series: 'clusterware_head_info{instance="hx",job="clusterware-heads",head="x",cluster="c"}', values: '1x1 stale'}
      - {series: 'clusterware_head_info{instance="h1",job="clusterware-heads",head="h1",cluster="c"}', values: '1x30'}
      - {series: 'clusterware_head_standing{instance="h1",job="clusterware-heads",standing="minority"}', values: '0x30'}
      - {series: 'clusterware_head_state{instance="h1",job="clusterware-heads",head="x",state="down"}', values: '0x1 1x30'}
      - {series: 'clusterware_head_database_quorum{instance="h1",job="clusterware-heads"}', values: '1x30'}
      - {series: 'clusterware_head_database_member_healthy{instance="h1",job="clusterware-heads",head="x"}', values: '1x1 0x30'}
      - {series: 'clusterware_head_planned_stop{instance="h1",job="clusterware-heads",head="x"}', values: '0x30'}
      - {series: 'clusterware_head_info{instance="h2",job="clusterware-heads",head="h2",cluster="c"}', values: '1x30'}
      - {series: 'clusterware_head_standing{instance="h2",job="clusterware-heads",standing="minority"}', values: '0x30'}
      - {series: 'clusterware_head_state{instance="h2",job="clusterware-heads",head="x",state="down"}', values: '0x1 1x30'}
      - {series: 'clusterware_head_database_quorum{instance="h2",job="clusterware-heads"}', values: '1x30'}
      - {series: 'clusterware_head_database_member_healthy{instance="h2",job="clusterware-heads",head="x"}', values: '1x1 0x30'}
      - {series: 'clusterware_head_planned_stop{instance="h2",job="clusterware-heads",head="x"}', values: '0x30'}
    promql_expr_test:
      - expr: *fired
        eval_time: 3m
        exp_samples:
          - {labels: '{alertname="ClusterWareHeadDown"}', value: 1}
      - expr: *fired
        eval_time: 4m
        exp_samples:
          - {labels: '{alertname="ClusterWareHeadDown"}', value: 1}
          - {labels: '{alertname="ClusterWareHeadNotScraped"}', value: 1}
  - name: only one head has seen it return and crash
    interval: 1m
    input_series:
      - {series: 'up{instance="hx",job="clusterware-heads"}', values: '1x1 0x30'}
      - {series: 'clusterware_head_info{instance="hx",job="clusterware-heads",head="x",cluster="c"}', values: '1x1 stale'}
      - {series: 'clusterware_head_info{instance="h1",job="clusterware-heads",head="h1",cluster="c"}', values: '1x30'}
      - {series: 'clusterware_head_standing{instance="h1",job="clusterware-heads",standing="minority"}', values: '0x30'}
      - {series: 'clusterware_head_state{instance="h1",job="clusterware-heads",head="x",state="down"}', values: '0x1 1x30'}
      - {series: 'clusterware_head_database_quorum{instance="h1",job="clusterware-heads"}', values: '1x30'}
      - {series: 'clusterware_head_database_member_healthy{instance="h1",job="clusterware-heads",head="x"}', values: '1x1 0x30'}
      - {series: 'clusterware_head_planned_stop{instance="h1",job="clusterware-heads",head="x"}', values: '0x1 1x9 0x20'}
      - {series: 'clusterware_head_info{instance="h2",job="clusterware-heads",head="h2",cluster="c"}', values: '1x30'}
      - {series: 'clusterware_head_standing{instance="h2",job="clusterware-heads",standing="minority"}', values: '0x30'}
      - {series: 'clusterware_head_state{instance="h2",job="clusterware-heads",head="x",state="down"}', values: '0x1 1x30'}
      - {series: 'clusterware_head_database_quorum{instance="h2",job="clusterware-heads"}', values: '1x30'}
      - {series: 'clusterware_head_database_member_healthy{instance="h2",job="clusterware-heads",head="x"}', values: '1x1 0x30'}
      - {series: 'clusterware_head_planned_stop{instance="h2",job="clusterware-heads",head="x"}', values: '0x30'}
    promql_expr_test:
      - expr: *fired
        eval_time: 3m
        exp_samples:
          - {labels: '{alertname="ClusterWareHeadDown"}', value: 1}
      - expr: *fired
        eval_time: 4m
        exp_samples:
          - {labels: '{alertname="ClusterWareHeadDown"}', value: 1}
          - {labels: '{alertname="ClusterWareHeadNotScraped"}', value: 1}
  - name: a stop costs two heads their quorum
    interval: 1m
    input_series:
      - {series: 'up{instance="hx",job="clusterware-heads"}', values: '1x1 0x30'}
      - {series: 'clusterware_head_info{instance="hx",job="clusterware-heads",head="x",cluster="c"}', values: '1x1 stale'}
      - {series: 'clusterware_head_info{instance="h1",job="clusterware-heads",head="h1",cluster="c"}', values: '1x30'}
      - {series: 'clusterware_head_standing{instance="h1",job="clusterware-heads",standing="minority"}', values: '0x1 1x30'}
      - {series: 'clusterware_head_state{instance="h1",job="clusterware-heads",head="x",state="down"}', values: '0x1 1x30'}
      - {series: 'clusterware_head_database_quorum{instance="h1",job="clusterware-heads"}', values: '1x1 0x30'}
      - {series: 'clusterware_head_planned_stop{instance="h1",job="clusterware-heads",head="x"}', values: '0x1 1x9 0x20'}
    promql_expr_test:
      - expr: *fired
        eval_time: 3m
        exp_samples:
          - {labels: '{alertname="ClusterWareDatabaseNoQuorum"}', value: 1}
  - name: one of two heads crashes
    interval: 1m
    input_series:
      - {series: 'up{instance="hx",job="clusterware-heads"}', values: '1x1 0x30'}
      - {series: 'clusterware_head_info{instance="hx",job="clusterware-heads",head="x",cluster="c"}', values: '1x1 stale'}
      - {series: 'clusterware_head_info{instance="h1",job="clusterware-heads",head="h1",cluster="c"}', values: '1x30'}
      - {series: 'clusterware_head_standing{instance="h1",job="clusterware-heads",standing="minority"}', values: '0x1 1x30'}
      - {series: 'clusterware_head_state{instance="h1",job="clusterware-heads",head="x",state="down"}', values: '0x1 1x30'}
      - {series: 'clusterware_head_database_quorum{instance="h1",job="clusterware-heads"}', values: '1x1 0x30'}
      - {series: 'clusterware_head_planned_stop{instance="h1",job="clusterware-heads",head="x"}', values: '0x30'}
    promql_expr_test:
      - expr: *fired
        eval_time: 3m
        exp_samples:
          - {labels: '{alertname="ClusterWareDatabaseNoQuorum"}', value: 1}
      - expr: *fired
        eval_time: 4m
        exp_samples:
          - {labels: '{alertname="ClusterWareDatabaseNoQuorum"}', value: 1}
          - {labels: '{alertname="ClusterWareHeadNotScraped"}', value: 1}
  - name: a single head reboots
    interval: 1m
    input_series:
      - {series: 'up{instance="hx",job="clusterware-heads"}', values: '1x1 0x8 1x20'}
      - {series: 'clusterware_head_info{instance="hx",job="clusterware-heads",head="x",cluster="c"}', values: '1x1 stale'}
    promql_expr_test:
      - {expr: *fired, eval_time: 3m, exp_samples: []}
      - expr: *fired
        eval_time: 4m
        exp_samples:
          - {labels: '{alertname="ClusterWareHeadNotScraped"}', value: 1}
