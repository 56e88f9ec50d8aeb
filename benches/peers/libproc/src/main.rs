//! libproc as one of the peers, or one of its baselines, depending on the variable `PEER`. Has the
//! same command line as the others: see common/src/lib.rs.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};

use anyhow::{Context, bail};
use message_benches::actors::channels::{self, Kind};
use message_benches::actors::{Load, PATTERNS};
use message_benches::remote::{By, CASES, ServeArgs, Server, TlsArgs, measure, serve};

fn main() -> anyhow::Result<()> {
    let all: Vec<String> = std::env::args().skip(1).collect();
    let all: Vec<&str> = all.iter().map(String::as_str).collect();
    match all[..] {
        ["local", pattern, threads, scale] => {
            let load = Load { arbiters: threads.parse()?, scale: scale.parse()? };
            local(pattern, load)
        }
        ["serve", port] => serve(&ServeArgs {
            bind: SocketAddr::new(host()?, port.parse()?),
            arbiters: 1,
            tls: TlsArgs::from_env(),
            until_end_of_input: true,
        }),
        ["remote", ports, case, count] => remote(ports, case, count.parse()?),
        _ => bail!("usage: local PATTERN THREADS SCALE | serve PORT | remote PORT CASE COUNT"),
    }
}

/// Returns the address of the server: that of this machine, unless `PEER_HOST` names another.
fn host() -> anyhow::Result<IpAddr> {
    let named = std::env::var("PEER_HOST").map(|host| host.parse());
    Ok(named.unwrap_or(Ok(IpAddr::V4(Ipv4Addr::LOCALHOST)))?)
}

fn local(name: &str, load: Load) -> anyhow::Result<()> {
    // Unknown patterns are skipped, as by the other peers.
    let Some(pattern) = PATTERNS.iter().find(|pattern| pattern.name == name) else {
        return Ok(());
    };
    let peer = std::env::var("PEER").unwrap_or_else(|_| "libproc".to_owned());
    let readings = match peer.as_str() {
        "tokio" => channels::measure(name, Kind::Fastest, load),
        "tokio-unbounded" => channels::measure(name, Kind::Unbounded, load),
        "tokio-bounded" => channels::measure(name, Kind::Bounded, load),
        _ => (pattern.run)(load),
    };
    for reading in readings? {
        println!("{peer} {} {} {:.2}", reading.name, load.arbiters, reading.value);
    }
    Ok(())
}

fn remote(ports: &str, name: &str, count: u64) -> anyhow::Result<()> {
    let by = match std::env::var("PEER").as_deref() {
        Ok("floor") => By::Floor,
        Ok("echo") => By::Echo,
        _ => By::Libproc,
    };
    let mut case = *CASES
        .iter()
        .find(|case| case.name == name)
        .with_context(|| format!("unknown case `{name}`"))?;
    case.count = count;
    let mut servers = Vec::new();
    for port in ports.split(',') {
        let address = SocketAddr::new(host()?, port.parse()?).to_string();
        servers.push(Server::at(&address, TlsArgs::from_env().load()?)?);
    }
    for reading in measure(&servers, by, case, 1)? {
        let peer = std::env::var("PEER").unwrap_or_else(|_| by.name().to_owned());
        let mut line = format!("{peer} {name} 1 {:.2}", reading.value);
        for quantile in [0.5, 0.99, 0.999] {
            if let Some(latency) = &reading.latency {
                line += &format!(" {}", latency.at(quantile));
            }
        }
        println!("{line}");
    }
    Ok(())
}
