# Each rule of packaging/prometheus/alerts.yml, before it has to fire and when it does: `promtool test rules`.
rule_files: [../../packaging/prometheus/alerts.yml]
evaluation_interval: 5m
tests:
  - name: ClusterWareNoBackup
    interval: 5m
    input_series:
      - {series: 'clusterware_head_database_backups{instance="h1",job="clusterware-heads"}', values: '0x400'}
      - {series: 'clusterware_head_database_backups{instance="h2",job="clusterware-heads"}', values: '0 1x399'}
    promql_expr_test:
      - {expr: 'ALERTS{alertname="ClusterWareNoBackup",alertstate="firing"}', eval_time: 23h, exp_samples: []}
      - expr: 'ALERTS{alertstate="firing"}'
        eval_time: 25h
        exp_samples: [{labels: 'ALERTS{alertname="ClusterWareNoBackup",alertstate="firing",instance="h1",job="clusterware-heads",severity="warning"}', value: 1}]
  - name: ClusterWareVersionSkew
    interval: 5m
    input_series:
      - {series: 'clusterware_head_record_info{instance="h1",job="clusterware-heads",head="a",description="",version="0.1.0"}', values: '1x400'}
      - {series: 'clusterware_head_record_info{instance="h1",job="clusterware-heads",head="b",description="",version="0.2.0"}', values: '1x400'}
      - {series: 'clusterware_head_record_info{instance="h1",job="clusterware-heads",head="b",description="",version=""}', values: '1x400'}
      - {series: 'clusterware_head_info{instance="h1",job="clusterware-heads",head="a",cluster="c"}', values: '1x400'}
    promql_expr_test:
      - {expr: 'ALERTS{alertname="ClusterWareVersionSkew",alertstate="firing"}', eval_time: 23h, exp_samples: []}
      - expr: 'ALERTS{alertstate="firing"}'
        eval_time: 25h
        exp_samples: [{labels: 'ALERTS{alertname="ClusterWareVersionSkew",alertstate="firing",cluster="c",severity="warning"}', value: 1}]
