//! Tests uploads with a single master: which tasks get them, and what the registry stores.

use std::time::Duration;

use ::master::Options;
use api::agent::RunTask;
use api::master::{FetchUpload, FindUploads, RemoveUpload, SendUpload, SetUploads};
use api::scheduler::{Offers, Update};
use api::uploads::{Download, DownloadError, Hasher, Piece, Progress, UploadInfo, UploadRefusal};
use state::{MemoryStorage, State};
use types::{AgentInfo, Offer, Role, TaskInfo, TaskState, UploadDigest, Uri};

use crate::world::*;

const BYTES: &[u8] = b"program";

fn digest() -> UploadDigest {
    Hasher::digest_of(BYTES)
}

/// Sends bytes as the upload with the digest of [`BYTES`].
async fn send(world: &World, role: &str, bytes: &[u8]) -> Result<Progress, UploadRefusal> {
    let (role, size) = (role.parse().unwrap(), BYTES.len() as u64);
    let message = SendUpload {
        upload: UploadInfo::new(role, digest(), size, "tool".to_owned()),
        offset: 0,
        piece: Piece(bytes.to_vec()),
    };
    loop {
        match world.node.ask(&world.master, message.clone()).await.unwrap() {
            Err(UploadRefusal::Busy) => tokio::time::sleep(Duration::from_millis(10)).await,
            answer => return answer,
        }
    }
}

async fn has(world: &World, role: &str) -> bool {
    let (role, digests) = (role.parse().unwrap(), vec![digest()]);
    let missing = world.node.ask(&world.master, FindUploads { role, digests });
    missing.await.unwrap().unwrap().is_empty()
}

async fn remove(world: &World) -> Result<(), UploadRefusal> {
    let (role, digest) = (Role::any(), digest());
    let removed = world.node.ask(&world.master, RemoveUpload { role, digest });
    removed.await.unwrap()
}

fn task_with(uri: String, offer: &Offer) -> TaskInfo {
    let mut task = task("t", offer);
    task.command.as_mut().unwrap().uris.push(Uri { value: uri, ..Uri::default() });
    task
}

#[test]
fn role_has_to_send_the_bytes_that_another_role_has_sent() {
    world(|world| async move {
        assert_eq!(send(&world, "shop", BYTES).await, Ok(Progress::Stored));
        assert_eq!(send(&world, "shop", b"").await, Ok(Progress::Stored));
        assert_eq!(send(&world, "ads", b"").await, Ok(Progress::Next(0)));
        let guessed = send(&world, "ads", b"guessed").await;
        assert_eq!(guessed, Err(UploadRefusal::Mismatch));
        assert!(has(&world, "shop").await && !has(&world, "ads").await);
        assert_eq!(send(&world, "ads", BYTES).await, Ok(Progress::Stored));
        assert!(has(&world, "ads").await);
    });
}

#[test]
fn task_is_refused_without_its_upload_or_on_an_earlier_agent() {
    for (role, uploads, uri, reason) in [
        ("shop", true, digest().uri("a"), "the role * has no upload"),
        ("*", false, digest().uri("a"), "version of this agent"),
        ("*", true, "cluster://a".to_owned(), "invalid URI"),
    ] {
        world(|world| async move {
            send(&world, role, BYTES).await.unwrap();
            let info = AgentInfo { uploads, ..agent_info() };
            let _agent = world.agent_of("agent", info).await;
            let (mut scheduler, id) = world.scheduler("framework").await;
            let offer = &scheduler.expect::<Offers>().await.offers[0];
            assert_eq!(offer.attributes.get("@uploads").is_none(), uploads);
            world.accept(&scheduler, &id, &[offer], vec![task_with(uri, offer)]);
            let status = scheduler.pick::<Update>().await.status;
            assert_eq!(status.state, TaskState::Error);
            assert!(format!("{status:?}").contains(reason), "{status:?}");
        });
    }
}

#[test]
fn agent_of_a_task_can_read_its_upload_which_cannot_be_removed() {
    world(|world| async move {
        send(&world, "*", BYTES).await.unwrap();
        let (mut agent, agent_id) = world.agent("agent").await;
        let (mut scheduler, id) = world.scheduler("framework").await;
        let offer = &scheduler.expect::<Offers>().await.offers[0];
        let task = task_with(digest().uri("tool"), offer);
        world.accept(&scheduler, &id, &[offer], vec![task]);
        let mut fetch = FetchUpload {
            agent_id: agent_id.clone(),
            framework_id: id.clone(),
            task_id: agent.expect::<RunTask>().await.task.task_id,
            digest: digest(),
        };
        let mut location = agent.ask(&world.master, fetch.clone()).await.unwrap();
        let mut download = Download::new(&world.node, location.clone());
        assert_eq!(download.piece().await, Ok(Some(BYTES.to_vec())));
        assert_eq!(download.piece().await, Ok(None));
        location.sources[0].1 = Default::default();
        let without_ticket = Download::new(&world.node, location).piece().await;
        assert!(matches!(without_ticket, Err(DownloadError::Unavailable(..))));
        let (other, other_id) = world.agent("other").await;
        fetch.agent_id = other_id;
        assert!(other.ask(&world.master, fetch).await.is_err());

        let needed = UploadRefusal::Needed(vec!["framework".to_owned()]);
        assert_eq!(remove(&world).await, Err(needed));
        world.update(&agent, &agent_id, (&id, "t"), TaskState::Finished);
        scheduler.pick::<Update>().await;
        assert_eq!(remove(&world).await, Ok(()));
        assert!(!has(&world, "*").await);
    });
}

#[test]
fn needs_survive_a_restart_and_do_not_exclude_earlier_masters() {
    #[derive(serde::Serialize, serde::Deserialize)]
    struct Epoch {
        needs: Vec<String>,
    }
    world(|mut world| async move {
        let state = State::new(MemoryStorage::default());
        world.master_from(&state, options()).await;
        send(&world, "*", BYTES).await.unwrap();
        let mut info = framework_info("framework");
        info.failover_timeout = Duration::from_secs(3_600);
        let (scheduler, framework_id) = world.scheduler_of("framework", info).await;
        let set = SetUploads { framework_id, digests: vec![digest()] };
        assert_eq!(scheduler.ask(&world.master, set).await, Ok(()));
        let epoch = state.fetch::<Epoch>("registry").await.unwrap();
        assert!(epoch.into_value().unwrap().needs.is_empty());
        let stored = ::master::uploads_in(&state.entries_at_once().await.unwrap());
        assert!(matches!(&stored.unwrap()[..], [(_, true)]));

        let next = Options { seed: Some(2), ..options() };
        world.master_from(&state, next).await;
        assert!(matches!(remove(&world).await, Err(UploadRefusal::Needed(_))));
        // The file was in memory. Sending it again repairs the upload.
        assert!(!has(&world, "*").await);
        assert_eq!(send(&world, "*", BYTES).await, Ok(Progress::Stored));
        assert!(has(&world, "*").await);
    });
}
