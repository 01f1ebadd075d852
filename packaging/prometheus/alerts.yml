# Alert rules for the heads of a cluster. Scrape the heads as scrape.yml shows.
# Run the commands in `action` as root on the head that the alert names. Documentation:
# /usr/share/doc/clusterware-head-agent/docs/reference/metrics.md
groups:
  - name: clusterware-heads
    rules:
      # The heads in maintenance (`cw-headctl heads maintenance`), including heads that do not answer scrapes.
      - record: clusterware_head:maintenance
        expr: |
          last_over_time(clusterware_head_info[30d])
          and on (head) (clusterware_head_state{state="maintenance"} == 1)

      # The heads that have stopped cleanly, as for a reboot, and still have time to return. The other heads report
      # this, and none of them may disagree. So a single head is never among them.
      - record: clusterware_head:planned_stop
        expr: min by (head) (clusterware_head_planned_stop) == 1

      # The name of each head. It is the description in `cw-headctl heads`, by default the host name.
      - record: clusterware_head:name
        expr: |
          topk by (head) (1, group by (head, name) (
            label_replace(clusterware_head_record_info, "name", "$1", "description", "(.*)")
          ))
          or on (head) group by (head) (
            clusterware_head_state or clusterware_head_database_member_healthy or clusterware_head_heartbeat_round_trip_seconds
          )

      - alert: ClusterWareHeadNotScraped
        expr: |
          up{job="clusterware-heads"} == 0 unless on (instance, job) clusterware_head:maintenance
          unless on (instance, job) (last_over_time(clusterware_head_info[30d]) and on (head) clusterware_head:planned_stop)
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "The agent of {{ $labels.instance }} does not answer"
          description: "The agent is down or unreachable, the head refuses the token, or Prometheus refuses the head's certificate."
          action: "On any other head: `cw-headctl heads`. On this one: `systemctl status clusterware-head-agent`, then `cw-headctl doctor`. If only the scrape fails, the targets page of Prometheus shows why. For error 401, make a new token: `cw-headctl token --lifespan 365d --permissions HeadsRead`."

      - alert: ClusterWareHeadDown
        expr: |
          max by (head) (
            clusterware_head_state{state="down"}
            and on (instance, job) clusterware_head_standing{standing="minority"} == 0
          ) * on (head) group_left (name) clusterware_head:name == 1
          unless on (head) clusterware_head:planned_stop
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "Head {{ or $labels.name $labels.head }} is down"
          description: "No head has received a heartbeat from it for longer than heartbeat.timeout."
          action: "`cw-headctl heads show {{ $labels.head }}` shows since when, and its last heartbeats. Start the head again. If it will not come back: `cw-headctl heads evict {{ $labels.head }}`."

      - alert: ClusterWareHeadsFarApart
        expr: clusterware_head_heartbeat_round_trip_seconds * on (head) group_left (name) clusterware_head:name > 0.25
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "A heartbeat from {{ $labels.instance }} to head {{ or $labels.name $labels.head }} takes {{ $value | humanizeDuration }}"
          description: "The network between the heads is slow or loses packets. Heartbeats may time out soon."
          action: "`cw-headctl heads show {{ $labels.head }}` shows its address. Look for packet loss on the path to it: `mtr`, `ethtool -S`."

      - alert: ClusterWareDatabaseNoQuorum
        expr: clusterware_head_database_quorum == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} reports that the database has no quorum"
          description: "Reads return old data, marked as stale. Writes fail."
          action: "`cw-headctl doctor` names the etcd members that do not answer. Start their heads again, and run `systemctl status clusterware-head-agent-etcd` there. If they will not come back, run this on one head only: `cw-headctl database recover`."

      - alert: ClusterWareDatabaseStale
        expr: clusterware_head_database_stale_seconds > 600
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} returns data that is {{ $value | humanizeDuration }} old"
          description: "This head cannot read current data from the database."
          action: "`cw-headctl doctor`, and `journalctl -u clusterware-head-agent-etcd`. If other heads have a quorum, check that this head can reach their ports 52390 and 52392."

      - alert: ClusterWareDatabaseUnusable
        expr: clusterware_head_database_usable == 0 unless on (instance, job) clusterware_head_database_quorum == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "The database of {{ $labels.instance }} refuses writes"
          description: "It is damaged, its disk is full, or it has reached its size limit."
          action: "`cw-headctl doctor` shows the reason. Full: free disk space, or run `cw-headctl database clean`. Damaged: `cw-headctl database backups`, then `cw-headctl database restore NAME`."

      - alert: ClusterWareHeadUnstable
        expr: |
          max by (head) (clusterware_head_recent_losses) * on (head) group_left (name) clusterware_head:name >= 3
          unless on (head) clusterware_head:maintenance
        labels: {severity: warning}
        annotations:
          summary: "Head {{ or $labels.name $labels.head }} comes and goes"
          description: "It or its agent was lost at least three times within an hour without announcing a stop."
          action: "On that head: `journalctl -u clusterware-head-agent --since=-1h -p warning`. If that shows no crash or pause, check its power and the network."

      - alert: ClusterWareDatabaseMemberDown
        expr: |
          max by (head) (
            clusterware_head_database_member_healthy == 0
            unless on (instance, job) clusterware_head_database_quorum == 0
          ) * on (head) group_left (name) clusterware_head:name
          unless on (head) clusterware_head:maintenance
          unless on (head) clusterware_head:planned_stop
          unless on (head) ALERTS{alertname="ClusterWareHeadDown"}
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The etcd member on head {{ or $labels.name $labels.head }} does not answer"
          description: "The database works, but tolerates fewer failures of other heads."
          action: "On that head: `cw-headctl doctor`, and `journalctl -u clusterware-head-agent-etcd`. If the head will not come back: `cw-headctl heads evict {{ $labels.head }}`."

      - alert: ClusterWareDatabaseSlow
        expr: |
          histogram_quantile(0.9, sum by (instance, job, le) (
            rate(clusterware_head_database_commit_duration_seconds_bucket[10m])
          )) > 0.5
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "One commit in ten takes over {{ $value | humanizeDuration }} on {{ $labels.instance }}"
          description: "The disk is slow. For etcd, the disks of the other members or the network may be slow."
          action: "`cw-headctl doctor`, then `iostat -x 5` on each head. etcd needs a disk that syncs within about 10 ms."

      - alert: ClusterWareBackupOld
        expr: time() - clusterware_head_database_last_backup_timestamp_seconds > 3 * 86400
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "The newest backup on {{ $labels.instance }} is {{ $value | humanizeDuration }} old"
          description: "Each head makes a backup every day. On this head, the backups fail."
          action: "`cw-headctl database backup` on that head shows why."

      - alert: ClusterWareNoBackup
        expr: clusterware_head_database_backups == 0
        for: 1d
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has no backup"
          description: "Each head makes a backup every day. On this head, the backups fail."
          action: "`cw-headctl database backup` on that head shows why."

      - alert: ClusterWareServiceDown
        expr: |
          clusterware_head_unit_should_run == 1 unless on (instance, job, unit) clusterware_head_unit_up == 1
          unless on (instance, job) clusterware_head:maintenance
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.unit }} is enabled and not up on {{ $labels.instance }}"
          description: "The agent restarts failed services with growing delays. It does not start a service that an operator stopped."
          action: "`cw-headctl services status '{{ $labels.unit }}'` shows the reason, the journal and the next command."

      - alert: ClusterWareServiceUnavailable
        expr: |
          clusterware_head_service_problem{level="failed", cause=~"no-process|frozen|part-failed|trigger-failed|trigger-stopped"} == 1
          unless on (instance, job) clusterware_head:maintenance
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.unit }} is not available on {{ $labels.instance }}: {{ $labels.cause }}"
          description: "Its daemon has ended or is frozen although systemd calls it active, a service that it groups has failed, or the socket, timer or path that starts it is down."
          action: "`cw-headctl status` shows the reason and the next command."

      - alert: ClusterWareServiceAtRisk
        expr: |
          clusterware_head_service_problem{level="warning", cause=~"unit-not-loadable|trigger-failed"} == 1
          unless on (instance, job) clusterware_head:maintenance
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.unit }} will not start again on {{ $labels.instance }}: {{ $labels.cause }}"
          description: "systemd cannot load its unit file, or the socket, timer or path that starts it has failed."
          action: "`cw-headctl status` shows the reason and the next command."

      - alert: ClusterWareHealthCheckFailed
        expr: clusterware_head_unit_check_failed == 1 unless on (instance, job) clusterware_head:maintenance
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.unit }} runs and does not answer on {{ $labels.instance }}"
          description: "The service fails its configured health check. The agent restarts it only with `restart = yes`."
          action: "`cw-headctl services status '{{ $labels.unit }}'` shows the reason, the journal and the next command."

      - alert: ClusterWareHealingPaused
        expr: clusterware_head_unit_healing_paused == 1 unless on (instance, job) clusterware_head:maintenance
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.unit }} keeps failing on {{ $labels.instance }}"
          description: "The agent has restarted it services.heal_per_hour times within an hour, and waits until that hour is over."
          action: "`cw-headctl services status '{{ $labels.unit }}'` shows the reason, the journal and the next command."

      - alert: ClusterWareServiceRestarting
        expr: |
          (
            increase(clusterware_head_unit_restarts_total[15m]) > 3
            or increase(clusterware_head_unit_healing_starts_total[15m]) > 2
          ) unless on (instance, job) clusterware_head:maintenance
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.unit }} keeps restarting on {{ $labels.instance }}"
          description: "The service fails, and systemd or the agent restarts it each time."
          action: "`cw-headctl services status '{{ $labels.unit }}'` shows the reason, the journal and the next command."

      - alert: ClusterWareStoreFull
        expr: clusterware_head_files_disk_used_ratio > on (instance, job) clusterware_head_files_disk_watermark_ratio
        for: 20m
        labels: {severity: warning}
        annotations:
          summary: "The file store's disk is {{ $value | humanizePercentage }} full on {{ $labels.instance }}"
          description: "Uploads may soon fail. If the trash is in the way, removed files can be restored for only an hour."
          action: "`cw-headctl files usage` on that head shows what takes the space, and how to free it."

      - alert: ClusterWareScanFailing
        expr: |
          increase(clusterware_head_files_scans_total{result="failed"}[1h]) > 0
          and ignoring (result) increase(clusterware_head_files_scans_total{result="done"}[1h]) == 0
        labels: {severity: warning}
        annotations:
          summary: "The file store of {{ $labels.instance }} cannot be scanned"
          description: "The agent cannot read the file store, or cannot find out which files are in use. It removes no files."
          action: "`cw-headctl files unused` shows why, and the next command."

      - alert: ClusterWareFilesMissing
        expr: clusterware_head_files_missing{state="everywhere"} > 0
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} files that nodes need are missing on {{ $labels.instance }} and on every other head"
          description: "Nodes that boot from these images, kernels or ISOs fail. If all are missing, the store's file system may not be mounted."
          action: "`cw-headctl files missing`"

      - alert: ClusterWareHeadLacksFiles
        expr: clusterware_head_files_obtainable > 0 unless on (instance, job) clusterware_head:maintenance
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} lacks {{ $value }} files that another head has"
          description: "Nodes that boot from this head and need these files fail. No transfer is under way."
          action: "`cw-headctl status` names the files, the heads that have them, and why a transfer failed. Then run `cw-headctl files sync`."

      - alert: ClusterWareFilesDamaged
        expr: clusterware_head_files_copies{state="damaged"} > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has damaged copies of {{ $value }} files"
          description: "They are empty, too short, unreadable, or differ from their recorded checksums. Nodes that need them cannot boot from this head."
          action: "`cw-headctl files verify` lists them, and `cw-headctl files sync` repairs them from another head."

      - alert: ClusterWareFilesInDoubt
        expr: clusterware_head_files_copies{state=~"unreadable|disputed"} > 0
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has {{ $value }} copies that are {{ $labels.state }}"
          description: "The agent cannot read them, or objects record different checksums for them. They do not count as copies."
          action: "`cw-headctl files verify` lists them, with the reason."

      - alert: ClusterWareFilesNotVerified
        expr: clusterware_head_files_oldest_check_age_seconds > (clusterware_head_files_verify_interval_seconds > 0) + 7 * 86400
        for: 6h
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has a copy that was last read {{ $value | humanizeDuration }} ago"
          description: "The regular reading is more than a week behind `[files] verify_every`, so damage on the disk may go unnoticed."
          action: "`cw-headctl files verify` reads all copies at full speed."

      - alert: ClusterWareBootDirectoryBehind
        expr: |
          clusterware_head_boot_directory_ok == 0
          or sum without (state) (clusterware_head_boot_sets{state!="current"}) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "The boot directory of {{ $labels.instance }} is not up to date"
          description: "Nodes that boot from this head get a former or unverified set, or none."
          action: "`cw-headctl status` on that head shows the reason."

      - alert: ClusterWareCertificateEnds
        expr: clusterware_head_certificate_expiry_timestamp_seconds{certificate="head"} - time() < 14 * 86400
        labels: {severity: critical}
        annotations:
          summary: "The certificate of {{ $labels.instance }} expires in {{ $value | humanizeDuration }}"
          description: "The agent could not renew it. After it expires, other heads refuse connections from this head."
          action: "`cw-headctl doctor`, and `journalctl -u clusterware-head-agent -p warning`. Check that the state directory is writable and that the clock is correct."

      - alert: ClusterWareNotReady
        expr: |
          clusterware_head_ready == 0 unless on (instance, job) clusterware_head_database_usable == 0
          unless on (instance, job) clusterware_head:maintenance
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} cannot use its {{ $labels.dependency }}"
          description: "Requests that need it fail with error 503."
          action: "`cw-headctl doctor` shows the problem and the next command."

      - alert: ClusterWareLoopFailing
        expr: clusterware_head_loop_failing == 1
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "The periodic task `{{ $labels.loop }}` fails on {{ $labels.instance }}"
          description: "The agent repeats it at each interval. Its data is out of date."
          action: "`journalctl -u clusterware-head-agent -g 'Periodic work'` shows why, `cw-headctl doctor` the next command."

      - alert: ClusterWareEventLoopLag
        expr: |
          histogram_quantile(0.99, sum by (instance, job, le) (
            rate(clusterware_head_event_loop_lag_seconds_bucket[5m])
          )) > 0.25
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The event loop of {{ $labels.instance }} is late by {{ $value | humanizeDuration }}"
          description: "The agent sends its heartbeats late. Other heads may soon report it as down."
          action: "Check CPU and memory: `systemd-cgtop`, `cat /proc/pressure/cpu`. If the machine is idle, report a bug with the output of `cw-headctl doctor --json`."

      - alert: ClusterWareAgentRestarting
        expr: changes(process_start_time_seconds{job="clusterware-heads"}[1h]) > 3 unless on (instance, job) clusterware_head:maintenance
        labels: {severity: warning}
        annotations:
          summary: "The agent of {{ $labels.instance }} keeps restarting"
          description: "systemd restarts the agent when it fails or hangs."
          action: "`journalctl -u clusterware-head-agent -p err`"

      - alert: ClusterWareFilesOpen
        expr: process_open_fds{job="clusterware-heads"} / process_max_fds{job="clusterware-heads"} > 0.8
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The agent of {{ $labels.instance }} has used {{ $value | humanizePercentage }} of its file descriptors"
          description: "Without free file descriptors, the agent cannot accept connections."
          action: "`ss -tnp 'sport = :52390'` shows the clients with many connections."

      - alert: ClusterWareLogLinesLost
        expr: increase(clusterware_head_log_lines_lost_total[15m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has lost {{ $value | humanize }} log lines"
          description: "journald was too slow. Audit lines may be missing."
          action: "`systemctl status systemd-journald`, `journalctl --disk-usage`. Check that the disk of /var/log is not full or slow."

      - alert: ClusterWareVersionSkew
        expr: |
          count by (cluster) (count by (cluster, version) (
            clusterware_head_record_info{version!=""}
            * on (instance, job) group_left (cluster) clusterware_head_info
          )) > 1
        for: 1d
        labels: {severity: warning}
        annotations:
          summary: "The heads of cluster {{ $labels.cluster }} have {{ $value }} versions of the agent"
          description: "Different versions work together only during an upgrade."
          action: "`cw-headctl status` shows the version of each head. Upgrade the old ones."

      - alert: ClusterWareManyDenied
        expr: sum by (instance, job, code) (rate(clusterware_head_http_denied_total[5m])) > 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} refuses {{ $value | humanize }} requests per second: {{ $labels.code }}"
          description: "Possible causes: an expired token, a removed head that still runs, or an attack."
          action: "`journalctl -u clusterware-head-agent -g 'Request refused'` shows the client (PEER) and the reason."

      - alert: ClusterWareAnswersFail
        expr: |
          sum by (instance, job, route) (rate(clusterware_head_http_requests_total{code=~"5..", route!="/readyz"}[5m]))
          / sum by (instance, job, route) (rate(clusterware_head_http_requests_total[5m])) > 0.05
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value | humanizePercentage }} of the requests to {{ $labels.route }} fail on {{ $labels.instance }}"
          description: "Error 500 is a bug of the agent. Errors 502 to 504 come from systemd, the database or other heads."
          action: "`cw-headctl doctor`, and `journalctl -u clusterware-head-agent -g 'Request failed'`."

      # The findings of `cw-headctl status` that no alert above reports. So these rules must come last.
      - record: clusterware_head:other_findings
        expr: |
          clusterware_head_findings
          unless on (instance, job) clusterware_head:maintenance
          unless clusterware_head_findings{cause="head-down", level="warning"}
          unless (clusterware_head_findings{check=~"services|health checks"}
            and on (instance, job) ALERTS{alertname=~"ClusterWare(Service.*|HealthCheckFailed|HealingPaused)"})
          unless (clusterware_head_findings{check=~"database|database members|heads|links"}
            and on (instance, job) ALERTS{alertname=~"ClusterWareDatabase(NoQuorum|Unusable)"})
          unless (clusterware_head_findings{cause=~"head-(down|not-.*)|heartbeats-blocked|member-.*"}
            and on () ALERTS{alertname=~"ClusterWare(HeadDown|DatabaseMemberDown)"})
          unless (clusterware_head_findings{check=~"(missing|incomplete|damaged|unreadable) files|recorded checksums"}
            and on (job) ALERTS{alertname=~"ClusterWare(Files(Missing|Damaged|InDoubt)|HeadLacksFiles)"})
          unless (clusterware_head_findings{cause=~"disk-(nearly-)?full"}
            and on (instance, job) sum by (instance, job) (clusterware_head_findings{check="disk"}) == 1
            and on (instance, job) ALERTS{alertname="ClusterWareStoreFull"})
          unless (clusterware_head_findings{cause=~"disk-(full|gone|hangs|read-only)"}
            and on (instance, job) ALERTS{alertname=~"ClusterWare(NotReady|DatabaseUnusable)"})
          unless (clusterware_head_findings{cause="head-unstable"}
            and on () ALERTS{alertname="ClusterWareHeadUnstable"})
          unless (clusterware_head_findings{check="unused files"}
            and on (instance, job) ALERTS{alertname="ClusterWareScanFailing"})
          unless (clusterware_head_findings{check="backups"}
            and on (instance, job) ALERTS{alertname=~"ClusterWare(BackupOld|NoBackup)"})
          unless (clusterware_head_findings{check="boot directory"}
            and on (instance, job) ALERTS{alertname="ClusterWareBootDirectoryBehind"})
          unless (clusterware_head_findings{check="loops"}
            and on (instance, job) ALERTS{alertname="ClusterWareLoopFailing"})
          unless (clusterware_head_findings{cause="log-lines-lost"}
            and on (instance, job) ALERTS{alertname="ClusterWareLogLinesLost"})
          unless (clusterware_head_findings{cause=~"certificate-expir(y|ed)"}
            and on (job) ALERTS{alertname="ClusterWareCertificateEnds"})
          unless (clusterware_head_findings{cause=~"(version|protocol)-differs"}
            and on () ALERTS{alertname="ClusterWareVersionSkew"})
          unless on (instance, job, check)
            label_replace(ALERTS{alertname="ClusterWareNotReady"}, "check", "$1", "dependency", "(.*)")

      # All heads report a fault of the cluster or of its objects. It counts once, without `instance`.
      - record: clusterware_head:shared_findings
        expr: |
          max by (job, cluster, check, cause, level) (
            clusterware_head:other_findings{check=~"heads|links|cluster|clock|versions|database members|(missing|incomplete) files|missing objects|recorded checksums|(needs of )?boot configurations"}
            * on (instance, job) group_left (cluster) clusterware_head_info
          )

      - alert: ClusterWareCheckFailed
        expr: |
          clusterware_head:shared_findings{level="failed"}
          or on (job, check, cause, level) clusterware_head:other_findings{level="failed"}
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "The check `{{ $labels.check }}` fails on {{ or $labels.instance `the heads` }}: {{ $labels.cause }}"
          description: "`cw-headctl status` has a failure that no other alert reports."
          action: "`cw-headctl --all-heads status` shows the problem, the next command, and how to ignore it."

      - alert: ClusterWareCheckWarning
        expr: |
          clusterware_head:shared_findings{level="warning"}
          or on (job, check, cause, level) clusterware_head:other_findings{level="warning"}
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "The check `{{ $labels.check }}` warns on {{ or $labels.instance `the heads` }}: {{ $labels.cause }}"
          description: "`cw-headctl status` has a warning that no other alert reports."
          action: "`cw-headctl --all-heads status` shows the problem, the next command, and how to ignore it."

      - alert: ClusterWareChecksStale
        expr: clusterware_head_findings_age_seconds > 600
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The checks of {{ $labels.instance }} last ran {{ $value | humanizeDuration }} ago"
          description: "They should run once a minute. New faults raise no alert."
          action: "`cw-headctl status`, and `journalctl -u clusterware-head-agent -p warning`."
