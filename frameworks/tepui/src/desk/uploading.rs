//! Uploads files for the tasks of a scheduler.

use anyhow::{Context as _, Result, bail};
use sdk::desk::{KEEPS_UPLOADS, Served};
use sdk::uploads::{Content, Uploads};
use types::{FrameworkInfo, Role};

use super::{Client, DeskFlag};
use crate::client;
use crate::uploading::{explained, send};

impl<F: DeskFlag> Client<F> {
    /// Uploads a file for the tasks of this scheduler. `role`: chooses the role of the tasks among those of the scheduler.
    ///
    /// # Errors
    /// Fails before anything is sent if the master or the scheduler has an earlier version.
    pub(crate) async fn upload(
        &self,
        content: &Content,
        role: impl FnOnce(&[Role]) -> Option<&Role>,
    ) -> Result<()> {
        let (master, info) = Box::pin(self.at_master()).await?;
        let role = role(&info.roles).cloned().unwrap_or_default();
        let uploads = Uploads::new(&master.sdk()?);
        uploads.missing(&role, &[]).await?; // checks the version of the master, which is upgraded first
        if info.labels.get(KEEPS_UPLOADS).is_none() {
            let what = F::Framework::WHAT;
            bail!(
                "the {what} has an earlier version, which does not keep uploads: upgrade it, or pass the files as URLs"
            );
        }
        Box::pin(send(&uploads, &role, content))
            .await
            .map_err(explained)
    }

    /// Returns the master of the scheduler, and its framework there.
    async fn at_master(&self) -> Result<(client::Client, FrameworkInfo)> {
        let what = F::Framework::WHAT;
        let needs_master = || format!("the files are uploaded to the master of the {what}");
        let master = client::Client::new(self.flag().master()).await;
        let master = master.with_context(needs_master)?;
        master.settled().await.with_context(needs_master)?;
        let id = self.framework().await;
        let mut frameworks = master.frameworks().await?.into_iter();
        let Some(found) = frameworks.find(|it| id.is_some() && it.info.id == id) else {
            bail!(
                "{}, but it is not connected to {}: name its master with --master",
                needs_master(),
                master.name()
            );
        };
        Ok((master, found.info))
    }
}
