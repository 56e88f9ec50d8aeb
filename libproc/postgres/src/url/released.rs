//! URLs that 0.1.6 accepted. They keep their servers, their database and their verification, also where libpq differs.

use super::syntax::Written;

const KEYWORDS: &str = "user password dbname options application_name sslmode sslrootcert sslnegotiation host \
    hostaddr port connect_timeout tcp_user_timeout keepalives keepalives_idle keepalives_interval \
    keepalives_retries target_session_attrs channel_binding load_balance_hosts";

/// Returns the settings that give a URL the meaning that it had in 0.1.6. `None`: 0.1.6 could not connect with it.
pub(super) fn overrides(written: &Written) -> Option<Vec<(&'static str, String)>> {
    let is_within = |name: &str, valid: &[&str]| {
        written.all(name).iter().all(|value| valid.contains(&value.as_str()))
    };
    let list = |name: &str| -> Vec<String> {
        written.all(name).iter().flat_map(|value| value.split(',')).map(str::to_owned).collect()
    };
    // Parameters add servers, whereas those of libpq replace them.
    let (mut hosts, mut ports): (Vec<_>, Vec<_>) = written.addresses.iter().cloned().unzip();
    hosts.extend(written.all("host"));
    ports.extend(list("port"));
    let ips = list("hostaddr");
    let is_accepted = written.is_url
        && written.pairs.iter().all(|pair| KEYWORDS.split(' ').any(|name| name == pair.0))
        && is_within("sslmode", &["disable", "require", "verify-ca", "verify-full"])
        && is_within("target_session_attrs", &["any", "read-write", "read-only"])
        && [0, 1, hosts.len()].contains(&ports.len())
        && [0, hosts.len()].contains(&ips.len());
    ports.resize(hosts.len(), ports.first().cloned().unwrap_or_default());
    let is_usable = |host: &str| !ips.is_empty() || !(host.is_empty() || host.contains([',', '@']));
    let (hosts, ports): (Vec<_>, Vec<_>) =
        hosts.into_iter().zip(ports).filter(|(host, _)| is_usable(host)).unzip();
    if !is_accepted || hosts.is_empty() {
        return None;
    }
    let mut settings =
        vec![("host", hosts.join(",")), ("port", ports.join(",")), ("hostaddr", ips.join(","))];
    if written.has("target_session_attrs") {
        settings.push(("target_session_attrs", "any".to_owned()));
    }
    let is_local = hosts.iter().all(|host| host.starts_with('/'));
    if is_local || written.all("sslmode").iter().any(|mode| mode == "disable") {
        settings.push(("sslmode", "disable".to_owned()));
    }
    let file = written.all("sslrootcert").into_iter().rfind(|file| file != "system");
    settings.extend(file.map(|file| ("sslrootcert", file)));
    settings.retain(|(_, value)| !value.is_empty());
    Some(settings)
}

/// Returns true if the variable of a keyword applies to such a URL. The user and the client certificate are used only
/// after the server has refused the login without them.
pub(super) fn takes_variable(written: &Written, name: &str, value: &str) -> bool {
    match name {
        "password" | "passfile" | "application_name" | "sslcert" | "sslkey" => true,
        "sslrootcert" => value == "system",
        "user" => written.has("dbname"), // which defaults to the user
        "sslmode" => ["require", "verify-full"].contains(&value),
        "port" => value == "5432",
        _ => false,
    }
}
