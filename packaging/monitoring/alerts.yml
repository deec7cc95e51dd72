# Alert rules for Prometheus. Pollux has alarms of its own (`pollux alarm list`); these are for those who have Prometheus already.
# How to use them: docs/guides/monitoring.md
groups:
  - name: pollux-instances
    rules:
      - alert: PolluxNoMaster
        expr: max by (instance, shard) (pollux_is_master) == 0
        for: 15s
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.shard }} of {{ $labels.instance }} has no master"
          description: "Clients cannot write, and cannot read from the master. `pollux status` says why."
      - alert: PolluxShardSilent
        expr: max by (instance, shard) (pollux_up{shard!=""}) == 0
        for: 15s
        labels: {severity: critical}
        annotations:
          summary: "nothing is heard of {{ $labels.shard }} of {{ $labels.instance }}"
          description: "All its nodes are down, cut off or lost. `pollux status` says why."
      - alert: PolluxNodeSilent
        # If its host is silent as well, PolluxHostSilent says so.
        expr: >-
          max by (instance, node, host) (pollux_up{node!=""}) == 0
          unless on (host) max by (host) (pollux_up{role="host"}) == 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.node }} of {{ $labels.instance }} does not run"
          description: "A copy of the data, or a way to it, is missing. Its host, {{ $labels.host }}, is heard of. `pollux status` says what is wrong."
      - alert: PolluxReplicaLags
        expr: pollux_replica_lag_seconds{role="replica"} > 5
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.node }} of {{ $labels.instance }} lags {{ $value | humanizeDuration }}"
          description: "It cannot become master without a loss. Look at the network and the disk of host {{ $labels.host }}."
      - alert: PolluxMemoryNearlyFull
        expr: pollux_memory_used_bytes / (pollux_memory_limit_bytes > 0) > 0.9
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.node }} of {{ $labels.instance }} uses {{ $value | humanizePercentage }} of its memory"
          description: "Then keys are evicted or writes refused. `pollux instance bigkeys {{ $labels.instance }}` shows what takes most."
      - alert: PolluxEvicts
        expr: sum by (instance) (rate(pollux_keys_evicted_total{role="master"}[5m])) > 0
        for: 10m
        labels: {severity: info}
        annotations:
          summary: "{{ $labels.instance }} removes {{ $value | humanize }} keys a second, as memory is short"
          description: "That is right for a cache. Else raise maxmemory."
      - alert: PolluxClientsNearlyFull
        expr: pollux_clients / (pollux_clients_limit > 0) > 0.9
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.node }} of {{ $labels.instance }} has {{ $value | humanizePercentage }} of the clients that it may have"
          description: "More are refused. Do applications close connections, and use pools? Else raise maxclients."
      - alert: PolluxSlow
        expr: >-
          histogram_quantile(0.99, sum by (instance, le) (rate(pollux_latency_read_seconds_bucket{role="master"}[5m]))) > 0.05
          or histogram_quantile(0.99, sum by (instance, le) (rate(pollux_latency_write_seconds_bucket{role="master"}[5m]))) > 0.05
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "1 % of the commands of {{ $labels.instance }} take longer than {{ $value | humanizeDuration }}"
          description: "Look for large keys and slow commands: `pollux instance bigkeys {{ $labels.instance }}`, SLOWLOG GET."
      - alert: PolluxExecutorBusy
        expr: rate(pollux_executor_busy_seconds_total[5m]) > 0.9
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.node }} of {{ $labels.instance }} works at {{ $value | humanizePercentage }} of what it can"
          description: "Read from replicas, or spread the keys over more shards: `pollux instance scale`."
      - alert: PolluxLogWaits
        expr: pollux_log_waits_seconds > 1
        for: 10s
        labels: {severity: warning}
        annotations:
          summary: "the log of {{ $labels.node }} has waited for the disk for {{ $value | humanizeDuration }}"
          description: "Writes may wait for it, too. Look at the disk of host {{ $labels.host }}."
      - alert: PolluxArchiveLags
        expr: pollux_archive_lag_seconds > 300
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "the archive of {{ $labels.instance }} lags {{ $value | humanizeDuration }}"
          description: "If all hosts are lost now, that much is missing. `pollux status` says why."
      - alert: PolluxChannelDown
        expr: pollux_channels_down > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} channels of {{ $labels.instance }} cannot send"
          description: "The regions do not see each other's new writes. `pollux global status` says why."
      - alert: PolluxNoNewBackup
        expr: pollux_backup_age_seconds > 2 * 86400
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "the newest verified backup of {{ $labels.instance }} is {{ $value | humanizeDuration }} old"
          description: "See `pollux backup list`."

  - name: pollux-hosts
    rules:
      - alert: PolluxHostSilent
        expr: max by (host) (pollux_up{role="host"}) == 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "nothing is heard of host {{ $labels.host }}"
          description: "It is down or cut off, or its agent does not run: see `pollux host list`. If it is lost for good: `pollux host remove {{ $labels.host }} --lost`."
      - alert: PolluxDiskNearlyFull
        expr: pollux_disk_free_bytes / pollux_disk_bytes < 0.1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "host {{ $labels.host }} has {{ $value | humanizePercentage }} of its disk left"
          description: "Nodes refuse writes when it is full."
      - alert: PolluxHostMemoryShort
        expr: pollux_host_memory_available_bytes / pollux_host_memory_bytes < 0.05
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "host {{ $labels.host }} has {{ $value | humanizePercentage }} of its memory left"
          description: "The system may end processes. The maxmemory of all nodes there should be less than the host has."
      - alert: PolluxClockWrong
        expr: pollux_clock_ahead_seconds > 10
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "the clock of host {{ $labels.host }} differs from others by {{ $value | humanizeDuration }}"
          description: "Let NTP keep it right."

  - name: pollux-config-servers
    rules:
      - alert: PolluxNoLeader
        expr: sum(pollux_is_leader) == 0 or absent(pollux_is_leader)
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "the config servers have no leader"
          description: "Masters go on, and nobody takes their place if they fail. Most config servers must be alive: `pollux config list`."
