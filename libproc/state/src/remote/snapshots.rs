//! Copies of all variables, which clients read in several messages.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use libproc::prelude::*;

use super::process::KeepingProcess;
use super::{
    ReadSnapshot, RejectReason, ReplaceAll, Serving, StateAccess, TakeSnapshot, TakenSnapshot,
    Upload,
};
use crate::{Entry, Error, StorageError};

/// Maximum number of copies. The oldest one is dropped when another client asks for one.
const SNAPSHOTS_MAX: usize = 2;
/// How long a copy is kept.
const KEPT: Duration = Duration::from_secs(300);
/// Maximum size in bytes of a reply, a quarter of a frame. A single larger entry is sent anyway.
const ANSWER_BYTES: usize = 4 << 20;
/// Timeout of each request.
const ANSWER: Duration = Duration::from_secs(30);

/// The copies held by a process.
pub(super) struct Snapshots {
    pub(super) serving: Serving,
    last: u64,
    /// The upload of a client, which replaces that of another one.
    upload: Option<(u64, Vec<Entry>)>,
    kept: VecDeque<(u64, Arc<[Entry]>)>,
}

impl Snapshots {
    pub(super) fn new(serving: Serving) -> Snapshots {
        Snapshots { serving, last: 0, upload: None, kept: VecDeque::new() }
    }

    fn keep(&mut self, entries: Vec<Entry>) -> TakenSnapshot {
        self.last += 1;
        let bytes = entries.iter().map(|entry| entry.value.len() as u64);
        let taken = TakenSnapshot {
            id: self.last,
            entries: entries.len() as u64,
            bytes: bytes.sum(),
            cluster: self.serving.cluster.clone(),
        };
        self.kept.push_back((self.last, entries.into()));
        while self.kept.len() > SNAPSHOTS_MAX {
            self.kept.pop_front();
        }
        taken
    }

    fn read(&self, id: u64, from: u64) -> Option<Vec<Entry>> {
        let (_, entries) = self.kept.iter().find(|(other, _)| *other == id)?;
        let rest = entries.get(usize::try_from(from).ok()?..)?;
        let mut bytes = 0;
        let fits = |entry: &&Entry| {
            let is_first = bytes == 0;
            bytes += entry.name.len() + entry.value.len() + 64;
            is_first || bytes <= ANSWER_BYTES
        };
        Some(rest.iter().take_while(fits).cloned().collect())
    }
}

impl Handler<TakeSnapshot> for KeepingProcess {
    type Result = Later<Result<TakenSnapshot, RejectReason>>;
    fn handle(&mut self, _: TakeSnapshot, ctx: &mut Context<Self>) -> Self::Result {
        if let Err(refusal) = self.admit(TakeSnapshot::NAME, ctx) {
            return KeepingProcess::refuse(refusal);
        }
        self.audit(TakeSnapshot::NAME, false, ctx);
        let state = self.state.clone();
        let read = async move { state.storage().entries().await };
        let (answer, later) = Later::new();
        ctx.defer(read, |this, read, ctx| {
            let taken = read.map(|entries| this.snapshots.keep(entries));
            if let Ok(TakenSnapshot { id, .. }) = &taken {
                let id = *id;
                ctx.after(KEPT, move |this, _| {
                    this.snapshots.kept.retain(|(other, _)| *other != id);
                });
            }
            answer.send(taken.map_err(RejectReason::from));
        });
        later
    }
}

impl Handler<ReadSnapshot> for KeepingProcess {
    type Result = Later<Result<Vec<Entry>, RejectReason>>;
    fn handle(&mut self, message: ReadSnapshot, ctx: &mut Context<Self>) -> Self::Result {
        if let Err(refusal) = self.admit(ReadSnapshot::NAME, ctx) {
            return KeepingProcess::refuse(refusal);
        }
        let (answer, later) = Later::new();
        let read = self.snapshots.read(message.id, message.from);
        let gone = || RejectReason::Again("the copy has expired".to_owned());
        answer.send(read.ok_or_else(gone));
        later
    }
}

impl Handler<Upload> for KeepingProcess {
    type Result = Later<Result<u64, RejectReason>>;
    fn handle(&mut self, message: Upload, ctx: &mut Context<Self>) -> Self::Result {
        if let Err(refusal) = self.admit(Upload::NAME, ctx) {
            return KeepingProcess::refuse(refusal);
        }
        let (answer, later) = Later::new();
        let snapshots = &mut self.snapshots;
        if message.id == 0 {
            snapshots.last += 1;
            snapshots.upload = Some((snapshots.last, Vec::new()));
        }
        let of_client = |upload: &&mut (u64, Vec<Entry>)| message.id == 0 || upload.0 == message.id;
        answer.send(match snapshots.upload.as_mut().filter(of_client) {
            Some((id, entries)) => {
                entries.extend(message.entries);
                Ok(*id)
            }
            None => Err(replaced_upload()),
        });
        later
    }
}

fn replaced_upload() -> RejectReason {
    RejectReason::Again("another client is restoring a snapshot".to_owned())
}

impl Handler<ReplaceAll> for KeepingProcess {
    type Result = Later<Result<(), RejectReason>>;
    fn handle(&mut self, message: ReplaceAll, ctx: &mut Context<Self>) -> Self::Result {
        if let Err(refusal) = self.admit(ReplaceAll::NAME, ctx) {
            return KeepingProcess::refuse(refusal);
        }
        let Some(replaced) = self.snapshots.serving.replaced.clone() else {
            return KeepingProcess::refuse(RejectReason::Unsupported(
                "a single master cannot restore a snapshot while it runs: stop it, and restore with --work-dir".to_owned(),
            ));
        };
        let upload = self.snapshots.upload.take();
        let is_complete = |(id, entries): &(u64, Vec<Entry>)| {
            *id == message.id && entries.len() as u64 == message.entries
        };
        let Some((_, entries)) = upload.filter(is_complete) else {
            return KeepingProcess::refuse(replaced_upload());
        };
        self.audit(ReplaceAll::NAME, false, ctx);
        let state = self.state.clone();
        let (answer, later) = Later::new();
        let replacing = async move { state.replace_with_entries(entries).await };
        ctx.defer(replacing, move |_, outcome, _| {
            let is_done = outcome.is_ok();
            answer.send(outcome.map_err(|error| match error {
                Error::Storage(error) => error.into(),
                other => RejectReason::Damaged(other.to_string()),
            }));
            if is_done {
                replaced();
            }
        });
        later
    }
}

/// Replaces all variables that a process holds, atomically. They get new versions, so that clients
/// with a copy of the old ones cannot store anything. Calls `progress` with the number of entries sent
/// so far.
///
/// # Errors
/// [`StorageError::Failed`] when the process does not reply or rejects the request.
pub async fn replace_all(
    node: &Node,
    process: &Pid<StateAccess>,
    entries: Vec<Entry>,
    mut progress: impl FnMut(u64),
) -> Result<(), Error> {
    let failed = |error: AskError| StorageError::failed("replace all variables", error);
    let refused = |reason: RejectReason| StorageError::failed("replace all variables", reason);
    let count = entries.len() as u64;
    let (mut id, mut sent, mut entries) = (0, 0, entries.into_iter().peekable());
    while id == 0 || entries.peek().is_some() {
        let (mut part, mut bytes) = (Vec::new(), 0);
        while let Some(entry) = entries.next_if(|entry| {
            part.is_empty() || bytes + entry.value.len() + entry.name.len() + 64 <= ANSWER_BYTES
        }) {
            bytes += entry.value.len() + entry.name.len() + 64;
            part.push(entry);
        }
        sent += part.len() as u64;
        let upload = Upload { id, entries: part };
        let uploaded = node.ask_within(process, upload, ANSWER).await;
        id = uploaded.map_err(failed)?.map_err(refused)?;
        progress(sent);
    }
    let entries = count;
    let replaced = node.ask_within(process, ReplaceAll { id, entries }, ANSWER).await;
    Ok(replaced.map_err(failed)?.map_err(refused)?)
}

/// Returns all variables that a process holds, as of one moment, and the name of the cluster. Calls
/// `progress` with the number of variables read so far, and their total number.
///
/// # Errors
/// [`StorageError::Failed`] when the process does not reply or its storage is unavailable.
pub async fn fetch_snapshot(
    node: &Node,
    process: &Pid<StateAccess>,
    mut progress: impl FnMut(u64, u64),
) -> Result<(Vec<Entry>, String), Error> {
    let failed = |error: AskError| StorageError::failed("read all variables", error);
    let refused = |reason: RejectReason| StorageError::failed("read all variables", reason);
    let taken = node.ask_within(process, TakeSnapshot {}, ANSWER).await;
    let taken = taken.map_err(failed)?.map_err(refused)?;
    let mut entries: Vec<Entry> = Vec::new();
    while (entries.len() as u64) < taken.entries {
        let (id, from) = (taken.id, entries.len() as u64);
        let read = node.ask_within(process, ReadSnapshot { id, from }, ANSWER).await;
        let read = read.map_err(failed)?.map_err(refused)?;
        if read.is_empty() {
            let reason = RejectReason::Again("the copy is incomplete".to_owned());
            return Err(refused(reason).into());
        }
        entries.extend(read);
        progress(entries.len() as u64, taken.entries);
    }
    Ok((entries, taken.cluster))
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicBool, Ordering};

    use super::super::serve_as;
    use super::*;
    use crate::{MemoryStorage, State, Transaction, Variable};

    #[test]
    fn snapshot_is_read_in_several_messages_and_does_not_change() {
        libproc::run_alone(async {
            let state = State::new(MemoryStorage::default());
            let mut transaction = Transaction::default();
            for number in 0..9 {
                let value = vec![number; 1 << 20];
                let variable = Variable::absent(&format!("v{number}")).mutate(value);
                transaction.store(variable).unwrap();
            }
            assert!(state.commit(transaction).await.unwrap());
            let before = state.entries_at_once().await.unwrap();
            let node = Node::bind("127.0.0.1:0").await.unwrap();
            let replaced = Arc::new(AtomicBool::new(false));
            let called = replaced.clone();
            let serving = Serving {
                cluster: "berlin".to_owned(),
                replaced: Some(Arc::new(move || called.store(true, Ordering::SeqCst))),
                audit: None,
            };
            let process = serve_as(&node, "variables", &state, "v", serving);
            let taken = node.ask(&process, TakeSnapshot {}).await.unwrap().unwrap();
            state.store(Variable::absent("w").mutate(1_u8)).await.unwrap();
            let read = |from| node.ask(&process, ReadSnapshot { id: taken.id, from });
            let first = read(0).await.unwrap().unwrap();
            assert!(!first.is_empty() && first.len() < before.len());
            assert_eq!(first, before[..first.len()]);
            let mut steps = 0;
            let fetched = fetch_snapshot(&node, &process, |_, _| steps += 1);
            let (all, cluster) = fetched.await.unwrap();
            assert_eq!(cluster, "berlin");
            assert_eq!((all.len(), all[..9] == before[..]), (10, true));
            assert!(steps > 1);
            // Restores the first copy, and fails clients that know later versions.
            let known = state.fetch::<u8>("w").await.unwrap();
            let restored = replace_all(&node, &process, before.clone(), |_| ()).await;
            restored.unwrap();
            assert!(replaced.load(Ordering::SeqCst));
            let after = state.entries_at_once().await.unwrap();
            let values = |entries: &[Entry]| -> Vec<(String, usize)> {
                let sizes = entries.iter();
                sizes.map(|entry| (entry.name.clone(), entry.value.len())).collect()
            };
            assert_eq!(values(&after), values(&before));
            assert!(after.iter().zip(&before).all(|(new, old)| new.version != old.version));
            assert!(state.store(known.mutate(2)).await.unwrap().is_none());
            node.shutdown().await;
            Ok(())
        })
        .unwrap();
    }
}
