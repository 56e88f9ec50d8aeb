//! Uploads to three masters that crash. Their files are in memory, so each crash also loses them.

use std::time::Duration;

use api::master::LocateUpload;
use api::uploads::{Download, PIECE_BYTES};
use cluster_sim::{Cluster, Shape, seeds, simulate};
use election::{Detector, HostPort};
use libproc::sim::turmoil;
use rand::rngs::StdRng;
use rand::{Rng as _, SeedableRng as _};
use sdk::MasterClient;
use sdk::uploads::{Content, Uploads};
use types::Role;

const PAUSE: Duration = Duration::from_millis(500);
/// Number of pauses after which the masters must have recovered.
const ATTEMPTS: usize = 120;

fn client(cluster: &Cluster) -> MasterClient {
    let master = |host: &String| HostPort {
        host: turmoil::lookup(host.as_str()).to_string(),
        port: api::MASTER_PORT,
    };
    let masters = cluster.shape().master_hosts().iter().map(master).collect();
    MasterClient::new(cluster.node(), Detector::of_list(masters, cluster.node()))
}

/// Downloads an upload as an agent does. `None`: this attempt has failed.
async fn download(cluster: &Cluster, content: &Content) -> Option<Vec<u8>> {
    let (role, digest) = (Role::any(), content.digest());
    let location = cluster.ask(LocateUpload { role, digest }).await.ok()?;
    let (mut download, mut bytes) = (Download::new(cluster.node(), location.ok()?), Vec::new());
    while let Some(piece) = download.piece().await.ok()? {
        bytes.extend(piece);
    }
    Some(bytes)
}

async fn check_content(cluster: &Cluster, content: &Content, bytes: &[u8]) {
    for _ in 0..ATTEMPTS {
        if let Some(downloaded) = download(cluster, content).await {
            return assert!(downloaded == bytes);
        }
        cluster.sleep(PAUSE).await;
    }
    panic!("{content:?} is lost");
}

/// Restarts a master, and waits until it has copied all uploads.
async fn repair(cluster: &Cluster, host: &str, uploads: &Uploads) {
    cluster.restart(host).await;
    // Until it has reported, the leader counts the files that it had before.
    cluster.sleep(Duration::from_secs(30)).await;
    let list = uploads.list().await.unwrap();
    assert!(list.uploads.iter().all(|it| it.copies == 3), "{list:?}");
}

#[test]
fn confirmed_upload_can_be_fetched_after_the_loss_of_any_master() {
    for seed in seeds(2) {
        let shape = Shape { masters: 3, agents: 1, ..Shape::default() };
        simulate(seed, shape, async move |cluster| {
            let (mut random, role) = (StdRng::seed_from_u64(seed), Role::any());
            let uploads = Uploads::new(&client(&cluster));
            let hosts = cluster.shape().master_hosts();
            for round in 0..4 {
                let bytes = vec![round; random.random_range(1..3 * PIECE_BYTES)];
                let content = Content::of_bytes("file", bytes.clone());
                let delay = Duration::from_millis(random.random_range(0..400));
                let mut victim = hosts[random.random_range(0..hosts.len())].clone();
                if random.random() {
                    victim = cluster.leading_host().unwrap_or(victim);
                }
                // A master crashes during the transfer, or right after its confirmation.
                if round % 2 == 1 {
                    let crash = async {
                        cluster.sleep(delay).await;
                        cluster.crash(&victim).await;
                    };
                    tokio::join!(uploads.send(&role, &content), crash).0.unwrap();
                } else {
                    uploads.send(&role, &content).await.unwrap();
                    cluster.crash(&victim).await;
                }
                check_content(&cluster, &content, &bytes).await;
                repair(&cluster, &victim, &uploads).await;
            }
        });
    }
}
