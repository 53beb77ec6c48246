# Alerts for Prometheus: name this file under rule_files. The job that scrapes /metrics is "respkv".
groups:
  - name: respkv
    rules:
      - alert: RespkvNodeDown
        expr: redis_up == 0 or up{job="respkv"} == 0 # `respkv server --http-port` ends with its node
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} does not answer"
          description: "The others serve its keys. Bring it back before another one fails."
      - alert: RespkvPartitionWithoutLeader
        expr: max(respkv_partitions_without_leader) > 0
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "{{ $value }} partitions have no leader"
          description: "Their keys can be neither read nor written: bring back a majority of the nodes."
      - alert: RespkvAlarm
        expr: respkv_alarms > 0
        for: 30s
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has {{ $value }} alarms"
          description: "Run respkv cluster check, or see alarm_* in the node's INFO."
      - alert: RespkvLogNotWritable
        expr: redis_aof_last_write_status == 0
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} takes no writes"
          description: "Its log cannot be written. The disk may be full: see the server's log."
      - alert: RespkvFollowerSilent
        expr: max by (peer) (respkv_raft_lag_seconds) > 30
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "Node {{ $labels.peer }} was not heard by a leader for {{ $value }} s"
          description: "What is written meanwhile has a copy less. Look at its disk and its network."
      - alert: RespkvManyElections
        expr: sum(increase(respkv_raft_elections_total[10m])) / sum(respkv_partitions_led) > 5
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} elections for each partition in 10 minutes"
          description: "Nodes lose touch with each other: look for pauses and a bad network."
      - alert: RespkvSlowSyncs
        expr: rate(respkv_sync_seconds_total[5m]) / rate(respkv_syncs_total[5m]) > 0.1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "A sync takes {{ $value }} s on {{ $labels.instance }}"
          description: "Writes wait for it. The disk is slow or busy with something else."
      - alert: RespkvMemoryNearLimit
        expr: redis_memory_used_bytes / (redis_memory_max_bytes > 0) > 0.9
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} uses {{ $value | humanizePercentage }} of maxmemory"
          description: "At the limit it evicts keys or refuses writes, as maxmemory-policy says."
      - alert: RespkvCertificateExpires
        expr: respkv_tls_server_certificate_seconds < 14 * 86400
        labels: {severity: warning}
        annotations:
          summary: "The certificate of {{ $labels.instance }} expires in {{ $value | humanizeDuration }}"
          description: "Clients refuse it then. Put a new one in its place, and send the server SIGHUP."
      - alert: RespkvInternalError
        expr: increase(respkv_internal_errors_total[1h]) > 0
        labels: {severity: warning}
        annotations:
          summary: "A command met a bug on {{ $labels.instance }}"
          description: "The server's log has the traceback: please report it."
