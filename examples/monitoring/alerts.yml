# Alert rules for a weir cluster. Send `page` alerts to someone on call; `ticket` alerts can
# wait until the morning. For the metrics, see docs/reference/node-metrics.md and docs/reference/worker-metrics.md.
groups:
  - name: weir-cluster
    rules:
      - alert: WeirNoLeader
        expr: max(weir_raft_leader) == 0 or absent(weir_raft_leader)
        for: 30s
        labels: {severity: page}
        annotations:
          summary: the cluster has no leader and starts no builds
          action: "run 'weir status': it shows the state of each node and what to do; running builds continue"
      - alert: WeirNodeDown
        expr: up{job="weir-nodes"} == 0
        for: 2m
        labels: {severity: page}
        annotations:
          summary: "{{ $labels.instance }} does not answer"
          action: start it, or replace it with an empty node of the same name; the cluster may stop if another node fails
      - alert: WeirZoneLossNotSurvived
        expr: min by (zone) (weir_zone_loss_survived) == 0 and on () count(count by (zone) (weir_zone_loss_survived)) > 1
        for: 15m
        labels: {severity: ticket}
        annotations:
          summary: "the cluster would not survive the loss of zone {{ $labels.zone }}"
          action: "run 'weir raft autopilot health': it says why, and what to do"
      - alert: WeirNodeNotReady
        expr: weir_raft_ready == 0
        for: 1m
        labels: {severity: page}
        annotations:
          summary: "{{ $labels.instance }} is not ready"
          action: "its /readyz page says why"
      - alert: WeirStateDiffers
        expr: weir_state_differs > 0
        labels: {severity: page}
        annotations:
          summary: "the state of {{ $labels.instance }} differs from the other nodes, so it does not serve"
          action: "keep a copy of its data directory for a bug report, then run 'weir server reset' on the node and start it"
      - alert: WeirElectionsAgainAndAgain
        expr: changes(weir_raft_term[10m]) > 3
        labels: {severity: page}
        annotations:
          summary: "{{ $labels.instance }} saw more than 3 elections in 10 minutes"
          action: "look for a slow disk (weir_raft_store_stalls_total) or network; if the nodes are far apart, use a slower --profile"
      - alert: WeirDiskStalls
        expr: increase(weir_raft_store_stalls_total[10m]) > 0
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.instance }} writes its Raft log too slowly"
          action: move the data directory to a separate disk
      - alert: WeirProfilesDiffer
        expr: weir_raft_other_profiles > 0
        for: 1h
        labels: {severity: ticket}
        annotations:
          summary: the nodes have different values of --profile
          action: restart the nodes with the same --profile
      - alert: WeirClockSkew
        expr: abs(weir_clock_skew_seconds) > 1
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: "the clock of {{ $labels.instance }} differs from the other nodes by {{ $value | humanizeDuration }}"
          action: "correct this clock: see 'chronyc tracking' or 'timedatectl' on the node; the cluster uses the other nodes' clocks"
      - alert: WeirTimeAhead
        expr: max(weir_time_ahead_seconds) > 60
        for: 1m
        labels: {severity: page}
        annotations:
          summary: "the cluster's time is {{ $value | humanizeDuration }} ahead of the nodes' clocks, so it may refuse jobs"
          action: "check the nodes' clocks, then run 'weir raft set-time'"
      - alert: WeirCertificateEnds
        expr: weir_certificate_expiry_seconds - time() < 14 * 86400
        labels: {severity: ticket}
        annotations:
          summary: "the certificate of {{ $labels.instance }} expires in {{ $value | humanizeDuration }}"
          action: "run 'weir setup renew', or make a new one with 'weir tls cert create' and copy it to the node, which does not need a restart"
      - alert: WeirLogStoreFull
        expr: weir_logstore_disk_bytes > 0.95 * weir_logstore_budget_bytes
        for: 10m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.instance }} has used its space for build logs and deletes the oldest ones"
          action: "to keep logs for longer, raise --log-budget"
      - alert: WeirLogsDamaged
        expr: increase(weir_logstore_damaged_logs_total[1h]) > 0
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.instance }} found damaged logs on its disk"
          action: check the disk; the other nodes have copies of the logs
      - alert: WeirLogsMissing
        expr: weir_logs_missing > 0
        for: 15m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.instance }} still lacks {{ $value }} build logs: do not replace another node yet"
          action: "run 'weir status': it says whether the node is copying them, or which nodes you need to start"
      - alert: WeirFilesBucketFailing
        expr: weir_files_bucket_failing == 1
        for: 2m
        labels: {severity: page}
        annotations:
          summary: "{{ $labels.instance }} cannot use the bucket for files: jobs with artifacts or uploads do not finish"
          action: "run 'weir status': it has the server's answer"
      - alert: WeirFilesDiskFailing
        expr: weir_files_disk_failing == 1
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.instance }} cannot store files on its disk"
          action: "run 'weir status': it says whether the disk is full, broken or silent"
      - alert: WeirFilesBudgetLow
        expr: max(weir_files_unevictable_bytes / (weir_files_cluster_budget_bytes > 0)) > 0.8
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: "files that cannot be evicted take {{ $value | humanizePercentage }} of the nodes' budget: builds fail once their artifacts do not fit"
          action: "run 'weir status': it names the client that stores most; raise files-budget, or lower the pool's --keep-files-for"
      - alert: WeirFilesMissing
        expr: weir_files_missing > 0
        for: 15m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.instance }} still lacks {{ $value }} artifacts or uploaded directories: do not replace another node yet"
          action: "run 'weir status': it says whether the node's disk is full, or which nodes you need to start"
      - alert: WeirFilesLost
        # Each node counts the same files, and only the leader counts all of those in a bucket.
        expr: max(weir_files_lost) > 0
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $value }} artifacts or uploaded directories are lost"
          action: "run 'weir status': it names their jobs; bring back a copy, or run those jobs again. The alert ends when the files are back or expire"

      - alert: WeirCapabilityExpires
        expr: max by (capability) (weir_capability_expiry_seconds) - time()
        for: 30m
        labels: {severity: ticket}
        annotations:
          summary: "capability {{ $labels.capability }} is in use, and expires in {{ $value | humanizeDuration }}"
          action: "extend it with 'weir cap expire {{ $labels.capability }} 90d', or replace it"
      - alert: WeirBackupOld
        expr: time() - max(weir_last_backup_seconds > 0) > 3 * 3600
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: "the last backup of the cluster's state was made {{ $value | humanizeDuration }} ago"
          action: "the log of 'weir snapshot agent' says why; 'weir snapshot save' makes one at once"
      - alert: WeirNoBackup
        expr: max(weir_last_backup_seconds) == 0
        for: 1d
        labels: {severity: ticket}
        annotations:
          summary: "'weir snapshot agent' has never backed up this cluster"
          action: "start the agent, or read its log; if you make backups in another way, delete this rule"

  - name: weir-pools
    rules:
      - alert: WeirPoolWithoutWorkers
        expr: sum by (pool) (weir_jobs_queued) > 0 unless sum by (pool) (weir_workers_connected) > 0
        for: 2m
        labels: {severity: page}
        annotations:
          summary: "pool {{ $labels.pool }} has waiting jobs but no workers"
          action: "'weir worker list {{ $labels.pool }}' shows when each worker last had contact"
      - alert: WeirBacklogStands
        expr: >-
          sum by (pool) (weir_jobs_queued) > 0
          and sum by (pool) (min_over_time(weir_jobs_queued[30m])) > 0
          and sum by (pool) (weir_slots_free) > 0
        for: 15m
        labels: {severity: ticket}
        annotations:
          summary: "pool {{ $labels.pool }} has had free slots and waiting jobs for a long time"
          action: "run 'weir job explain ID' for a waiting job: it may need a label, a kind of job, a key or more slots"
      - alert: WeirWorkerLost
        expr: sum by (pool) (weir_workers_lost) > 0
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: "pool {{ $labels.pool }} lacks {{ $value }} of its workers: they are not connected to the cluster"
          action: "'weir worker list {{ $labels.pool }}' lists them; a worker's log says which addresses it tried and why each failed. To end this alert, run 'weir worker forget' for a worker that is gone for good, or 'weir worker pause' for one that comes back"
      - alert: WeirWorkerKeepsFailing
        # The worker is blamed, or all ready workers of its pool keep failing.
        expr: >-
          max by (pool, worker) (weir_failures_blamed)
          or max by (pool, worker) (weir_failures_in_a_row)
          and on (pool) count by (pool) (max by (pool, worker) (weir_failures_in_a_row)) >= max by (pool) (weir_workers{state="ready"})
        for: 10m
        labels: {severity: ticket}
        annotations:
          summary: "worker {{ $labels.worker }} of pool {{ $labels.pool }} keeps failing: {{ $value }} attempts so far"
          action: "'weir status' says whether the same work succeeds elsewhere, and 'weir worker show {{ $labels.pool }} {{ $labels.worker }}' lists its jobs. If the machine is at fault, repair it and run 'weir worker unpause'"
      - alert: WeirLeasesExpire
        expr: increase(weir_attempts_total{outcome="worker lost"}[10m]) > 0
        labels: {severity: ticket}
        annotations:
          summary: workers lost contact with the cluster, and their builds were started again elsewhere
          action: "find these workers with 'weir worker list'"

  - name: weir-workers
    rules:
      - alert: WeirWorkerNotReady
        expr: weir_worker_ready == 0
        for: 10m
        labels: {severity: ticket}
        annotations:
          summary: "worker {{ $labels.instance }} takes no jobs"
          action: "see its /readyz page for the reason, such as draining, a full disk or a failed health check"
      - alert: WeirWorkerCannotDeliver
        expr: weir_worker_results_waiting > 0 and min_over_time(weir_worker_results_waiting[10m]) > 0
        labels: {severity: ticket}
        annotations:
          summary: "worker {{ $labels.instance }} cannot deliver its results to the cluster"
          action: check that the cluster has a leader; the worker's log has the reason
      - alert: WeirWorkerErrors
        expr: increase(weir_worker_attempts_total{outcome="worker_error"}[30m]) > 2
        labels: {severity: ticket}
        annotations:
          summary: "builds on {{ $labels.instance }} failed because of the worker"
          action: "run 'weir worker check' on the worker; 'weir job show ID' shows why each attempt failed"
      - alert: WeirServiceUnavailable
        expr: sum(increase(weir_worker_attempts_total{outcome="service_unavailable"}[30m])) > 2
        labels: {severity: ticket}
        annotations:
          summary: builds failed because a git server or registry did not answer for minutes
          action: "find the server with 'weir job show ID'; check that it is up and that the workers can reach it"
      - alert: WeirLogsCut
        expr: increase(weir_worker_logs_cut_total[1h]) > 0
        labels: {severity: ticket}
        annotations:
          summary: "worker {{ $labels.instance }} had no space for logs"
          action: free space on the disk of its state directory
