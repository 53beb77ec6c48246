# Prometheus alerts: list this file in rule_files. The scrape job's name must contain "respkv".
# Targets count as one deployment if they differ only in instance, pod, node, host and zone.
groups:
  - name: respkv
    rules:
      - alert: RespkvNodeDown
        expr: redis_up{job=~".*respkv.*"} == 0 or up{job=~".*respkv.*"} == 0 # with --http-port, the HTTP process exits with its node
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is down"
          description: "Restart the node. Other replicas serve its keys only while they have a quorum."
      - alert: RespkvPartitionWithoutLeader
        expr: max without (instance, pod, node, host, zone) (respkv_partitions_without_leader) > 0
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "{{ $value }} partitions have no leader"
          description: "Their keys cannot be read or written. Start the nodes that are down; if their data is lost, run respkv cluster check."
      - alert: RespkvAlarm
        expr: respkv_alarms > 0
        for: 30s
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has {{ $value }} alarms"
          description: "Run respkv cluster check, or see alarm_* in the node's INFO."
      - alert: RespkvLogNotWritable
        expr: redis_aof_last_write_status{job=~".*respkv.*"} == 0
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} is refusing writes"
          description: "The WAL cannot be written. The disk may be full: see the server's log."
      - alert: RespkvCommandsRefused
        expr: increase(respkv_refusals_total[5m]) > 0
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} has refused commands with {{ $labels.err }}"
          description: "OOM: raise maxmemory or the memory limit, or delete keys. MISCONF: free disk space. BUSY: the server's log names the script."
      - alert: RespkvConnectionsRefused
        expr: increase(redis_rejected_connections_total{job=~".*respkv.*"}[5m]) > 0
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} has refused connections"
          description: "Run respkv top to find the application that holds the connections, or raise maxclients and the open-file limit."
      - alert: RespkvConnectionsNearLimit
        expr: redis_connected_clients{job=~".*respkv.*"} / redis_max_clients{job=~".*respkv.*"} >= 0.9
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} uses {{ $value | humanizePercentage }} of maxclients"
          description: "Run respkv top to find the application that holds the connections, or raise maxclients."
      - alert: RespkvSlowSubscribers
        expr: respkv_slow_subscribers > 0
        for: 30s
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} subscribers of {{ $labels.instance }} do not keep up"
          description: "They are disconnected at client-output-buffer-limit. Run respkv top to find them."
      - alert: RespkvFollowerSilent
        expr: max without (instance, pod, node, host, zone) (respkv_raft_lag_seconds) > 30
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "Follower {{ $labels.peer }} has not responded to a leader for {{ $value }} s"
          description: "New writes are under-replicated. Check the follower's disk and network."
      - alert: RespkvNodeCannotVote
        expr: respkv_ability{ability="vote"} == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} cannot reliably replicate writes"
          description: "Fault tolerance is reduced, so do not stop another node. Run respkv cluster check to see the cause."
      - alert: RespkvUnderReplicated
        expr: min without (instance, pod, node, host, zone) (respkv_under_replicated_partitions) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} partitions lack a live replica"
          description: "Do not stop any node. Run respkv cluster check to see why the replicas have not been rebuilt."
      - alert: RespkvManyElections
        expr: sum without (instance, pod, node, host, zone) (increase(respkv_raft_elections_total[10m])) / sum without (instance, pod, node, host, zone) (respkv_partitions_led) > 5
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} elections per partition in 10 minutes"
          description: "Heartbeats are late or lost. Check for process pauses and network problems."
      - alert: RespkvSlowSyncs
        expr: rate(respkv_sync_seconds_total[5m]) / rate(respkv_syncs_total[5m]) > 0.1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "An fsync takes {{ $value }} s on {{ $labels.instance }}"
          description: "Writes wait for fsync. The disk is slow or overloaded."
      - alert: RespkvDiskFillsUp
        expr: respkv_disk_free_bytes < 256 * 2^20 or (respkv_disk_free_bytes and predict_linear(respkv_disk_free_bytes[1h], 4 * 3600) < 0)
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has {{ $value | humanize1024 }}B of free disk space"
          description: "The disk is nearly full, or will be within 4 hours. Run respkv top to find the largest keys and prefixes."
      - alert: RespkvCpuSaturated
        expr: rate(redis_cpu_user_seconds_total{job=~".*respkv.*"}[5m]) + rate(redis_cpu_sys_seconds_total{job=~".*respkv.*"}[5m]) > 0.9
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} uses {{ $value | humanizePercentage }} of a core"
          description: "A node runs commands on one core, so requests may have to wait. Run respkv top to find the busiest clients and keys."
      - alert: RespkvMemoryNearLimit
        expr: redis_memory_used_bytes{job=~".*respkv.*"} / (redis_memory_max_bytes{job=~".*respkv.*"} > 0) > 0.9 unless on (job, instance) redis_instance_info{maxmemory_policy=~"(allkeys|volatile)-.*"} # a cache is meant to be full
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} uses {{ $value | humanizePercentage }} of maxmemory"
          description: "At the limit the node refuses writes. Raise maxmemory, or run respkv top to find keys to delete."
      - alert: RespkvCertificateExpires
        expr: respkv_tls_server_certificate_seconds < 14 * 86400
        labels: {severity: warning}
        annotations:
          summary: "The certificate of {{ $labels.instance }} expires in {{ $value | humanizeDuration }}"
          description: "Clients reject an expired certificate. Replace the file, and send the server SIGHUP."
      # A node that was down has missed the reports of the backup tools, so the lowest age is the true one.
      - alert: RespkvBackupFollowBehind
        expr: min without (instance, pod, node, host, zone) (respkv_backup_follow_age_seconds) > 60
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "respkv backup follow is {{ $value | humanizeDuration }} behind"
          description: "Start it again, or check its output. If it was stopped permanently, run respkv backup release."
      - alert: RespkvBackupOld
        expr: min without (instance, pod, node, host, zone) (respkv_backup_age_seconds) > 86400
        for: 1h # a daily backup needs time to finish
        labels: {severity: warning}
        annotations:
          summary: "The newest backup is {{ $value | humanizeDuration }} old"
          description: "Later writes cannot be restored. Check the job that runs respkv backup create or follow."
      # If a deployment needs no backup, give its targets the label backup="none".
      - alert: RespkvNoBackup
        expr: max without (instance, pod, node, host, zone) (respkv_ready{backup!="none"}) == 1 unless min without (instance, pod, node, host, zone) (respkv_backup_age_seconds)
        for: 1h # the first backup needs time to finish
        labels: {severity: warning}
        annotations:
          summary: "The deployment has never been backed up"
          description: "Start respkv backup follow, or check its output. A rebuilt deployment needs a new backup URL. If it needs no backup, give its targets the label backup=none."
      - alert: RespkvBackupGap
        expr: min without (instance, pod, node, host, zone) (respkv_backup_gap_age_seconds) < 3600
        labels: {severity: warning}
        annotations:
          summary: "respkv backup follow found a gap {{ $value | humanizeDuration }} ago"
          description: "The times in the gap cannot be restored: see respkv backup list. If this recurs, raise backup-keep-bytes."
      - alert: RespkvInternalError
        expr: increase(respkv_internal_errors_total[1h]) > 0
        labels: {severity: warning}
        annotations:
          summary: "A command hit an internal error on {{ $labels.instance }}"
          description: "The server's log has the traceback: please report it."
