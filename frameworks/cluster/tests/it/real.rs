//! A cluster on the real network.

use cluster_sim::{Shape, Workload, real};
use types::FrameworkInfo;

#[test]
fn cluster_on_the_real_network_completes_a_workload() {
    let done = libproc::run_alone(async {
        let mut cluster = real(Shape::default()).await.expect("free ports are available");
        let storm = Workload::steady(20, 0).then_stop();
        let started = cluster.start(storm.clone(), FrameworkInfo::new("storm")).await;
        let ended = started.expect("free ports are available").ended().await;
        assert_eq!(cluster.violations(), [""; 0]);
        assert_eq!(cluster.truth(|truth| truth.started()), 20);
        cluster.shutdown().await;
        Ok(ended.map(|code| (code.is_success(), storm.done())))
    });
    assert_eq!(done.unwrap().unwrap(), (true, 20));
}
