//! Claims of roles for ports and named volumes.

use api::claims::{NamedVolume, Refusal, VolumeList};
use api::master::{ChangeVolume, Claim, GetVolumes};
use libproc::prelude::*;

use crate::process::MasterProcess;

impl Handler<Claim> for MasterProcess {
    type Result = Reply<Result<Vec<NamedVolume>, Refusal>>;
    fn handle(&mut self, message: Claim, _: &mut Context<Self>) -> Self::Result {
        let has_volumes = !message.wanted.volumes.is_empty();
        Reply(if has_volumes { Err(Refusal::Unsupported { host: None }) } else { Ok(Vec::new()) })
    }
}

impl Handler<GetVolumes> for MasterProcess {
    type Result = Reply<VolumeList>;
    fn handle(&mut self, _: GetVolumes, _: &mut Context<Self>) -> Self::Result {
        Reply(VolumeList::default())
    }
}

impl Handler<ChangeVolume> for MasterProcess {
    type Result = Reply<Result<NamedVolume, Refusal>>;
    fn handle(&mut self, message: ChangeVolume, _: &mut Context<Self>) -> Self::Result {
        Reply(Err(Refusal::Unknown { role: message.role, name: message.name }))
    }
}
