# Prometheus alerts for one Shoal cluster. The manual's page "Alerts and runbooks" explains each.
#
# The rules expect the nodes in the job `shoal`, scraped every 15 seconds. The archiver and a
# standby's follower have jobs of their own, and their rules are silent without them.
#
# The Helm chart installs this file too. It replaces the job's selector and `(job)` as text, so keep
# their spelling.
groups:
  - name: shoal
    interval: 15s
    rules:
      # A primary that has lost its quorum still counts all slots as ok, but not the cluster.
      - alert: ShoalSlotsNotServed
        expr: >-
          count by (job) (up{job="shoal"})
          unless on (job)
          (redis_cluster_slots_ok{job="shoal"} == 16384 and redis_cluster_state{job="shoal"} == 1)
          or absent(up{job="shoal"})
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: Some or all keys are unavailable. Start the nodes that are down.
          runbook_url: /alerts.html#shoalslotsnotserved

      - alert: ShoalSyncStalled
        expr: shoal_sync_state{job="shoal", state=~"too-few-replicas|awaiting-promotion"} == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: A synchronous shard commits no writes. Start its replicas.
          runbook_url: /alerts.html#shoalsyncstalled

      # The second condition finds a node that is quarantined or cut off, or is no longer a target.
      - alert: ShoalNodeDown
        expr: >-
          up{job="shoal"} == 0
          or on (job) max by (job) (redis_cluster_nodes_fail{job="shoal"}) > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: A node is down. Read its log.
          runbook_url: /alerts.html#shoalnodedown

      - alert: ShoalNodeNotJoined
        expr: shoal_refusing_clients{job="shoal"} == 1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: A node has not joined the cluster, and refuses clients. Read its log.
          runbook_url: /alerts.html#shoalnodenotjoined

      - alert: ShoalDiskFailing
        expr: >-
          redis_aof_last_write_status{job="shoal"} == 0
          or redis_aof_last_bgrewrite_status{job="shoal"} == 0
          or redis_rdb_last_bgsave_status{job="shoal"} == 0
          or max without (limit) (shoal_limit_acting_seconds{job="shoal", limit="disk"}) > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: A node cannot write to its disk. Free space, or repair the disk.
          runbook_url: /alerts.html#shoaldiskfailing

      # A cache is full by design, so only refused writes count for a node that may evict keys.
      - alert: ShoalMemoryFull
        expr: >-
          redis_memory_used_bytes{job="shoal"} / (redis_memory_max_bytes{job="shoal"} > 0) > 0.9
          and on (instance) redis_instance_info{job="shoal", maxmemory_policy="noeviction"}
          or max without (limit)
          (rate(shoal_limit_seconds_total{job="shoal", limit="out-of-memory"}[1m])) > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: A node refuses writes for lack of memory, or soon will.
          runbook_url: /alerts.html#shoalmemoryfull

      - alert: ShoalTooManyClients
        expr: redis_connected_clients{job="shoal"} / redis_max_clients{job="shoal"} > 0.9
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: A node refuses new clients, or soon will. Look for leaked connections.
          runbook_url: /alerts.html#shoaltoomanyclients

      - alert: ShoalNodeBusy
        expr: rate(shoal_lock_held_seconds_total{job="shoal"}[1m]) > 0.8
        for: 30s
        labels: {severity: warning}
        annotations:
          summary: A node is almost always running commands, so requests wait.
          runbook_url: /alerts.html#shoalnodebusy

      - alert: ShoalLimitActing
        expr: >-
          shoal_limit_acting_seconds{job="shoal",
          limit!~"maxmemory|maxmemory-rss|out-of-memory|disk"} > 60
        labels: {severity: warning}
        annotations:
          summary: A limit has slowed or refused clients for a minute. Run shoal doctor.
          runbook_url: /alerts.html#shoallimitacting

      # The largest node is unaffected by a failover or by the full resync of a replica.
      - alert: ShoalKeysLost
        expr: >-
          max by (job) (sum without (db) (redis_db_keys{job="shoal"})) * 10
          < (max by (job) (sum without (db) (redis_db_keys{job="shoal"} offset 10m)) >= 1000)
        for: 30s
        labels: {severity: warning}
        annotations:
          summary: Over 90% of the keys have disappeared within ten minutes.
          runbook_url: /alerts.html#shoalkeyslost

      - alert: ShoalFilesSetAside
        expr: shoal_damaged_files{job="shoal"} + shoal_set_aside_files{job="shoal"} > 0
        labels: {severity: warning}
        annotations:
          summary: A node keeps damaged files, or data that it had to drop. Run shoal doctor.
          runbook_url: /alerts.html#shoalfilessetaside

      - alert: ShoalCopiesDiffer
        expr: shoal_copies_differ{job="shoal"} == 1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: The nodes of a shard have different data. Run shoal doctor.
          runbook_url: /alerts.html#shoalcopiesdiffer

      # The condition also holds while a comparison runs, which takes hours for a large dataset.
      - alert: ShoalComparisonOverdue
        expr: >-
          shoal_copies_compare_interval_seconds{job="shoal"} > 0
          unless shoal_copies_compared_seconds_ago{job="shoal"}
          < shoal_copies_compare_interval_seconds{job="shoal"} + 60
        for: 6h
        labels: {severity: warning}
        annotations:
          summary: The comparison of a shard's copies is six hours late. Run shoal doctor --compare.
          runbook_url: /alerts.html#shoalcomparisonoverdue

      - alert: ShoalAutopilotWaiting
        expr: max by (job) (shoal_autopilot_state{job="shoal", state="waiting"}) == 1
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: The autopilot cannot reach its target. Run shoal doctor.
          runbook_url: /alerts.html#shoalautopilotwaiting

      - alert: ShoalSettingsLag
        expr: shoal_settings_version{job="shoal"} < scalar(max(shoal_settings_version{job="shoal"}))
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: A node has outdated users or options. Read its log.
          runbook_url: /alerts.html#shoalsettingslag

      - alert: ShoalProxyFailing
        expr: >-
          increase(shoal_proxy_hold_timeouts_total{job="shoal"}[5m])
          + increase(shoal_proxy_evictions_total{job="shoal"}[5m])
          + increase(shoal_proxy_refused_connections_total{job="shoal"}[5m]) > 0
        labels: {severity: warning}
        annotations:
          summary: A proxy fails requests or turns clients away. Check the shards and its limits.
          runbook_url: /alerts.html#shoalproxyfailing

  - name: shoal-archive
    interval: 15s
    rules:
      - alert: ShoalArchiveLag
        expr: >-
          max by (job) (shoal_archive_lag_seconds{job="shoal-archive"}) > 60
          or max by (job) (up{job="shoal-archive"}) == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: The archive lacks recent writes. Read the archiver's output.
          runbook_url: /alerts.html#shoalarchivelag

  - name: shoal-standby
    interval: 15s
    rules:
      - alert: ShoalStandbyLag
        expr: >-
          max by (job) (shoal_standby_lag_seconds{job="shoal-standby"}) > 60
          or max by (job) (up{job="shoal-standby"}) == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: The standby lacks recent writes. Read the follower's output.
          runbook_url: /alerts.html#shoalstandbylag
