# Unit tests of the alerts, for `promtool test rules`.
rule_files:
  - ../../package/monitoring/tepui.rules.yml
evaluation_interval: 1m

tests:
  - name: healthy cluster has no alerts
    interval: 1m
    input_series:
      - {series: 'tepui_master_leader{job="tepui", instance="n1:5050"}', values: '1x60'}
      - {series: 'tepui_master_leader{job="tepui", instance="n2:5050"}', values: '0x60'}
      - {series: 'log_recovered{job="tepui", instance="n1:5050"}', values: '1x60'}
      - {series: 'log_ensemble_size{job="tepui", instance="n1:5050"}', values: '1x60'}
      - {series: 'log_disk_full{job="tepui", instance="n1:5050"}', values: '0x60'}
      - {series: 'log_leading{job="tepui", instance="n1:5050"}', values: '1x60'}
      - {series: 'log_leader_known{job="tepui", instance="n1:5050"}', values: '1x60'}
      - {series: 'log_write_seconds_sum{job="tepui", instance="n1:5050"}', values: '0+0.6x60'}
      - {series: 'log_write_seconds_count{job="tepui", instance="n1:5050"}', values: '0+60x60'}
      - {series: 'tepui_disk_free_bytes{job="tepui", instance="n1:5050"}', values: '50x60'}
      - {series: 'tepui_disk_size_bytes{job="tepui", instance="n1:5050"}', values: '100x60'}
      - {series: 'tepui_cluster_allocated{job="tepui", instance="n1:5050", resource="cpus", unit="cores"}', values: '8x60'}
      - {series: 'tepui_cluster_capacity{job="tepui", instance="n1:5050", resource="cpus", unit="cores"}', values: '16x60'}
      - {series: 'tepui_frameworks{job="tepui", instance="n1:5050", framework="services", state="disconnected"}', values: '0x60'}
      - {series: 'tepui_service_instances_wanted{job="tepui", instance="n1:8080", app="/web"}', values: '2x60'}
      - {series: 'tepui_service_instances_ready{job="tepui", instance="n1:8080", app="/web"}', values: '2x60'}
      - {series: 'tepui_cron_last_run{job="tepui", instance="n1:4400", name="backup", outcome="succeeded"}', values: '1x60'}
      - {series: 'libproc_certificate_expiration_timestamp_seconds{job="tepui", instance="n1:5050"}', values: '8000000x60'}
      - {series: 'libproc_denied_requests_total{job="tepui", instance="n1:5050"}', values: '7x60'}
      - {series: 'libproc_refused_connections_total{job="tepui", instance="n1:5050"}', values: '0x60'}
      - {series: 'up{job="tepui", instance="n1:5050"}', values: '1x60'}
    promql_expr_test:
      - {expr: 'ALERTS', eval_time: 50m, exp_samples: []}

  - name: problem of any code, also across a change of the leader, but no notice and no short problem
    interval: 1m
    input_series:
      - {series: 'tepui_problem{job="tepui", instance="n1:5050", code="any-code", subject="data", severity="problem"}', values: '1 1 1 stale'}
      - {series: 'tepui_problem{job="tepui", instance="n2:5050", code="any-code", subject="data", severity="problem"}', values: '_ _ _ 1x10'}
      - {series: 'tepui_problem{job="tepui", instance="n2:5050", code="agent-draining", subject="n3", severity="notice"}', values: '1x10'}
      - {series: 'tepui_problem{job="tepui", instance="n2:5050", code="replica-absent", subject="bank", severity="problem"}', values: '_ _ _ _ 1 1 1 stale'}
    alert_rule_test:
      - alertname: TepuiProblem
        eval_time: 6m
        exp_alerts:
          - exp_labels: {job: tepui, severity: warning, code: any-code, subject: data}
            exp_annotations:
              summary: "The cluster has the problem any-code: data"
              description: The leading master has reported this problem for five minutes. The command shows its details.
              command: tepui status

  - name: program without masters loses its database on one host, and then on both
    interval: 1m
    input_series:
      - {series: 'entities_health{job="tepui", instance="a", program="bank", health="down"}', values: '0x4 1x20'}
      - {series: 'entities_health{job="tepui", instance="b", program="bank", health="down"}', values: '0x14 1x10'}
      - {series: 'entities_problem{job="tepui", instance="a", program="bank", code="store-not-serving"}', values: '_x5 1x20'}
    promql_expr_test:
      - {expr: 'ALERTS', eval_time: 4m, exp_samples: []}
    alert_rule_test:
      - {alertname: TepuiProgramDown, eval_time: 12m, exp_alerts: []}
      - alertname: TepuiProgramProblem
        eval_time: 12m
        exp_alerts:
          - exp_labels: {job: tepui, severity: warning, program: bank, code: store-not-serving}
            exp_annotations:
              summary: bank has the problem store-not-serving
              description: Its hosts have reported this problem for five minutes. Their page shows the details.
              command: tepui actors show bank
      - alertname: TepuiProgramDown
        eval_time: 17m
        exp_alerts:
          - exp_labels: {job: tepui, severity: critical, program: bank}
            exp_annotations:
              summary: No host of bank can use its store
              description: Calls fail until the store serves again. The page and the log of each host have the reason.
              command: tepui actors show bank

  - name: cluster without a leader
    interval: 1m
    input_series:
      - {series: 'tepui_master_leader{job="tepui", instance="n1:5050"}', values: '1 0x20'}
      - {series: 'tepui_master_leader{job="tepui", instance="n2:5050"}', values: '0x20'}
    alert_rule_test:
      - {alertname: TepuiNoLeader, eval_time: 1m, exp_alerts: []}
      - alertname: TepuiNoLeader
        eval_time: 3m
        exp_alerts:
          - exp_labels: {job: tepui, severity: critical}
            exp_annotations:
              summary: No master leads the cluster
              description: Running tasks continue, but nothing new starts. A majority of the masters must run and reach each other.
              command: tepui status

  - name: no master can be reached
    interval: 1m
    input_series: []
    promql_expr_test:
      - expr: ALERTS{alertname="TepuiNoLeader", alertstate="firing"}
        eval_time: 3m
        exp_samples: [{labels: 'ALERTS{alertname="TepuiNoLeader", alertstate="firing", severity="critical"}', value: 1}]

  - name: masters, disks and certificates with problems
    interval: 1m
    input_series:
      - {series: 'tepui_master_leader{job="tepui", instance="n1:5050"}', values: '1x60'}
      - {series: 'log_recovered{job="tepui", instance="n1:5050"}', values: '1x60'}
      - {series: 'log_recovered{job="tepui", instance="n2:5050"}', values: '0x60'}
      - {series: 'log_ensemble_size{job="tepui", instance="n1:5050"}', values: '3x60'}
      - {series: 'log_disk_full{job="tepui", instance="n2:5050"}', values: '1x60'}
      - {series: 'log_leading{job="tepui", instance="n1:5050"}', values: '1x60'}
      - {series: 'log_leading{job="tepui", instance="n2:5050"}', values: '0x60'}
      - {series: 'log_leader_known{job="tepui", instance="n1:5050"}', values: '1x60'}
      - {series: 'log_leader_known{job="tepui", instance="n2:5050"}', values: '0x60'}
      - {series: 'log_write_seconds_sum{job="tepui", instance="n2:5050"}', values: '0+60x60'}
      - {series: 'log_write_seconds_count{job="tepui", instance="n2:5050"}', values: '0+10x60'}
      - {series: 'tepui_disk_free_bytes{job="tepui", instance="n2:5050"}', values: '5x60'}
      - {series: 'tepui_disk_size_bytes{job="tepui", instance="n2:5050"}', values: '100x60'}
      - {series: 'libproc_certificate_expiration_timestamp_seconds{job="tepui", instance="n2:5050"}', values: '1000000x60'}
      - {series: 'libproc_denied_requests_total{job="tepui", instance="n2:5050"}', values: '0+3x60'}
      - {series: 'libproc_refused_connections_total{job="tepui", instance="n2:5050"}', values: '0x60'}
      - {series: 'up{job="tepui", instance="n3:5050"}', values: '0x60'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 30m
        exp_samples:
          - {labels: '{alertname="TepuiCertificateExpires"}', value: 1}
          - {labels: '{alertname="TepuiClientsRefused"}', value: 1}
          - {labels: '{alertname="TepuiDiskAlmostFull"}', value: 1}
          - {labels: '{alertname="TepuiLogDiskFull"}', value: 1}
          - {labels: '{alertname="TepuiMasterCutOff"}', value: 1}
          - {labels: '{alertname="TepuiMasterDiskSlow"}', value: 1}
          - {labels: '{alertname="TepuiMasterNotVoting"}', value: 1}
          - {labels: '{alertname="TepuiProcessDown"}', value: 1}
    alert_rule_test:
      - alertname: TepuiMasterDiskSlow
        eval_time: 12m
        exp_alerts:
          - exp_labels: {job: tepui, severity: warning, instance: "n2:5050"}
            exp_annotations:
              summary: "The disk of master n2:5050 needs 6s for a write"
              description: Changes of the cluster wait for most of the masters. If several disks are slow, schedulers disconnect.
              command: iostat -x 5
      - alertname: TepuiMasterNotVoting
        eval_time: 10m
        exp_alerts:
          - exp_labels: {job: tepui, severity: warning}
            exp_annotations:
              summary: "Not all masters vote (voting: 1)"
              description: A master is down, cut off, or has lost its disk. If the majority is lost, the cluster has no leader.
              command: tepui status

  - name: agents, frameworks and resources with problems
    interval: 1m
    input_series:
      - {series: 'tepui_master_leader{job="tepui", instance="n1:5050"}', values: '1x60'}
      - {series: 'tepui_agent_missing{job="tepui", instance="n1:5050", agent_id="a1", hostname="n7", state="disconnected"}', values: '1 1'}
      - {series: 'tepui_agent_missing{job="tepui", instance="n1:5050", agent_id="a1", hostname="n7", state="unreachable"}', values: '_ _ 1x60'}
      - {series: 'tepui_agent_problem{job="tepui", instance="n1:5050", agent_id="a2", hostname="n8", problem="disk-full"}', values: '1x60'}
      - {series: 'tepui_cluster_allocated{job="tepui", instance="n1:5050", resource="mem", unit="bytes"}', values: '99x60'}
      - {series: 'tepui_cluster_capacity{job="tepui", instance="n1:5050", resource="mem", unit="bytes"}', values: '100x60'}
      - {series: 'tepui_frameworks{job="tepui", instance="n1:5050", framework="services", state="disconnected"}', values: '1x60'}
    alert_rule_test:
      - alertname: TepuiAgentMissing
        eval_time: 3m
        exp_alerts:
          - exp_labels: {job: tepui, severity: warning, agent_id: a1, hostname: n7}
            exp_annotations:
              summary: Agent n7 is missing
              description: The master has no connection to the agent. If the machine is gone for good, run `tepui admin gone a1`.
              command: tepui agents
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 30m
        exp_samples:
          - {labels: '{alertname="TepuiAgentMissing"}', value: 1}
          - {labels: '{alertname="TepuiAgentProblem"}', value: 1}
          - {labels: '{alertname="TepuiClusterFull"}', value: 1}
          - {labels: '{alertname="TepuiFrameworkDisconnected"}', value: 1}

  - name: services and cron jobs with problems
    interval: 1m
    input_series:
      - {series: 'tepui_master_leader{job="tepui", instance="n1:5050"}', values: '1x90'}
      - {series: 'tepui_service_instances_wanted{job="tepui", instance="n1:8080", app="/web"}', values: '2x90'}
      - {series: 'tepui_service_instances_ready{job="tepui", instance="n1:8080", app="/web"}', values: '1x90'}
      - {series: 'tepui_service_instance_failures_total{job="tepui", instance="n1:8080", app="/web"}', values: '0+1x90'}
      - {series: 'tepui_service_deployment_start_timestamp_seconds{job="tepui", instance="n1:8080", app="/web"}', values: '60x90'}
      - {series: 'tepui_cron_last_run{job="tepui", instance="n1:4400", name="backup", outcome="missed"}', values: '1x90'}
      - {series: 'tepui_cron_last_run{job="tepui", instance="n1:4400", name="report", outcome="killed"}', values: '1x90'}
    alert_rule_test:
      - alertname: TepuiCronRunFailed
        eval_time: 1m
        exp_alerts:
          - exp_labels: {job: tepui, instance: 'n1:4400', severity: warning, name: backup, outcome: missed}
            exp_annotations:
              summary: "The last run of cron job backup did not succeed: missed"
              description: The alert ends with the next successful run.
              command: tepui cron show backup
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 30m
        exp_samples:
          - {labels: '{alertname="TepuiCronRunFailed"}', value: 1}
          - {labels: '{alertname="TepuiDeploymentFailing"}', value: 1}
          - {labels: '{alertname="TepuiServiceInstancesMissing"}', value: 1}
      - expr: count(ALERTS{alertname="TepuiDeploymentStuck"})
        eval_time: 70m
        exp_samples: [{labels: '{}', value: 1}]

  - name: service whose instance fails soon after each start
    interval: 1m
    input_series:
      - {series: 'tepui_master_leader{job="tepui", instance="n1:5050"}', values: '1x60'}
      - {series: 'tepui_service_instances_wanted{job="tepui", instance="n1:8080", app="/web"}', values: '2x60'}
      - {series: 'tepui_service_instances_ready{job="tepui", instance="n1:8080", app="/web"}', values: '2 2 1 2 2 1 2 1 2 2 1 2 1 2 2 1 2 1 2 2'}
      - {series: 'tepui_service_instances_wanted{job="tepui", instance="n1:8080", app="/restarted"}', values: '2x60'}
      - {series: 'tepui_service_instances_ready{job="tepui", instance="n1:8080", app="/restarted"}', values: '2 2 1 2x60'}
    alert_rule_test:
      - alertname: TepuiServiceInstancesMissing
        eval_time: 15m
        exp_alerts:
          - exp_labels: {job: tepui, severity: critical, instance: 'n1:8080', app: /web}
            exp_annotations:
              summary: "Service /web lacks instances (ready: 1)"
              description: Instances fail, do not pass their health check, or wait for resources.
              command: tepui services show /web
