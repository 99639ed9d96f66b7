# Prometheus alert rules. docs/operate/monitoring.md explains each alert and what to do about it.
#
# severity: page     clients fail, or the next loss stops them: somebody gets up
#           ticket   the cluster goes on, and somebody looks into it by day

groups:
  - name: kotoba
    rules:
      # The cluster

      - alert: KotobaClusterDown
        # absent() also fires without any target: the servers are Prometheus's service discovery.
        expr: absent(up{job="kotoba"} == 1)
        for: 1m
        labels: {severity: page}
        annotations:
          summary: Prometheus reaches no server of the cluster

      - alert: KotobaNoServerReady
        # Servers that cannot open their store or join answer scrapes, but have few other metrics.
        expr: max(kotoba_ready) == 0
        for: 5m
        labels: {severity: page}
        annotations:
          summary: Servers are running, but none is ready to serve

      - alert: KotobaNoLeader
        expr: min(kotoba_partitions_without_leader) > 0
        for: 1m
        labels: {severity: page}
        annotations:
          summary: "{{ $value }} partitions have no leader: they take no writes"

      - alert: KotobaNoMetaLeader
        expr: sum(kotoba_meta_leader) == 0
        for: 1m
        labels: {severity: page}
        annotations:
          summary: Nobody leads the meta group, so no member, index or key can change

      - alert: KotobaNodeFailed
        expr: max(kotoba_cluster_nodes{state="failed"}) > 0
        for: 2m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $value }} nodes are not heard by the others"

      - alert: KotobaUnderReplicated
        expr: min(kotoba_partitions_under_replicated) > 0
        for: 30m
        labels: {severity: page}
        annotations:
          summary: "{{ $value }} partitions lack a replica: the next loss may stop their writes"

      - alert: KotobaNotHealthy
        expr: min(kotoba_health_reasons) > 0
        for: 30m
        labels: {severity: ticket}
        annotations:
          summary: "The cluster names {{ $value }} reasons why it is not healthy"

      - alert: KotobaVersionsDiffer
        expr: count(count by (version) (kotoba_node_info)) > 1
        for: 1d
        labels: {severity: ticket}
        annotations:
          summary: "An upgrade is half done: nodes of {{ $value }} versions run"

      # One node

      - alert: KotobaNotScraped
        expr: up{job="kotoba"} == 0
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.instance }} gives Prometheus no metrics"

      - alert: KotobaNotReady
        expr: kotoba_ready == 0
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.instance }} runs, and cannot serve"

      - alert: KotobaRefusesClients
        expr: kotoba_refusing == 1
        for: 1m
        labels: {severity: page}
        annotations:
          summary: "{{ $labels.instance }} refuses clients: {{ $labels.cause }}"

      - alert: KotobaNotConnected
        expr: kotoba_peers_connected < ignoring(state) kotoba_cluster_nodes{state="active"} - 1
        for: 2m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.instance }} cannot reach nodes that others reach"

      - alert: KotobaClockOff
        expr: abs(kotoba_clock_ahead_seconds) > 0.25
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: "The clock of {{ $labels.instance }} is {{ $value }} s off"

      - alert: KotobaCertificateExpires
        expr: kotoba_certificate_expiry_timestamp_seconds - time() < 14 * 86400
        for: 1h
        labels: {severity: ticket}
        annotations:
          summary: "The certificate of {{ $labels.instance }} ends in {{ $value | humanizeDuration }}"

      - alert: KotobaReplicaDiverged
        expr: max(kotoba_replicas_diverged) > 0
        labels: {severity: ticket}
        annotations:
          summary: "{{ $value }} replicas differ from the others, and are made anew"

      - alert: KotobaTaskFailing
        expr: max_over_time(kotoba_task_failing[15m]) > 0
        labels: {severity: ticket}
        annotations:
          summary: "Background task {{ $labels.task }} failed on {{ $labels.instance }}"

      # Disks

      - alert: KotobaDiskFull
        expr: kotoba_storage_state{state="full"} == 1
        for: 1m
        labels: {severity: page}
        annotations:
          summary: "The disk of {{ $labels.instance }} is full: it takes no writes"

      - alert: KotobaDiskFailed
        expr: kotoba_storage_state{state="failed"} == 1
        labels: {severity: page}
        annotations:
          summary: "The disk of {{ $labels.instance }} failed: it has no replicas any more"

      - alert: KotobaStoreDamaged
        expr: max(kotoba_damaged_stores) > 0
        labels: {severity: ticket}
        annotations:
          summary: "A disk has lost or altered data; kotoba issues says which, and how far its repair is"

      - alert: KotobaDiskFillsUp
        expr: >-
          predict_linear(kotoba_storage_free_bytes[6h], 86400) < 0
          or kotoba_storage_free_bytes < kotoba_storage_bytes / 4
        for: 1h
        labels: {severity: ticket}
        annotations:
          summary: "The disk of {{ $labels.instance }} is full within a day, or has no room for compactions"

      - alert: KotobaDiskSlow
        expr: histogram_quantile(0.99, sum by (instance, le) (rate(kotoba_sync_duration_seconds_bucket[5m]))) > 0.1
        for: 10m
        labels: {severity: ticket}
        annotations:
          summary: "One in 100 syncs of {{ $labels.instance }} takes {{ $value | humanizeDuration }}"

      # Work

      - alert: KotobaWritesFail
        expr: >-
          sum(rate(kotoba_operations_failed_total{code=~"internal|no_leader|overloaded|storage_full|timeout|unavailable"}[5m]))
          / (sum(rate(kotoba_operations_processed_total[5m])) + sum(rate(kotoba_operations_failed_total[5m])))
          > 0.02
        for: 5m
        labels: {severity: page}
        annotations:
          summary: "{{ $value | humanizePercentage }} of all operations fail, and not by their clients' fault"

      - alert: KotobaRequestsRefused
        expr: >-
          sum by (instance) (rate(kotoba_http_requests_total{status=~"429|503", route!~"/readyz.*|/v1/health"}[5m]))
          / sum by (instance) (rate(kotoba_http_requests_total{route!~"/readyz.*|/v1/health"}[5m]))
          > 0.05
        for: 10m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.instance }} turns away {{ $value | humanizePercentage }} of its requests"

      - alert: KotobaConflicts
        expr: >-
          sum(rate(kotoba_operations_failed_total{code="conflict"}[5m]))
          / (sum(rate(kotoba_operations_processed_total[5m])) + sum(rate(kotoba_operations_failed_total[5m])))
          > 0.1
        for: 15m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $value | humanizePercentage }} of all operations lose against others"

      - alert: KotobaReplicationLags
        expr: max by (peer) (kotoba_replication_lag_seconds) > 10
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.peer }} is {{ $value | humanizeDuration }} behind"

      - alert: KotobaNodeBusy
        expr: histogram_quantile(0.99, sum by (instance, le) (rate(kotoba_tick_delay_seconds_bucket[5m]))) > 0.2
        for: 10m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.instance }} is held up for {{ $value | humanizeDuration }} now and then"

      - alert: KotobaLeadersChange
        expr: increase(kotoba_leader_changes_total[15m]) > 4 * kotoba_partitions
        labels: {severity: ticket}
        annotations:
          summary: "Leaderships do not come to rest: {{ $value }} changes in 15 minutes"

      - alert: KotobaEventReadersSlow
        expr: sum by (instance) (increase(kotoba_event_subscribers_dropped_total[15m])) > 3
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.instance }} lets go readers of events that do not keep up"

      - alert: KotobaBackupFails
        expr: max by (backup) (kotoba_backup_failed) > 0
        for: 15m
        labels: {severity: ticket}
        annotations:
          summary: "The backups of job {{ $labels.backup }} fail"

      - alert: KotobaBackupLate
        expr: >-
          min by (backup) (kotoba_backup_age_seconds)
          > 3 * max by (backup) (kotoba_backup_interval_seconds) + 3600
        labels: {severity: ticket}
        annotations:
          summary: "The newest backup of job {{ $labels.backup }} is {{ $value | humanizeDuration }} old"

      - alert: KotobaExpiryBehind
        expr: max(kotoba_expiry_overdue_seconds) > 600 or max(kotoba_expiry_failing_policies) > 0
        for: 30m
        labels: {severity: ticket}
        annotations:
          summary: "Expiry does not delete all that is due"

      - alert: KotobaFollowerLags
        expr: min(kotoba_follow_lag_seconds > 0) > 60
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: "The cluster is {{ $value | humanizeDuration }} behind the one that it follows"

      - alert: KotobaOldClusterNotFenced
        expr: max(kotoba_follow_unfenced) > 0
        for: 15m
        labels: {severity: ticket}
        annotations:
          summary: "The cluster was promoted, and its old source may take writes too"
