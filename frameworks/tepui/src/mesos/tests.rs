//! Apache Mesos 1.12's whole lists of flags, as `src/master/flags.cpp`, `src/slave/flags.cpp` and
//! `src/logging/flags.cpp` have them, but `--version`.

use clap::{CommandFactory as _, Parser as _};

use super::*;
use crate::cli::Cli;

const MASTER: &str = "\
    hostname hostname_lookup root_submissions work_dir registry quorum zk_session_timeout \
    registry_strict registry_fetch_timeout registry_store_timeout log_auto_initialize \
    agent_reregister_timeout slave_reregister_timeout recovery_agent_removal_limit \
    recovery_slave_removal_limit agent_removal_rate_limit slave_removal_rate_limit webui_dir \
    whitelist role_sorter user_sorter framework_sorter allocation_interval cluster roles weights \
    authenticate_frameworks authenticate authenticate_agents authenticate_slaves \
    authentication_v0_timeout authenticate_http_readwrite authenticate_http \
    authenticate_http_readonly authenticate_http_frameworks credentials acls firewall_rules \
    rate_limits max_executors_per_agent max_executors_per_slave offer_timeout modules modules_dir \
    authenticators allocator allocator_agent_recovery_factor allocator_recovery_timeout \
    fair_sharing_excluded_resource_names filter_gpu_resources min_allocatable_resources hooks \
    agent_ping_timeout slave_ping_timeout max_agent_ping_timeouts max_slave_ping_timeouts \
    authorizers http_authenticators http_framework_authenticators \
    max_operator_event_stream_subscribers max_completed_frameworks \
    max_completed_tasks_per_framework max_unreachable_tasks_per_framework master_contender \
    master_detector registry_gc_interval registry_max_agent_age registry_max_agent_count ip port \
    advertise_ip advertise_port memory_profiling zk ip_discovery_command require_agent_domain \
    publish_per_framework_metrics domain offer_constraints_re2_max_mem \
    offer_constraints_re2_max_program_size";
const AGENT: &str = "\
    hostname hostname_lookup resources resource_provider_config_dir csi_plugin_config_dir \
    disk_profile_adaptor isolation launcher image_providers image_provisioner_backend \
    image_gc_config appc_simple_discovery_uri_prefix appc_store_dir docker_registry \
    docker_store_dir docker_volume_checkpoint_dir docker_volume_chown docker_ignore_runtime \
    default_role attributes fetcher_cache_size fetcher_cache_dir fetcher_stall_timeout work_dir \
    runtime_dir launcher_dir hadoop_home switch_user volume_gid_range http_heartbeat_interval \
    frameworks_home registration_backoff_factor authentication_backoff_factor \
    authentication_timeout_min authentication_timeout_max executor_environment_variables \
    executor_registration_timeout executor_reregistration_timeout \
    executor_reregistration_retry_interval executor_shutdown_grace_period jwt_secret_key \
    executor_secret_key gc_delay gc_disk_headroom gc_non_executor_container_sandboxes \
    disk_watch_interval container_logger recover recovery_timeout reconfiguration_policy strict \
    max_completed_executors_per_framework cgroups_destroy_timeout cgroups_hierarchy cgroups_root \
    cgroups_enable_cfs cgroups_limit_swap cgroups_cpu_enable_pids_and_tids_count \
    cgroups_net_cls_primary_handle cgroups_net_cls_secondary_handles allowed_devices \
    agent_subsystems slave_subsystems host_path_volume_force_creation nvidia_gpu_devices \
    perf_events perf_interval perf_duration revocable_cpu_low_priority systemd_enable_support \
    systemd_runtime_directory effective_capabilities allowed_capabilities bounding_capabilities \
    default_container_shm_size disallow_sharing_agent_ipc_namespace \
    disallow_sharing_agent_pid_namespace agent_features firewall_rules credential acls \
    containerizers docker docker_remove_delay docker_kill_orphans docker_mesos_image docker_socket \
    docker_config sandbox_directory domain_socket_location default_container_dns \
    default_container_info docker_stop_timeout ephemeral_ports_per_container eth0_name lo_name \
    egress_rate_limit_per_container egress_rate_per_cpu minimum_egress_rate_limit \
    maximum_egress_rate_limit egress_ceil_limit egress_burst egress_unique_flow_per_container \
    egress_flow_classifier_parent ingress_rate_limit_per_container ingress_rate_per_cpu \
    minimum_ingress_rate_limit maximum_ingress_rate_limit ingress_ceil_limit ingress_burst \
    ingress_isolate_existing_containers network_link_speed \
    network_enable_socket_statistics_summary network_enable_socket_statistics_details \
    network_enable_snmp_statistics network_enable_rate_statistics network_rate_statistics_window \
    network_rate_statistics_interval container_ports_watch_interval check_agent_port_range_only \
    enforce_container_ports container_ports_isolated_range network_cni_plugins_dir \
    network_cni_config_dir network_cni_root_dir_persist network_cni_metrics \
    container_disk_watch_interval enforce_container_disk_quota modules modules_dir authenticatee \
    authorizer http_authenticators authenticate_http_readwrite authenticate_http_readonly \
    authenticate_http_executors http_executor_domain_sockets http_credentials hooks \
    secret_resolver resource_estimator qos_controller qos_correction_interval_min \
    oversubscribed_resources_interval master_detector xfs_project_range xfs_kill_containers \
    xfs_quota_headroom seccomp_config_dir seccomp_profile_name http_command_executor ip ip6 port \
    advertise_ip advertise_port master zk_session_timeout ip_discovery_command \
    ip6_discovery_command memory_profiling domain";
const LOGGING: &str = "\
    quiet logging_level log_dir logbufsecs initialize_driver_logging external_log_file";

/// A value that a flag may have.
fn value(name: &str) -> &'static str {
    match name {
        "allowed_devices" => r#"{"allowed_devices": []}"#,
        "attributes" => "rack:r1",
        "bounding_capabilities" | "effective_capabilities" | "allowed_capabilities" => "NET_RAW",
        "containerizers" => "docker,mesos",
        "default_container_dns" => r#"{"mesos": [{"dns": {"nameservers": ["10.0.0.2"]}}]}"#,
        "domain" => r#"{"fault_domain": {"region": {"name": "north"}, "zone": {"name": "a"}}}"#,
        "executor_environment_variables" => r#"{"A": "b"}"#,
        "fair_sharing_excluded_resource_names" => "gpus",
        "gc_disk_headroom" => "0.2",
        "ip" | "advertise_ip" => "127.0.0.1",
        "ip_discovery_command" => "echo 127.0.0.1",
        "isolation" => "cgroups/cpu,cgroups/mem",
        "launcher" => "linux",
        "logging_level" => "WARNING",
        "master" | "zk" => "zk://127.0.0.1:2181/mesos",
        "min_allocatable_resources" => "cpus:0.1|mem:64",
        "recover" => "reconnect",
        "recovery_agent_removal_limit" | "recovery_slave_removal_limit" => "20%",
        "registry" => "replicated_log",
        "resources" => "cpus:4;mem(role):1024;ports:[31000-32000]",
        "weights" => "role=2",
        name if name.ends_with("_size") => "1GB",
        name if ["_timeout", "_delay", "_interval", "_factor", "_age", "_period"]
            .iter()
            .any(|end| name.ends_with(end)) =>
        {
            "5mins"
        }
        _ => "7",
    }
}

fn translated(line: &[&str], set: &[(&str, &str)]) -> Result<Translated> {
    let variable = |asked: &str| {
        let mut set = set.iter();
        set.find(|(name, _)| *name == asked).map(|(_, value)| (*value).to_owned())
    };
    translate(&Cli::command(), line.iter().map(OsString::from), variable)
}

fn words(line: &[&str], set: &[(&str, &str)]) -> Vec<String> {
    let words = translated(line, set).unwrap().arguments.into_iter();
    words.map(|word| word.into_string().unwrap()).collect()
}

/// Each flag of a program, alone on a command line that has what else is needed.
fn each_is_taken(program: &'static str, names: &str, table: &[Flag]) {
    let mut known = 0;
    for name in names.split(' ') {
        let named = |flag: &&Flag| flag.names().any(|own| own == name);
        let Some(flag) = table.iter().find(named) else {
            panic!("{program} --{name} is missing");
        };
        known += 1;
        let mut needed = vec!["tepui", program];
        if program == "agent" && name != "master" {
            needed.push("--master=127.0.0.1");
        }
        let forms = match flag.switch {
            true => vec![format!("--{name}"), format!("--no-{name}"), format!("--{name}=false")],
            false => vec![format!("--{name}={}", value(name))],
        };
        let variable = format!("MESOS_{}", name.to_uppercase());
        let set = if flag.switch { "1" } else { value(name) };
        let mut taken: Vec<Result<Translated>> = forms
            .iter()
            .map(|form| translated(&[&needed[..], &[form.as_str()]].concat(), &[]))
            .collect();
        taken.push(translated(&needed, &[(variable.as_str(), set)]));
        for result in taken {
            match (result, flag.becomes) {
                (Ok(translated), _) => {
                    if let Err(error) = Cli::try_parse_from(&translated.arguments) {
                        panic!("{:?}: {error}", translated.arguments);
                    }
                }
                (Err(_), Becomes::Refusal { .. }) => {}
                (Err(error), _) => panic!("{program} --{name}: {error}"),
            }
        }
    }
    let all: usize = table.iter().map(|flag| flag.names().count()).sum();
    assert_eq!(all, known, "{program} has flags in its table that are not Mesos's");
}

#[test]
fn every_mesos_flag_is_accepted_or_refused_by_name() {
    let all = |names: &str| format!("{names} {LOGGING}");
    each_is_taken("master", &all(MASTER), &[master::FLAGS, LOGS].concat());
    each_is_taken("agent", &all(AGENT), &[agent::FLAGS, LOGS].concat());
    for program in ["master", "agent"] {
        let shown = Cli::try_parse_from(["tepui", program, "--version"]).unwrap_err();
        assert_eq!(shown.kind(), clap::error::ErrorKind::DisplayVersion);
    }
}

#[test]
fn flags_may_be_spelled_with_underscores_and_switched_off_with_no() {
    assert_eq!(
        words(&["tepui", "agent", "--work_dir=/a_b", "--no-switch_user", "--no-strict"], &[]),
        ["tepui", "agent", "--work-dir=/a_b", "--switch-user=false", "--strict=false"]
    );
    assert_eq!(
        words(&["tepui", "--log-level", "info", "master", "--port", "0", "--secret_file=a_b"], &[]),
        ["tepui", "--log-level", "info", "master", "--port=0", "--secret-file=a_b"]
    );
    let others = ["tepui", "run", "agent", "--a_b", "--quorum"];
    assert_eq!(words(&others, &[("MESOS_PORT", "1")]), others);
}

#[test]
fn flag_without_effect_is_reported_unless_it_has_the_default() {
    let warnings = |flag: &str| translated(&["tepui", "master", flag], &[]).unwrap().warnings;
    assert_eq!(warnings("--log_auto_initialize"), Vec::<String>::new());
    let warned = warnings("--no-log_auto_initialize");
    assert!(
        warned.len() == 1 && warned[0].starts_with("--no-log_auto_initialize has"),
        "{warned:?}"
    );
    let set = [("MESOS_QUORUM", "2")];
    assert_eq!(translated(&["tepui", "master"], &set).unwrap().warnings.len(), 1);
}

#[test]
fn variable_applies_without_the_flag() {
    let set = [("MESOS_SLAVE_PING_TIMEOUT", "3secs")];
    assert_eq!(words(&["tepui", "master"], &set)[2..], ["--agent-ping-timeout=3secs"]);
    assert_eq!(
        words(&["tepui", "--ip", "10.0.0.1", "master"], &set)[2..],
        ["--ip=10.0.0.1", "--agent-ping-timeout=3secs"]
    );
    let said = ["tepui", "master", "--agent_ping_timeout=4secs"];
    assert_eq!(words(&said, &set)[2..], ["--agent-ping-timeout=4secs"]);
}

#[test]
fn unsupported_guard_prevents_start() {
    let refused = translated(&["tepui", "agent", "--seccomp_profile_name=x"], &[]).unwrap_err();
    assert!(refused.to_string().contains("--seccomp_profile_name"), "{refused}");
    let refused = translated(&["tepui", "master", "--quorum"], &[]).unwrap_err();
    assert!(refused.to_string().contains("needs a value"), "{refused}");
    assert!(translated(&["tepui", "master", "--ip_discovery_command=false"], &[]).is_err());
}

/// The manual's list of flags that are not ours.
#[test]
fn manual_lists_every_flag_without_effect() {
    let manual = include_str!("../../../../docs/MESOS-FLAGS.md");
    let mut missing = String::new();
    for (program, table) in [("master", master::FLAGS), ("agent", agent::FLAGS), ("both", LOGS)] {
        let mut reasons: Vec<(&str, Vec<String>)> = Vec::new();
        for flag in table {
            let (mark, why) = match flag.becomes {
                Becomes::Nothing { why, .. } => ("", why),
                Becomes::Refusal { why, .. } => (" (refused)", why),
                Becomes::Ours | Becomes::Guard | Becomes::Address => continue,
            };
            let name = format!("{}{mark}", flag.name());
            match reasons.iter_mut().find(|(known, _)| *known == why) {
                Some((_, names)) => names.push(name),
                None => reasons.push((why, vec![name])),
            }
        }
        for (why, names) in reasons {
            let line = format!("| {program} | {} | {why} |\n", names.join(", "));
            if !manual.contains(&line) {
                missing.push_str(&line);
            }
        }
    }
    assert!(missing.is_empty(), "docs/MESOS-FLAGS.md lacks\n{missing}");
}
