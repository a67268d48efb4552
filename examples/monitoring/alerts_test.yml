# promtool test rules alerts_test.yml
rule_files: [alerts.yml]
evaluation_interval: 15s
tests:
  - name: the leader is gone, and back
    interval: 15s
    input_series:
      - {series: 'weir_raft_leader{instance="n1"}', values: '1x4 0x8 0x8'}
      - {series: 'weir_raft_leader{instance="n2"}', values: '0x4 0x8 1x8'}
    alert_rule_test:
      - {eval_time: 1m, alertname: WeirNoLeader, exp_alerts: []}
      - eval_time: 2m30s
        alertname: WeirNoLeader
        exp_alerts:
          - exp_labels: {severity: page}
            exp_annotations:
              summary: the cluster has no leader and starts no builds
              action: "run 'weir status': it shows the state of each node and what to do; running builds continue"
      - {eval_time: 5m, alertname: WeirNoLeader, exp_alerts: []}
  - name: a zone is cut off for half an hour, and the leader changes meanwhile
    interval: 1m
    input_series:
      - {series: 'weir_zone_loss_survived{instance="n1",zone="a"}', values: '1x4 0x5 stale'}
      - {series: 'weir_zone_loss_survived{instance="n1",zone="c"}', values: '1x10 stale'}
      - {series: 'weir_zone_loss_survived{instance="n2",zone="a"}', values: '_x11 0x24 1x9'}
      - {series: 'weir_zone_loss_survived{instance="n2",zone="c"}', values: '_x11 1x34'}
    alert_rule_test:
      - {eval_time: 15m, alertname: WeirZoneLossNotSurvived, exp_alerts: []}
      - eval_time: 21m
        alertname: WeirZoneLossNotSurvived
        exp_alerts:
          - exp_labels: {severity: ticket, zone: a}
            exp_annotations:
              summary: the cluster would not survive the loss of zone a
              action: "run 'weir raft autopilot health': it says why, and what to do"
      - {eval_time: 40m, alertname: WeirZoneLossNotSurvived, exp_alerts: []}
  - name: all nodes are in one zone
    interval: 1m
    input_series:
      - {series: 'weir_zone_loss_survived{instance="n1",zone="a"}', values: '0x30'}
    alert_rule_test:
      - {eval_time: 25m, alertname: WeirZoneLossNotSurvived, exp_alerts: []}
  - name: a node's state differs, until it is reset
    interval: 1m
    input_series:
      - {series: 'weir_state_differs{instance="n1"}', values: '0x10'}
      - {series: 'weir_state_differs{instance="n2"}', values: '0x4 1x4 0x2'}
    alert_rule_test:
      - {eval_time: 3m, alertname: WeirStateDiffers, exp_alerts: []}
      - eval_time: 6m
        alertname: WeirStateDiffers
        exp_alerts:
          - exp_labels: {severity: page, instance: n2}
            exp_annotations:
              summary: "the state of n2 differs from the other nodes, so it does not serve"
              action: "keep a copy of its data directory for a bug report, then run 'weir server reset' on the node and start it"
      - {eval_time: 10m, alertname: WeirStateDiffers, exp_alerts: []}
  - name: a pool whose workers are gone
    interval: 1m
    input_series: # only the leader reports pools
      - {series: 'weir_jobs_queued{instance="n1",pool="linux"}', values: '3x10'}
      - {series: 'weir_workers_connected{instance="n1",pool="linux"}', values: '2 2 0x8'}
      - {series: 'weir_jobs_queued{instance="n1",pool="arm"}', values: '3x10'}
      - {series: 'weir_workers_connected{instance="n1",pool="arm"}', values: '1x10'}
    alert_rule_test:
      - {eval_time: 3m, alertname: WeirPoolWithoutWorkers, exp_alerts: []}
      - eval_time: 6m
        alertname: WeirPoolWithoutWorkers
        exp_alerts:
          - exp_labels: {severity: page, pool: linux}
            exp_annotations:
              summary: "pool linux has waiting jobs but no workers"
              action: "'weir worker list linux' shows when each worker last had contact"
  - name: one worker of several is gone; a leader that has just begun knows of none
    interval: 1m
    input_series:
      - {series: 'weir_workers_lost{instance="n1",pool="linux"}', values: '0x4 1x10 _x20'}
      - {series: 'weir_workers_lost{instance="n2",pool="linux"}', values: '_x14 0x20'}
      - {series: 'weir_workers_lost{instance="n1",pool="arm"}', values: '0x14 _x20'}
    alert_rule_test:
      - {eval_time: 8m, alertname: WeirWorkerLost, exp_alerts: []}
      - eval_time: 12m
        alertname: WeirWorkerLost
        exp_alerts:
          - exp_labels: {severity: ticket, pool: linux}
            exp_annotations:
              summary: "pool linux lacks 1 of its workers: they are not connected to the cluster"
              action: "'weir worker list linux' lists them; a worker's log says which addresses it tried and why each failed. To end this alert, run 'weir worker forget' for a worker that is gone for good, or 'weir worker pause' for one that comes back"
      - {eval_time: 25m, alertname: WeirWorkerLost, exp_alerts: []}
  - name: builds that were lost, and builds that an operator took off their worker
    interval: 1m
    input_series:
      - {series: 'weir_attempts_total{instance="n1",outcome="worker lost"}', values: '0x10 2x20'}
      - {series: 'weir_attempts_total{instance="n1",outcome="evicted"}', values: '0x4 5x26'}
      - {series: 'weir_leases_expired_total{instance="n1"}', values: '0x10 2x20'}
    alert_rule_test:
      - {eval_time: 8m, alertname: WeirLeasesExpire, exp_alerts: []}
      - eval_time: 12m
        alertname: WeirLeasesExpire
        exp_alerts:
          - exp_labels: {severity: ticket, instance: n1, outcome: worker lost}
            exp_annotations:
              summary: workers lost contact with the cluster, and their builds were started again elsewhere
              action: "find these workers with 'weir worker list'"
      - {eval_time: 25m, alertname: WeirLeasesExpire, exp_alerts: []}
  - name: a worker keeps failing until it is repaired
    interval: 1m
    input_series:
      - {series: 'weir_failures_blamed{instance="n1",pool="linux",worker="w5"}', values: '6x3 7x12 stale'}
      - {series: 'weir_failures_in_a_row{instance="n1",pool="linux",worker="w1"}', values: '50x20'}
      - {series: 'weir_workers{instance="n1",pool="linux",state="ready"}', values: '5x20'}
    alert_rule_test:
      - {eval_time: 5m, alertname: WeirWorkerKeepsFailing, exp_alerts: []}
      - eval_time: 12m
        alertname: WeirWorkerKeepsFailing
        exp_alerts:
          - exp_labels: {severity: ticket, pool: linux, worker: w5}
            exp_annotations:
              summary: "worker w5 of pool linux keeps failing: 7 attempts so far"
              action: "'weir status' says whether the same work succeeds elsewhere, and 'weir worker show linux w5' lists its jobs. If the machine is at fault, repair it and run 'weir worker unpause'"
      - {eval_time: 20m, alertname: WeirWorkerKeepsFailing, exp_alerts: []}
  - name: a pool's only ready worker fails every build, until one succeeds
    interval: 1m
    input_series:
      - {series: 'weir_failures_in_a_row{instance="n1",pool="mac",worker="m1"}', values: '5x3 8x12 stale'}
      - {series: 'weir_workers{instance="n1",pool="mac",state="ready"}', values: '1x20'}
      - {series: 'weir_workers{instance="n1",pool="mac",state="paused"}', values: '2x20'}
    alert_rule_test:
      - {eval_time: 5m, alertname: WeirWorkerKeepsFailing, exp_alerts: []}
      - eval_time: 12m
        alertname: WeirWorkerKeepsFailing
        exp_alerts:
          - exp_labels: {severity: ticket, pool: mac, worker: m1}
            exp_annotations:
              summary: "worker m1 of pool mac keeps failing: 8 attempts so far"
              action: "'weir status' says whether the same work succeeds elsewhere, and 'weir worker show mac m1' lists its jobs. If the machine is at fault, repair it and run 'weir worker unpause'"
      - {eval_time: 20m, alertname: WeirWorkerKeepsFailing, exp_alerts: []}
  - name: a git server that is away is not the workers' fault
    interval: 1m
    input_series:
      - {series: 'weir_worker_attempts_total{instance="w1",outcome="service_unavailable"}', values: '0x4 4x20'}
      - {series: 'weir_worker_attempts_total{instance="w1",outcome="worker_error"}', values: '0x24'}
    alert_rule_test:
      - {eval_time: 3m, alertname: WeirServiceUnavailable, exp_alerts: []}
      - {eval_time: 10m, alertname: WeirWorkerErrors, exp_alerts: []}
      - eval_time: 10m
        alertname: WeirServiceUnavailable
        exp_alerts:
          - exp_labels: {severity: ticket}
            exp_annotations:
              summary: builds failed because a git server or registry did not answer for minutes
              action: "find the server with 'weir job show ID'; check that it is up and that the workers can reach it"
  - name: a certificate that ends in ten days
    interval: 1h
    input_series:
      - {series: 'weir_certificate_expiry_seconds{instance="n1"}', values: '864000x3'}
      - {series: 'weir_certificate_expiry_seconds{instance="n2"}', values: '8640000x3'}
    alert_rule_test:
      - eval_time: 0
        alertname: WeirCertificateEnds
        exp_alerts:
          - exp_labels: {severity: ticket, instance: n1}
            exp_annotations:
              summary: "the certificate of n1 expires in 10d 0h 0m 0s"
              action: "run 'weir setup renew', or make a new one with 'weir tls cert create' and copy it to the node, which does not need a restart"
  - name: a node that came back empty copies its logs, and one cannot
    interval: 1m
    input_series:
      - {series: 'weir_logs_missing{instance="n1"}', values: '900 400 0x30'}
      - {series: 'weir_logs_missing{instance="n2"}', values: '5x30'}
    alert_rule_test:
      - {eval_time: 10m, alertname: WeirLogsMissing, exp_alerts: []}
      - eval_time: 20m
        alertname: WeirLogsMissing
        exp_alerts:
          - exp_labels: {severity: ticket, instance: n2}
            exp_annotations:
              summary: "n2 still lacks 5 build logs: do not replace another node yet"
              action: "run 'weir status': it says whether the node is copying them, or which nodes you need to start"
  - name: the bucket and a disk for files fail
    interval: 1m
    input_series:
      - {series: 'weir_files_bucket_failing{instance="n1"}', values: '0 1x10'}
      - {series: 'weir_files_disk_failing{instance="n2"}', values: '0 1x10'}
    alert_rule_test:
      - {eval_time: 2m, alertname: WeirFilesBucketFailing, exp_alerts: []}
      - eval_time: 4m
        alertname: WeirFilesBucketFailing
        exp_alerts:
          - exp_labels: {severity: page, instance: n1}
            exp_annotations:
              summary: "n1 cannot use the bucket for files: jobs with artifacts or uploads do not finish"
              action: "run 'weir status': it has the server's answer"
      - eval_time: 7m
        alertname: WeirFilesDiskFailing
        exp_alerts:
          - exp_labels: {severity: ticket, instance: n2}
            exp_annotations:
              summary: "n2 cannot store files on its disk"
              action: "run 'weir status': it says whether the disk is full, broken or silent"
  - name: artifacts fill the budget, and one node does not know the budget yet
    interval: 1m
    input_series:
      - {series: 'weir_files_unevictable_bytes{instance="n1"}', values: '70x9 90x20'}
      - {series: 'weir_files_cluster_budget_bytes{instance="n1"}', values: '100x30'}
      - {series: 'weir_files_unevictable_bytes{instance="n2"}', values: '70x30'}
      - {series: 'weir_files_cluster_budget_bytes{instance="n2"}', values: '0x30'}
    alert_rule_test:
      - {eval_time: 12m, alertname: WeirFilesBudgetLow, exp_alerts: []}
      - eval_time: 17m
        alertname: WeirFilesBudgetLow
        exp_alerts:
          - exp_labels: {severity: ticket}
            exp_annotations:
              summary: "files that cannot be evicted take 90% of the nodes' budget: builds fail once their artifacts do not fit"
              action: "run 'weir status': it names the client that stores most; raise files-budget, or lower the pool's --keep-files-for"
  - name: a node copies its stored files, and one cannot
    interval: 1m
    input_series:
      - {series: 'weir_files_missing{instance="n1"}', values: '900 400 0x30'}
      - {series: 'weir_files_missing{instance="n2"}', values: '5x30'}
    alert_rule_test:
      - {eval_time: 10m, alertname: WeirFilesMissing, exp_alerts: []}
      - eval_time: 20m
        alertname: WeirFilesMissing
        exp_alerts:
          - exp_labels: {severity: ticket, instance: n2}
            exp_annotations:
              summary: "n2 still lacks 5 artifacts or uploaded directories: do not replace another node yet"
              action: "run 'weir status': it says whether the node's disk is full, or which nodes you need to start"
  - name: files are lost until a copy is brought back, and not all nodes see that
    interval: 1m
    input_series:
      - {series: 'weir_files_lost{instance="n1"}', values: '0x4 3x14 0x10'}
      - {series: 'weir_files_lost{instance="n2"}', values: '0x5 2x13 0x10'}
      - {series: 'weir_files_lost{instance="n3"}', values: '0x30'}
    alert_rule_test:
      - {eval_time: 8m, alertname: WeirFilesLost, exp_alerts: []}
      - eval_time: 12m
        alertname: WeirFilesLost
        exp_alerts:
          - exp_labels: {severity: ticket}
            exp_annotations:
              summary: "3 artifacts or uploaded directories are lost"
              action: "run 'weir status': it names their jobs; bring back a copy, or run those jobs again. The alert ends when the files are back or expire"
      - {eval_time: 22m, alertname: WeirFilesLost, exp_alerts: []}
  - name: a capability is about to expire, and is extended
    interval: 1m
    input_series:
      - {series: 'weir_capability_expiry_seconds{instance="n1", capability="cap-9"}', values: '90000x60'}
    alert_rule_test:
      - eval_time: 1h
        alertname: WeirCapabilityExpires
        exp_alerts:
          - exp_labels: {severity: ticket, capability: cap-9}
            exp_annotations:
              summary: "capability cap-9 is in use, and expires in 1d 0h 0m 0s"
              action: "extend it with 'weir cap expire cap-9 90d', or replace it"
      - {eval_time: 70m, alertname: WeirCapabilityExpires, exp_alerts: []}
  - name: the first backup comes after 25 hours, and is the last
    interval: 1m
    input_series:
      - {series: 'weir_last_backup_seconds{instance="n1"}', values: '0x1499 90000x300'}
    alert_rule_test:
      - {eval_time: 23h, alertname: WeirNoBackup, exp_alerts: []}
      - eval_time: 24h30m
        alertname: WeirNoBackup
        exp_alerts:
          - exp_labels: {severity: ticket}
            exp_annotations:
              summary: "'weir snapshot agent' has never backed up this cluster"
              action: "start the agent, or read its log; if you make backups in another way, delete this rule"
      - {eval_time: 26h, alertname: WeirNoBackup, exp_alerts: []}
      - {eval_time: 26h, alertname: WeirBackupOld, exp_alerts: []}
      - eval_time: 29h
        alertname: WeirBackupOld
        exp_alerts:
          - exp_labels: {severity: ticket}
            exp_annotations:
              summary: "the last backup of the cluster's state was made 4h 0m 0s ago"
              action: "the log of 'weir snapshot agent' says why; 'weir snapshot save' makes one at once"
