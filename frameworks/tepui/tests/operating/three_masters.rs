//! "Three machines" and failures of single ones.

use crate::cluster::Cluster;

/// Settings that make the master notice a missing agent within seconds.
const IMPATIENT: &str = "MESOS_AGENT_PING_TIMEOUT=1secs\nMESOS_MAX_AGENT_PING_TIMEOUTS=3";

#[test]
fn cluster_survives_the_loss_of_any_machine() {
    let Some(mut cluster) = Cluster::three_masters("three", IMPATIENT) else {
        return;
    };
    let output = cluster.on(2).sh("tepui run -n 3 --cpus=0.1 'echo hello from $(hostname)'");
    assert_eq!(output.lines().count(), 3, "{output}");

    cluster.power_off(1);
    cluster.await_agents(2, 2);
    cluster.power_on(1);
    cluster.await_agents(3, 3);
    let output = cluster.on(1).sh("tepui run 'echo there'");
    assert_eq!(output, "there\n");
}
