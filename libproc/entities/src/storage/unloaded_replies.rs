//! The large values of stored replies, which a running entity reads from their batch only for a repeated request.

use std::sync::Arc;

use delivery::RequestId;
use libproc::AskError;

use crate::forms::record::{Replied, decode};
use crate::forms::value::Encoded;
use crate::storage::entity_store::EntityStore;
use crate::storage::erasing::ERASED;
use crate::storage::replies::LARGE;

/// Maximum size in bytes of a method's stored reply that its entity keeps in memory.
pub(crate) const LOADED_MAX: usize = 1 << 10;

/// Identifies a stored reply whose value is not in memory.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Unloaded {
    /// Name of the batch that contains the value.
    pub(crate) batch: Arc<str>,
    pub(crate) request: RequestId,
    pub(crate) bytes: usize,
}

impl EntityStore {
    /// Reads a value. Fails with [`AskError::Lost`] if the caller should try again.
    pub(crate) async fn load_reply(&self, Unloaded { batch, request, .. }: Unloaded) -> Encoded {
        let memory = self.residents.reads.clone().reserve().await;
        let _permit = self.large_reads.acquire_many(batch.ends_with(LARGE).into()).await;
        let entry = self.storage.get(&batch).await.ok().flatten().ok_or(AskError::Lost)?;
        memory.finish(entry.value.len());
        let replies: Vec<Replied> = decode(&entry.value).map_err(|_| AskError::Undecodable)?;
        match replies.into_iter().rfind(|it| it.request == request && !it.reply.is_empty()) {
            // The entity was deleted meanwhile. Its next instance may have a spared copy.
            Some(replied) if replied.reply == ERASED => Err(AskError::Lost),
            Some(replied) => Ok(replied.reply.into_vec()),
            None => Err(AskError::Undecodable),
        }
    }
}
