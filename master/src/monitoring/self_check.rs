//! Checks the address, the disk and the keys of a master, whether or not it leads. The leader asks for that in each
//! survey.

use std::net::{IpAddr, SocketAddr};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use api::ensemble::MasterState;
use api::machine::{CheckMachine, Checking, MasterCheck, SELF_CHECK, check_address, check_disk};
use futures_util::future::join_all;
use libproc::prelude::*;
use tokio::sync::Mutex;
use tokio::time::timeout;

use crate::secrets::SecretStorage;

/// Maximum time for a master to check itself.
const ANSWER: Duration = Duration::from_secs(2);

/// Starts the process that checks the master on `node` for the list of problems.
///
/// # Panics
/// If the node already has one.
pub fn start_self_check(node: &Node, work_dir: Option<PathBuf>, secrets: SecretStorage) {
    // A machine behind NAT never has the address that it advertises.
    let ip = Some(node.address().ip()).filter(|ip| check_address(*ip).is_none());
    node.spawn(SELF_CHECK, SelfCheck(Arc::new(Mutex::new(Settings { ip, work_dir, secrets }))));
}

/// Adds their checks to `masters`, and returns that of the master on `node`.
pub(crate) async fn ask_all(node: &Node, masters: &mut [MasterState]) -> Option<MasterCheck> {
    let others = masters.iter_mut().map(|master| async move {
        // Earlier releases would count the request as an undelivered message.
        if master.version.as_deref() == Some(api::VERSION) {
            master.check = ask(node, master.address).await;
        }
    });
    tokio::join!(ask(node, node.address()), join_all(others)).0
}

async fn ask(node: &Node, address: SocketAddr) -> Option<MasterCheck> {
    let checker: Pid<Checking> = Pid::assume(Upid::new(SELF_CHECK, address).ok()?);
    timeout(ANSWER, node.ask(&checker, CheckMachine {})).await.ok()?.ok()
}

struct Settings {
    /// `None`: the address is not checked.
    ip: Option<IpAddr>,
    work_dir: Option<PathBuf>,
    secrets: SecretStorage,
}

impl Settings {
    fn check(&self) -> MasterCheck {
        let mut check = MasterCheck::default();
        check.findings.extend(self.ip.and_then(check_address));
        check.findings.extend(self.work_dir.as_deref().and_then(check_disk));
        check.key_ids = self.secrets.keys().map(|keys| keys.ids()).unwrap_or_default();
        check
    }
}

/// Runs one check at a time, so that a disk that hangs blocks only one thread.
struct SelfCheck(Arc<Mutex<Settings>>);

impl Actor for SelfCheck {
    type Context = Context<Self>;
}

impl Process for SelfCheck {
    type Protocol = Checking;
}

impl Handler<CheckMachine> for SelfCheck {
    type Result = Later<MasterCheck>;
    fn handle(&mut self, _: CheckMachine, ctx: &mut Context<Self>) -> Self::Result {
        let ((answer, later), settings) = (Later::new(), self.0.clone());
        let checked = async move {
            let settings = timeout(ANSWER, settings.lock_owned()).await.ok()?;
            tokio::task::spawn_blocking(move || settings.check()).await.ok()
        };
        ctx.defer(checked, move |_, check, _| {
            if let Some(check) = check {
                answer.send(check);
            }
        });
        later
    }
}
