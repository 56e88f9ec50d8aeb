//! "Agents": the address of a machine changes while tasks run on it.

use crate::cluster::Cluster;

#[test]
fn agent_keeps_its_tasks_when_the_address_of_its_machine_changes() {
    let Some(cluster) = Cluster::three_masters("address", "") else {
        return;
    };
    let (first, second) = (cluster.on(1), cluster.on(2));
    // The time limit needs an executor, which listens on the address of the agent.
    for (name, limit) in [("plain", ""), ("limited", "--max-completion-time=1hrs")] {
        let run =
            format!("tepui run --checkpoint --constraint=hostname:IS:n2 --name={name} {limit}");
        first.sh(&format!("{run} 'exec sleep 1000' > /dev/null 2>&1 &"));
    }
    let running = |count: usize| {
        first.eventually("tepui ps --state=running", |text| text.matches("n2").count() == count)
    };
    let before = running(2);
    cluster.readdress(2, [10, 0, 0, 20].into());
    second.add_settings("MESOS_IP=10.0.0.20");
    second.sh("sudo systemctl restart tepui-master tepui-agent");
    first.eventually("tepui ps --all", |text| {
        text.contains("The address of the agent has changed from 10.0.0.2:5051 to 10.0.0.20:5051")
    });
    let after = running(1);
    let task = |text: &str| {
        let mut words = text.split_whitespace();
        let id = words.find(|word| word.starts_with("plain-"));
        id.unwrap().to_owned()
    };
    assert_eq!(task(&before), task(&after));
    cluster.await_agents(1, 3);
}
