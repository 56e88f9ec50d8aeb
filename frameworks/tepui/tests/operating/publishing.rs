//! "Networks and ports" of docs/CONTAINERS.md: other machines reach the published ports of containers.

use std::collections::BTreeSet;

use crate::cluster::Cluster;

/// Isolators without control groups, which these machines do not have.
const ISOLATION: &str = "filesystem/linux,namespaces/pid,namespaces/ipc";

/// A web server on port 80 that answers with the name of its container.
const SERVER: &str = "uname -n > index.html; exec python3 -m http.server 80";

/// Returns a command that requests a page until it gets one.
fn request(url: &str) -> String {
    format!("until curl --silent --fail --max-time 2 {url}; do sleep 0.1; done")
}

#[test]
fn other_machines_reach_published_ports() {
    let Some(cluster) = Cluster::install("ports", 2) else {
        return;
    };
    let (machine, other) = (cluster.on(1), cluster.on(2));
    if machine.try_sh("command -v nft && command -v curl").code != Some(0) {
        return test_rig::not_tried("published ports need the programs nft and curl");
    }
    machine.add_settings(&format!("MESOS_CONTAINERIZER=linux\nMESOS_ISOLATION={ISOLATION}"));
    machine.sh("systemctl start tepui-master tepui-agent tepui-services");
    cluster.await_agents(1, 1);
    machine.sh(&format!(
        "setsid tepui run --checkpoint --mem=64 --name=web -p 8000:80 '{SERVER}' > run.log 2>&1 < /dev/null &"
    ));
    let page = other.sh(&request("http://10.0.0.1:8000/"));
    assert_eq!(machine.sh(&request("http://127.0.0.1:8000/")), page);
    machine
        .eventually("cat run.log", |printed| printed.contains("web is running at http://n1:8000"));

    machine.sh("systemctl restart tepui-agent");
    assert_eq!(other.sh(&request("http://10.0.0.1:8000/")), page);
    cluster.await_agents(1, 1);
    let refused = machine.try_sh("tepui run -p 8000:80 true");
    let expected = "port 8000 of n1 is used by the task web-";
    assert!(refused.stderr.contains(expected), "{refused:?}");

    // Two agents on one machine have a bridge each. Both use ports that the kernel does not assign to clients.
    machine.sh(&format!(
        "setsid tepui agent --master=127.0.0.1 --ip=127.0.0.1 --port=5052 --work-dir=/var/lib/tepui/second \
         --containerizer=linux --isolation={ISOLATION} --resources='cpus:1;mem:512;ports:[32100-32200]' \
         > second.log 2>&1 < /dev/null &
         echo $! > second.pid"
    ));
    cluster.await_agents(1, 2);
    machine.sh(&format!(
        "setsid tepui run --mem=64 --name=pair -n2 --per-agent=1 -p 80 '{SERVER}' > pair.log 2>&1 < /dev/null &
         echo $! > pair.pid"
    ));
    let urls = "grep --only-matching 'http://n1:[0-9]*' pair.log";
    let urls = machine.eventually(urls, |urls| urls.lines().count() == 2);
    let pages = urls.lines().map(|url| {
        let url = url.replace("n1", "10.0.0.1");
        other.sh(&request(&url))
    });
    let pages: BTreeSet<String> = pages.collect();
    assert!(pages.len() == 2 && !pages.contains(&page), "{pages:?}");
    machine.sh("for name in pair second; do pid=$(cat $name.pid); kill $pid; while [ -e /proc/$pid ]; do sleep 0.1; done; done");
    // Otherwise the service could start on the agent that has just ended.
    cluster.await_agents(1, 1);

    // The health check requests the port of the container.
    machine.sh(&format!("tepui services run --wait api -p 8001:80 --health=/ '{SERVER}'"));
    // This agent only has an address for programs on the machine itself.
    assert_ne!(machine.sh(&request("http://127.0.0.1:8001/")), page);
    machine.sh("tepui services remove --wait api && tepui kill web");
    machine.eventually("ip -brief link", |links| !links.contains("tp"));
}
