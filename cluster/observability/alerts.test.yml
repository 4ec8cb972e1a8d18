# Tests of the alert rules: promtool test rules alerts.test.yml
# Each outage begins at minute 5. Each check lists every alert that fires, so it also shows which rules stay silent.
rule_files: [alerts.yml]
evaluation_interval: 1m

tests:
  - name: one node is down
    interval: 1m
    input_series:
      - {series: 'up{job="strongroom",instance="1"}', values: 1x4 0x60}
      - {series: 'strongroom_raft_leader_known{job="strongroom",instance="1"}', values: 1x4 stale}
      - {series: 'up{job="strongroom",instance="2"}', values: 1x65}
      - {series: 'strongroom_raft_leader_known{job="strongroom",instance="2"}', values: 1x65}
      - {series: 'up{job="strongroom",instance="3"}', values: 1x65}
      - {series: 'strongroom_raft_leader_known{job="strongroom",instance="3"}', values: 1x65}
    promql_expr_test:
      - eval_time: 4m
        expr: &firing count by (alertname, severity) (ALERTS{alertstate="firing"})
        exp_samples: []
      - eval_time: 30m
        expr: *firing
        exp_samples:
          - {labels: '{alertname="StrongroomNodeDown",severity="warning"}', value: 1}

  - name: a majority is down
    interval: 1m
    input_series:
      - {series: 'up{job="strongroom",instance="1"}', values: 1x4 0x60}
      - {series: 'strongroom_raft_leader_known{job="strongroom",instance="1"}', values: 1x4 stale}
      - {series: 'up{job="strongroom",instance="2"}', values: 1x4 0x60}
      - {series: 'strongroom_raft_leader_known{job="strongroom",instance="2"}', values: 1x4 stale}
      - {series: 'up{job="strongroom",instance="3"}', values: 1x65}
      - {series: 'strongroom_raft_leader_known{job="strongroom",instance="3"}', values: 1x4 0x60}
    promql_expr_test:
      - eval_time: 7m
        expr: *firing
        exp_samples:
          - {labels: '{alertname="StrongroomNoLeader",severity="critical"}', value: 1}
          - {labels: '{alertname="StrongroomNodeDown",severity="warning"}', value: 2}
          - {labels: '{alertname="StrongroomNodeWithoutLeader",severity="warning"}', value: 1}

  - name: all nodes are down, and one comes back without a quorum
    interval: 1m
    input_series:
      - {series: 'up{job="strongroom",instance="1"}', values: 1x4 0x60}
      - {series: 'strongroom_raft_leader_known{job="strongroom",instance="1"}', values: 1x4 stale}
      - {series: 'up{job="strongroom",instance="2"}', values: 1x4 0x60}
      - {series: 'strongroom_raft_leader_known{job="strongroom",instance="2"}', values: 1x4 stale}
      - {series: 'up{job="strongroom",instance="3"}', values: 1x4 0x44 1x15}
      - {series: 'strongroom_raft_leader_known{job="strongroom",instance="3"}', values: 1x4 stale _x44 0x15}
    promql_expr_test:
      - eval_time: 6m
        expr: *firing
        exp_samples:
          - {labels: '{alertname="StrongroomClusterDown",severity="critical"}', value: 1}
          - {labels: '{alertname="StrongroomNodeDown",severity="warning"}', value: 3}
      - eval_time: 45m
        expr: *firing
        exp_samples:
          - {labels: '{alertname="StrongroomClusterDown",severity="critical"}', value: 1}
          - {labels: '{alertname="StrongroomNodeDown",severity="warning"}', value: 3}
      - eval_time: 52m
        expr: *firing
        exp_samples:
          - {labels: '{alertname="StrongroomNoLeader",severity="critical"}', value: 1}
          - {labels: '{alertname="StrongroomNodeDown",severity="warning"}', value: 2}
          - {labels: '{alertname="StrongroomNodeWithoutLeader",severity="warning"}', value: 1}

  - name: service discovery drops every target, while another job is up
    interval: 1m
    input_series:
      - {series: 'up{job="strongroom",instance="1"}', values: 1x4 stale}
      - {series: 'strongroom_raft_leader_known{job="strongroom",instance="1"}', values: 1x4 stale}
      - {series: 'up{job="strongroom",instance="2"}', values: 1x4 stale}
      - {series: 'strongroom_raft_leader_known{job="strongroom",instance="2"}', values: 1x4 stale}
      - {series: 'up{job="strongroom",instance="3"}', values: 1x4 stale}
      - {series: 'strongroom_raft_leader_known{job="strongroom",instance="3"}', values: 1x4 stale}
      - {series: 'up{job="other",instance="1"}', values: 1x65}
    promql_expr_test:
      - eval_time: 6m
        expr: *firing
        exp_samples:
          - {labels: '{alertname="StrongroomClusterDown",severity="critical"}', value: 1}
      - eval_time: 60m
        expr: *firing
        exp_samples:
          - {labels: '{alertname="StrongroomClusterDown",severity="critical"}', value: 1}

  - name: nothing was ever scraped
    interval: 1m
    input_series: []
    promql_expr_test:
      - eval_time: 2m
        expr: *firing
        exp_samples:
          - {labels: '{alertname="StrongroomClusterDown",severity="critical"}', value: 1}

  - name: one scrape of all nodes fails
    interval: 1m
    input_series:
      - {series: 'up{job="strongroom",instance="1"}', values: 1x4 0 1x5}
      - {series: 'strongroom_raft_leader_known{job="strongroom",instance="1"}', values: 1x4 stale 1x5}
      - {series: 'up{job="strongroom",instance="2"}', values: 1x4 0 1x5}
      - {series: 'strongroom_raft_leader_known{job="strongroom",instance="2"}', values: 1x4 stale 1x5}
      - {series: 'up{job="strongroom",instance="3"}', values: 1x4 0 1x5}
      - {series: 'strongroom_raft_leader_known{job="strongroom",instance="3"}', values: 1x4 stale 1x5}
    promql_expr_test:
      - eval_time: 5m
        expr: *firing
        exp_samples: []
      - eval_time: 6m
        expr: *firing
        exp_samples: []

  - name: the cluster is split for ten minutes
    interval: 1m
    input_series:
      - {series: 'up{job="strongroom",instance="1"}', values: 1x20}
      - {series: 'strongroom_cluster_split{job="strongroom",instance="1"}', values: 0x4 1x9 0x5}
    promql_expr_test:
      - eval_time: 6m
        expr: *firing
        exp_samples:
          - {labels: '{alertname="StrongroomClusterSplit",severity="critical"}', value: 1}
      - eval_time: 16m
        expr: *firing
        exp_samples: []

  - name: a receiver is dead, has missed a message, and is not in the settings
    interval: 1m
    input_series:
      - {series: 'up{job="strongroom",instance="1"}', values: 1x80}
      - {series: 'strongroom_receivers_lag_seconds{job="strongroom",instance="1"}', values: 0x4 0+60x39 0x35}
      - {series: 'strongroom_receivers_not_configured{job="strongroom",instance="1"}', values: 0x4 1x39 0x35}
      - {series: 'strongroom_receivers_missed_timestamp_seconds{job="strongroom",instance="1"}', values: 0x4 300x75}
    promql_expr_test:
      - eval_time: 4m
        expr: *firing
        exp_samples: []
      - eval_time: 40m
        expr: *firing
        exp_samples:
          - {labels: '{alertname="StrongroomReceiverLagging",severity="warning"}', value: 1}
          - {labels: '{alertname="StrongroomReceiverMissedMessages",severity="warning"}', value: 1}
          - {labels: '{alertname="StrongroomReceiverNotConfigured",severity="warning"}', value: 1}
      - eval_time: 70m
        expr: *firing
        exp_samples: []
