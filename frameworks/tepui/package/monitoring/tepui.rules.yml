# Alerts for a tepui cluster, for `rule_files` in the configuration of Prometheus. docs/MONITORING.md describes the
# setup and the metrics. If you monitor several clusters, give each one a job of its own whose name starts with `tepui`.
groups:
  - name: tepui
    rules:
      - alert: TepuiProblem
        # Each line with `!` of `tepui status`, whatever its code. The alert continues when another master takes over.
        expr: max by (job, code, subject) (tepui_problem{severity="problem"}) == 1
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "The cluster has the problem {{ $labels.code }}: {{ $labels.subject }}"
          description: The leading master has reported this problem for five minutes. The command shows its details.
          command: tepui status

      - alert: TepuiProgramDown
        expr: min by (job, program) (entities_health{health="down"}) == 1
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: No host of {{ $labels.program }} can use its store
          description: Calls fail until the store serves again. The page and the log of each host have the reason.
          command: tepui actors show {{ $labels.program }}

      - alert: TepuiProgramProblem
        expr: max by (job, program, code) (entities_problem) == 1
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.program }} has the problem {{ $labels.code }}"
          description: Its hosts have reported this problem for five minutes. Their page shows the details.
          command: tepui actors show {{ $labels.program }}

      - alert: TepuiNoLeader
        # A Prometheus that has only seen the hosts of programs expects no master.
        expr: >-
          sum by (job) (tepui_master_leader) == 0 or absent(tepui_master_leader)
          unless on () (last_over_time(entities_health[1d]) unless on () last_over_time(tepui_master_leader[7d]))
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: No master leads the cluster
          description: Running tasks continue, but nothing new starts. A majority of the masters must run and reach each other.
          command: tepui status

      - alert: TepuiMasterNotVoting
        expr: sum by (job) (log_recovered) < max by (job) (log_ensemble_size)
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "Not all masters vote (voting: {{ $value }})"
          description: A master is down, cut off, or has lost its disk. If the majority is lost, the cluster has no leader.
          command: tepui status

      - alert: TepuiLogDiskFull
        expr: log_disk_full == 1
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: The disk of master {{ $labels.instance }} is full
          description: The master cannot store changes of the cluster. Free some space; it then continues by itself.
          command: df -h /var/lib/tepui

      - alert: TepuiMasterCutOff
        expr: log_leader_known == 0 and on (job) sum by (job) (log_leading) == 1
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: Master {{ $labels.instance }} does not receive messages of the leader
          description: It runs, but misses all changes, so it cannot replace another master. Something in the network drops the messages of the leader.
          command: tepui status

      - alert: TepuiMasterDiskSlow
        expr: rate(log_write_seconds_sum[5m]) / rate(log_write_seconds_count[5m]) > 0.5
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: The disk of master {{ $labels.instance }} needs {{ $value | humanizeDuration }} for a write
          description: Changes of the cluster wait for most of the masters. If several disks are slow, schedulers disconnect.
          command: iostat -x 5

      - alert: TepuiDiskAlmostFull
        expr: tepui_disk_free_bytes / tepui_disk_size_bytes < 0.1
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: The disk of {{ $labels.instance }} has only {{ $value | humanizePercentage }} free space
          description: Masters need space for the state of the cluster, agents for the files of tasks, and schedulers for their state.
          command: df -h /var/lib/tepui

      - alert: TepuiAgentMissing
        expr: max by (job, agent_id, hostname) (tepui_agent_missing) == 1
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: Agent {{ $labels.hostname }} is missing
          description: The master has no connection to the agent. If the machine is gone for good, run `tepui admin gone {{ $labels.agent_id }}`.
          command: tepui agents

      - alert: TepuiAgentProblem
        expr: max by (job, agent_id, hostname, problem) (tepui_agent_problem) == 1
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "Agent {{ $labels.hostname }} reports a problem: {{ $labels.problem }}"
          description: An agent with a full disk starts no new tasks until there is room. If clocks differ, cron jobs and logs have wrong times.
          command: tepui status

      - alert: TepuiClusterFull
        expr: tepui_cluster_allocated{resource=~"cpus|mem"} / tepui_cluster_capacity > 0.95
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "{{ $value | humanizePercentage }} of the cluster's {{ $labels.resource }} are in use"
          description: New tasks have to wait. Add agents, or end tasks that are no longer needed.
          command: tepui status

      - alert: TepuiFrameworkDisconnected
        expr: tepui_frameworks{state="disconnected"} > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: Framework {{ $labels.framework }} is disconnected
          description: Its tasks continue until its failover timeout ends, but it starts no new ones. Restart its scheduler, or end the framework with `tepui teardown`.
          command: tepui frameworks

      - alert: TepuiServiceInstancesMissing
        # The minimum, because an instance that fails again and again is ready for a moment after each start.
        expr: min_over_time(tepui_service_instances_ready[5m]) < tepui_service_instances_wanted
        for: 10m
        labels:
          severity: critical
        annotations:
          summary: "Service {{ $labels.app }} lacks instances (ready: {{ $value }})"
          description: Instances fail, do not pass their health check, or wait for resources.
          command: tepui services show {{ $labels.app }}

      - alert: TepuiDeploymentFailing
        expr: >-
          time() - tepui_service_deployment_start_timestamp_seconds > 300
          and on (job, instance, app) increase(tepui_service_instance_failures_total[10m]) > 0
        labels:
          severity: warning
        annotations:
          summary: Instances of {{ $labels.app }} fail during its deployment
          description: The deployment continues to try. Fix the app, or return to the previous version with `tepui services rollback {{ $labels.app }}`.
          command: tepui services show {{ $labels.app }}

      - alert: TepuiDeploymentStuck
        expr: time() - tepui_service_deployment_start_timestamp_seconds > 3600
        labels:
          severity: warning
        annotations:
          summary: The deployment of {{ $labels.app }} has not completed for {{ $value | humanizeDuration }}
          description: It waits for resources, or for instances to become ready.
          command: tepui services deployments

      - alert: TepuiCronRunFailed
        expr: tepui_cron_last_run{outcome!~"succeeded|killed"} == 1
        labels:
          severity: warning
        annotations:
          summary: "The last run of cron job {{ $labels.name }} did not succeed: {{ $labels.outcome }}"
          description: The alert ends with the next successful run.
          command: tepui cron show {{ $labels.name }}

      - alert: TepuiCertificateExpires
        expr: libproc_certificate_expiration_timestamp_seconds - time() < 14 * 86400
        labels:
          severity: warning
        annotations:
          summary: The certificate of {{ $labels.instance }} expires in {{ $value | humanizeDuration }}
          description: After that, other members of the cluster reject its connections. A replaced file is read without a restart.
          command: tepui certs --help

      - alert: TepuiClientsRefused
        expr: increase(libproc_denied_requests_total[10m]) + increase(libproc_refused_connections_total[10m]) > 5
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} rejects clients"
          description: A program uses a wrong secret or certificate, or somebody tries to get access. The log contains the addresses.
          command: journalctl -u 'tepui-*' -g WARN

      - alert: TepuiProcessDown
        expr: min by (component, instance) (up{job=~"tepui.*"}) == 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: Prometheus cannot reach {{ $labels.instance }}
          description: The process is not running, or rejects the credentials of Prometheus.
          command: tepui status
