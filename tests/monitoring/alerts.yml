# promtool test rules: which alerts fire in which situation, and that no other one does.
# "0+5x30" is 0, 5, … 150, a value for each interval.

rule_files: [../../monitoring/alerts.yml]
evaluation_interval: 1m

tests:
  - name: all is well, and a node is restarted
    interval: 1m
    input_series:
      - &scraped {series: 'up{job="kotoba", instance="a"}', values: 1x600}
      - {series: 'up{job="kotoba", instance="b"}', values: 1x20 0x2 1x40}
      - {series: 'kotoba_ready{instance="b"}', values: 1x20 _x2 0 1x40}
      - {series: 'kotoba_partitions{instance="a"}', values: 64x60}
      - {series: 'kotoba_leader_changes_total{instance="a"}', values: 65x20 86 107x40}
      - {series: 'kotoba_partitions_without_leader{instance="a"}', values: 0x20 21 0x40}
      - {series: 'kotoba_partitions_under_replicated{instance="a"}', values: 0x20 64x2 0x40}
      - {series: 'kotoba_health_reasons{instance="a"}', values: 0x20 1x2 0x40}
      - {series: 'kotoba_meta_leader{instance="a"}', values: 1x60}
      - {series: 'kotoba_cluster_nodes{instance="a", state="active"}', values: 2x20 1x2 2x40}
      - {series: 'kotoba_cluster_nodes{instance="a", state="failed"}', values: 0x20 1 0x41}
      - {series: 'kotoba_peers_connected{instance="a"}', values: 1x20 0x2 1x40}
      - {series: 'kotoba_storage_state{instance="a", state="full"}', values: 0x60}
      - {series: 'kotoba_storage_state{instance="a", state="failed"}', values: 0x60}
      - {series: 'kotoba_storage_bytes{instance="a"}', values: 1000x60}
      - {series: 'kotoba_storage_free_bytes{instance="a"}', values: 5000x60}
      - {series: 'kotoba_clock_ahead_seconds{instance="a"}', values: -0.03x60}
      - {series: 'kotoba_replication_lag_seconds{instance="a", peer="b"}', values: 0x20 60 0x40}
      - {series: 'kotoba_operations_processed_total{instance="a"}', values: 0+1000x60}
      - {series: 'kotoba_operations_failed_total{instance="a", code="not_found"}', values: 0+900x60}
      - {series: 'kotoba_operations_failed_total{instance="a", code="timeout"}', values: 0x20 3x40}
      - {series: 'kotoba_http_requests_total{instance="a", route="/v1/query", status="200"}', values: 0+9x60}
      - {series: 'kotoba_http_requests_total{instance="a", route="/readyz", status="503"}', values: 0+9x60}
    promql_expr_test:
      - {expr: 'count(ALERTS{alertstate="firing"})', eval_time: 21m}
      - {expr: 'count(ALERTS{alertstate="firing"})', eval_time: 25m}
      - {expr: 'count(ALERTS{alertstate="firing"})', eval_time: 59m}

  - name: a node dies
    interval: 1m
    input_series:
      - {series: 'up{job="kotoba", instance="a"}', values: 1x60}
      - {series: 'up{job="kotoba", instance="b"}', values: 0x60}
      - {series: 'kotoba_cluster_nodes{instance="a", state="failed"}', values: 1x60}
      - {series: 'kotoba_partitions_under_replicated{instance="a"}', values: 64x60}
      - {series: 'kotoba_health_reasons{instance="a"}', values: 1x60}
    promql_expr_test:
      - expr: &firing count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 3m
        exp_samples:
          - {labels: '{alertname="KotobaNodeFailed"}', value: 1}
      - expr: *firing
        eval_time: 10m
        exp_samples:
          - {labels: '{alertname="KotobaNodeFailed"}', value: 1}
          - {labels: '{alertname="KotobaNotScraped"}', value: 1}
      - expr: *firing
        eval_time: 40m
        exp_samples:
          - {labels: '{alertname="KotobaNodeFailed"}', value: 1}
          - {labels: '{alertname="KotobaNotHealthy"}', value: 1}
          - {labels: '{alertname="KotobaNotScraped"}', value: 1}
          - {labels: '{alertname="KotobaUnderReplicated"}', value: 1}

  - name: a majority is gone, as the one that is left sees it
    interval: 1m
    input_series:
      - *scraped
      - {series: 'kotoba_partitions_without_leader{instance="a"}', values: 64x9}
      - {series: 'kotoba_meta_leader{instance="a"}', values: 0x9}
      - {series: 'kotoba_ready{instance="a"}', values: 0x9}
      - {series: 'kotoba_operations_processed_total{instance="a"}', values: 70x9}
      - {series: 'kotoba_operations_failed_total{instance="a", code="no_leader"}', values: 0+5x9}
    promql_expr_test:
      - expr: *firing
        eval_time: 8m
        exp_samples:
          - {labels: '{alertname="KotobaNoLeader"}', value: 1}
          - {labels: '{alertname="KotobaNoMetaLeader"}', value: 1}
          - {labels: '{alertname="KotobaNoServerReady"}', value: 1}
          - {labels: '{alertname="KotobaNotReady"}', value: 1}
          - {labels: '{alertname="KotobaWritesFail"}', value: 1}

  - name: one node is cut off, and knows no leaders; the others do
    interval: 1m
    input_series:
      - *scraped
      - {series: 'kotoba_partitions_without_leader{instance="a"}', values: 0x9}
      - {series: 'kotoba_partitions_without_leader{instance="b"}', values: 64x9}
      - {series: 'kotoba_cluster_nodes{instance="b", state="active"}', values: 3x9}
      - {series: 'kotoba_peers_connected{instance="b"}', values: 1x9}
    promql_expr_test:
      - expr: *firing
        eval_time: 8m
        exp_samples:
          - {labels: '{alertname="KotobaNotConnected"}', value: 1}

  - name: a disk fills up, then it is full; another one fails, and a third is slow
    interval: 1m
    input_series:
      - *scraped
      - {series: 'kotoba_storage_free_bytes{instance="a"}', values: 9000-10x200}
      - {series: 'kotoba_storage_state{instance="a", state="full"}', values: 0x180 1x20}
      - {series: 'kotoba_storage_state{instance="b", state="failed"}', values: 0x180 1x20}
      - {series: 'kotoba_damaged_stores{instance="b", state="waiting"}', values: 0x180 1x20}
      - {series: 'kotoba_storage_free_bytes{instance="c"}', values: 200x200}
      - {series: 'kotoba_storage_bytes{instance="c"}', values: 1000x200}
      - {series: 'kotoba_sync_duration_seconds_bucket{instance="c", le="0.1"}', values: 0+90x200}
      - {series: 'kotoba_sync_duration_seconds_bucket{instance="c", le="0.2"}', values: 0+100x200}
      - {series: 'kotoba_sync_duration_seconds_bucket{instance="c", le="+Inf"}', values: 0+100x200}
    promql_expr_test:
      - expr: *firing
        eval_time: 100m
        exp_samples:
          - {labels: '{alertname="KotobaDiskFillsUp"}', value: 2}
          - {labels: '{alertname="KotobaDiskSlow"}', value: 1}
      - expr: *firing
        eval_time: 190m
        exp_samples:
          - {labels: '{alertname="KotobaDiskFillsUp"}', value: 2}
          - {labels: '{alertname="KotobaDiskFull"}', value: 1}
          - {labels: '{alertname="KotobaDiskFailed"}', value: 1}
          - {labels: '{alertname="KotobaStoreDamaged"}', value: 1}
          - {labels: '{alertname="KotobaDiskSlow"}', value: 1}

  - name: nodes that need a hand
    interval: 1m
    input_series:
      - *scraped
      - {series: 'kotoba_clock_ahead_seconds{instance="a"}', values: -3600x90}
      - {series: 'kotoba_certificate_expiry_timestamp_seconds{instance="a"}', values: 864000x90}
      - {series: 'kotoba_certificate_expiry_timestamp_seconds{instance="b"}', values: 8640000x90}
      - {series: 'kotoba_replicas_diverged{instance="a"}', values: 1x90}
      - {series: 'kotoba_replication_lag_seconds{instance="a", peer="b"}', values: 30x90}
      - {series: 'kotoba_partitions{instance="a"}', values: 64x90}
      - {series: 'kotoba_leader_changes_total{instance="a"}', values: 0+30x90}
      - {series: 'kotoba_event_subscribers_dropped_total{instance="a"}', values: 0+1x90}
      - {series: 'kotoba_tick_delay_seconds_bucket{instance="a", le="0.2"}', values: 0+500x90}
      - {series: 'kotoba_tick_delay_seconds_bucket{instance="a", le="0.5"}', values: 0+600x90}
      - {series: 'kotoba_tick_delay_seconds_bucket{instance="a", le="+Inf"}', values: 0+600x90}
    promql_expr_test:
      - expr: *firing
        eval_time: 80m
        exp_samples:
          - {labels: '{alertname="KotobaClockOff"}', value: 1}
          - {labels: '{alertname="KotobaCertificateExpires"}', value: 1}
          - {labels: '{alertname="KotobaReplicaDiverged"}', value: 1}
          - {labels: '{alertname="KotobaReplicationLags"}', value: 1}
          - {labels: '{alertname="KotobaLeadersChange"}', value: 1}
          - {labels: '{alertname="KotobaEventReadersSlow"}', value: 1}
          - {labels: '{alertname="KotobaNodeBusy"}', value: 1}

  - name: clients that ask for too much, or for the same
    interval: 1m
    input_series:
      - *scraped
      - {series: 'kotoba_http_requests_total{instance="a", route="/v1/query", status="200"}', values: 0+90x30}
      - {series: 'kotoba_http_requests_total{instance="a", route="refused", status="429"}', values: 0+10x30}
      - {series: 'kotoba_operations_processed_total{instance="a"}', values: 0+80x30}
      - {series: 'kotoba_operations_failed_total{instance="a", code="conflict"}', values: 0+20x30}
    promql_expr_test:
      - expr: *firing
        eval_time: 25m
        exp_samples:
          - {labels: '{alertname="KotobaRequestsRefused"}', value: 1}
          - {labels: '{alertname="KotobaConflicts"}', value: 1}

  - name: an upgrade was forgotten
    interval: 4m
    input_series:
      - *scraped
      - {series: 'kotoba_node_info{instance="a", version="1.0"}', values: 1x600}
      - {series: 'kotoba_node_info{instance="b", version="1.1"}', values: 1x600}
    promql_expr_test:
      - expr: *firing
        eval_time: 20h
      - expr: *firing
        eval_time: 30h
        exp_samples:
          - {labels: '{alertname="KotobaVersionsDiffer"}', value: 1}

  - name: a target is gone, and another is well
    interval: 1m
    input_series:
      - *scraped
      - {series: 'kotoba_backup_failed{instance="a", backup="gone"}', values: 1x90}
      - {series: 'kotoba_backup_age_seconds{instance="a", backup="gone"}', values: 0+60x90}
      - {series: 'kotoba_backup_interval_seconds{instance="a", backup="gone"}', values: 60x90}
      - {series: 'kotoba_backup_failed{instance="a", backup="well"}', values: 0x90}
      - {series: 'kotoba_backup_age_seconds{instance="a", backup="well"}', values: 0+60x90}
      - {series: 'kotoba_backup_interval_seconds{instance="a", backup="well"}', values: 86400x90}
    promql_expr_test:
      - expr: *firing
        eval_time: 10m
      - expr: *firing
        eval_time: 70m
        exp_samples:
          - {labels: '{alertname="KotobaBackupFails"}', value: 1}
          - {labels: '{alertname="KotobaBackupLate"}', value: 1}

  - name: a follower loses its source, and is promoted
    interval: 1m
    input_series:
      - *scraped
      - {series: 'kotoba_follow_lag_seconds{instance="a"}', values: 0.4x10 60+60x9 0x40}
      - {series: 'kotoba_follow_unfenced{instance="a"}', values: 0x20 1x40}
    promql_expr_test:
      - expr: *firing
        eval_time: 10m
      - expr: *firing
        eval_time: 19m
        exp_samples:
          - {labels: '{alertname="KotobaFollowerLags"}', value: 1}
      - expr: *firing
        eval_time: 40m
        exp_samples:
          - {labels: '{alertname="KotobaOldClusterNotFenced"}', value: 1}

  - name: all servers die
    interval: 1m
    input_series:
      - {series: 'up{job="kotoba", instance="a"}', values: 1x9 0x10}
      - {series: 'up{job="kotoba", instance="b"}', values: 1x9 0x10}
      - {series: 'up{job="other", instance="c"}', values: 1x20}
    promql_expr_test:
      - expr: *firing
        eval_time: 9m
      - expr: &pages count by (alertname) (ALERTS{alertstate="firing", severity="page"})
        eval_time: 12m
        exp_samples:
          - {labels: '{alertname="KotobaClusterDown"}', value: 1}

  - name: Prometheus restarts while all servers are dead, and discovers no target
    interval: 1m
    promql_expr_test:
      - expr: *pages
        eval_time: 2m
        exp_samples:
          - {labels: '{alertname="KotobaClusterDown"}', value: 1}

  - name: all servers run, and none has joined the cluster
    interval: 1m
    input_series:
      - *scraped
      - {series: 'kotoba_ready{instance="a"}', values: 0x9}
    promql_expr_test:
      - expr: *pages
        eval_time: 8m
        exp_samples:
          - {labels: '{alertname="KotobaNoServerReady"}', value: 1}

  - name: a server cannot write its query log
    interval: 1m
    input_series:
      - *scraped
      - {series: 'kotoba_refusing{instance="a", cause="query_log"}', values: 1x9}
      - {series: 'kotoba_refusing{instance="a", cause="certificate"}', values: 0x9}
    promql_expr_test:
      - expr: *pages
        eval_time: 2m
        exp_samples:
          - {labels: '{alertname="KotobaRefusesClients"}', value: 1}

  - name: a background task crashes once
    interval: 1m
    input_series:
      - *scraped
      - {series: 'kotoba_task_failing{instance="a", task="backups"}', values: 0x9 1 0x30}
    promql_expr_test:
      - expr: *firing
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="KotobaTaskFailing"}', value: 1}
      - expr: *firing
        eval_time: 30m

  - name: expiry falls behind, and catches up
    interval: 1m
    input_series:
      - *scraped
      - {series: 'kotoba_expiry_overdue_seconds{instance="a"}', values: 60x9 900x39 0x20}
    promql_expr_test:
      - expr: *firing
        eval_time: 30m
      - expr: *firing
        eval_time: 45m
        exp_samples:
          - {labels: '{alertname="KotobaExpiryBehind"}', value: 1}
      - expr: *firing
        eval_time: 55m

  - name: an expiry policy fails until its cause is removed
    interval: 1m
    input_series:
      - *scraped
      - {series: 'kotoba_expiry_failing_policies{instance="a"}', values: 0x9 1x39 0x20}
    promql_expr_test:
      - expr: *firing
        eval_time: 30m
      - expr: *firing
        eval_time: 45m
        exp_samples:
          - {labels: '{alertname="KotobaExpiryBehind"}', value: 1}
      - expr: *firing
        eval_time: 55m
