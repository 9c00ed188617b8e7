# Alerts for Prometheus. Add this file to `rule_files`, and give each cluster a job whose name contains `raft-kv`.
# "Symptoms" in docs/troubleshooting.md says what to do about them.
groups:
  - name: raft-kv
    rules:
      # Also fires for a node that waits for a repair, or has stopped because its data has diverged.
      - alert: RaftKvNodeDown
        expr: up{job=~".*raft-kv.*"} == 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} doesn't respond. Read its log, then start it or replace it."

      - alert: RaftKvNoLeader
        expr: etcd_server_has_leader{job=~".*raft-kv.*"} == 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} knows no leader. Check its network, and start the missing nodes."

      - alert: RaftKvNoMajority
        expr: max by (job) (raft_failure_tolerance{job=~".*raft-kv.*"}) < 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.job }} has no healthy majority. `raft-kv health --cluster` has the reasons."

      - alert: RaftKvNoSpareVoter
        expr: |
          max by (job) (raft_failure_tolerance{job=~".*raft-kv.*"}) == 0
          and min by (job) (raft_member_healthy) == 0
        for: 10m
        labels: { severity: critical }
        annotations:
          summary: "The next failure stops {{ $labels.job }}. Repair the node that `raft-kv status` shows."

      - alert: RaftKvMemberUnhealthy
        expr: max by (job, member) (raft_member_healthy{job=~".*raft-kv.*"}) == 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "Node {{ $labels.member }} isn't healthy. `raft-kv health --cluster` has the reason."

      - alert: RaftKvDiverged
        expr: raft_problem{job=~".*raft-kv.*", kind="digest_mismatch"} == 1
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} has other data than its peers. Keep all data directories."

      - alert: RaftKvDamaged
        expr: raft_problem{job=~".*raft-kv.*", kind="damaged"} == 1
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} has a damaged file that it can't heal. Read its log."

      - alert: RaftKvRepaired
        expr: raft_problem{job=~".*raft-kv.*", kind="repaired"} == 1
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} has repaired itself. Check its disk."

      - alert: RaftKvRepeatedRepairs
        expr: raft_problem{job=~".*raft-kv.*", kind="repair_limit"} == 1
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} needs repairs again and again. Replace its disk."

      - alert: RaftKvOlderCopy
        expr: raft_problem{job=~".*raft-kv.*", kind="older_copy"} == 1
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} has served from an older copy of its data. Acknowledged writes may be lost."

      - alert: RaftKvFilesSetAside
        expr: raft_problem{job=~".*raft-kv.*", kind="files_set_aside"} == 1
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} has set files aside. `raft-kv health` says what to do."

      - alert: RaftKvWarning
        expr: raft_problem{job=~".*raft-kv.*", kind=~"snapshot_failed|claimed|duplicate|slow_disk|isolated|overloaded"} == 1
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} reports {{ $labels.kind }}. `raft-kv health` says what to do."

      - alert: RaftKvPeerUnreachable
        expr: raft_peer_connected{job=~".*raft-kv.*"} == 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} can't connect to node {{ $labels.peer }}. GET /status has the reason."

      - alert: RaftKvFrequentElections
        expr: max by (job) (increase(etcd_server_leader_changes_seen_total{job=~".*raft-kv.*"}[30m])) > 6
        labels: { severity: warning }
        annotations:
          summary: "The leader of {{ $labels.job }} keeps changing. Look for slow disks, overload and lost packets."

      - alert: RaftKvNodeRecovering
        expr: raft_full_standing{job=~".*raft-kv.*"} == 0
        for: 30m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} still lacks data, and doesn't count for a majority. Read the leader's log."

      - alert: RaftKvSnapshotsFail
        expr: increase(raft_peer_snapshots_failed_total{job=~".*raft-kv.*"}[15m]) > 3
        labels: { severity: warning }
        annotations:
          summary: "Node {{ $labels.peer }} receives no snapshot. The log of {{ $labels.instance }} has the reason."

      - alert: RaftKvSlowNetwork
        expr: |
          histogram_quantile(0.9, rate(etcd_network_peer_round_trip_time_seconds_bucket{job=~".*raft-kv.*"}[5m])) > 0.2
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "Heartbeats of {{ $labels.instance }} are slow. Check the network, or raise tick-ms."

      - alert: RaftKvStoreNearlyFull
        expr: >-
          etcd_mvcc_db_total_size_in_bytes{job=~".*raft-kv.*"} >= 0.8 * etcd_server_quota_backend_bytes
          or etcd_mvcc_db_total_size_in_bytes{job=~".*raft-kv.*"} + raft_kv_history_bytes
          >= 0.8 * raft_kv_capacity_bytes
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} uses 80% of its quota or capacity. `raft-kv limit` shows both."

      - alert: RaftKvStoreFull
        expr: max by (job) (raft_kv_full{job=~".*raft-kv.*"}) == 1
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.job }} refuses puts. `raft-kv limit` shows the reason."

      - alert: RaftKvDiskNearlyFull
        expr: raft_problem{job=~".*raft-kv.*", kind="disk_nearly_full"} == 1
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "The disk of {{ $labels.instance }} is filling up. Enlarge the volume, or delete keys."

      - alert: RaftKvDiskFull
        expr: raft_disk_full{job=~".*raft-kv.*"} == 1
        labels: { severity: critical }
        annotations:
          summary: "The disk of {{ $labels.instance }} is full. Enlarge the volume. Never delete log-* or snapshot-*."

      - alert: RaftKvDiskHangs
        expr: raft_disk_write_unfinished_seconds{job=~".*raft-kv.*"} > 10
        labels: { severity: critical }
        annotations:
          summary: "The disk of {{ $labels.instance }} hangs. Look for errors in the kernel's log."

      - alert: RaftKvSlowDisk
        expr: |
          histogram_quantile(0.99, rate(etcd_disk_wal_fsync_duration_seconds_bucket{job=~".*raft-kv.*"}[5m])) > 0.1
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "The disk of {{ $labels.instance }} is slow or shared. Move the data directory."

      - alert: RaftKvCallsFail
        expr: |
          sum by (job, instance) (rate(grpc_server_handled_total{
            job=~".*raft-kv.*",
            grpc_code=~"Unavailable|DeadlineExceeded|ResourceExhausted|Internal|Unknown"}[5m]))
          > 0.05 * sum by (job, instance) (rate(grpc_server_handled_total[5m]))
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "More than 5% of the calls of etcd's clients fail on {{ $labels.instance }}. Read its log."

      - alert: RaftKvOverloaded
        expr: >-
          raft_requests_queued{job=~".*raft-kv.*"} > 1000
          or rate(raft_writes_overloaded_total{job=~".*raft-kv.*"}[2m]) > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} can't keep up. Slow down the clients."

      - alert: RaftKvConnectionsRunOut
        expr: raft_kv_connections{job=~".*raft-kv.*"} > 0.9 * raft_kv_connections_limit
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} will soon refuse clients. Raise its limit on open files."

      - alert: RaftKvReloadFailed
        expr: raft_problem{job=~".*raft-kv.*", kind="reload_failed"} == 1
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} still uses its old certificates or tokens. Its log has the reason."

      - alert: RaftKvCertificateExpires
        expr: >
          raft_certificate_expires_timestamp_seconds{job=~".*raft-kv.*"} - time() < 14 * 86400
          or raft_kv_etcd_certificate_expires_timestamp_seconds{job=~".*raft-kv.*"} - time() < 14 * 86400
          or raft_kv_etcd_client_ca_expires_timestamp_seconds{job=~".*raft-kv.*"} - time() < 14 * 86400
        labels: { severity: warning }
        annotations:
          summary: "A certificate or CA of {{ $labels.instance }} expires within two weeks. Renew it."
