//! `tepui actors scale` for a deployed program.

use anyhow::{Result, bail};
use api::problems::Instances;
use services::protocol::Scale;
use services::view::AppView;

use super::apps::Apps;
use super::room::Part;
use super::site::Site;

impl Site<'_> {
    /// Sets the number of hosts, and returns when all are ready. Undoes a change that fails.
    pub async fn scale(&self, apps: &Apps, instances: u32) -> Result<AppView> {
        let name = &apps.name;
        let Some(AppView { app, .. }) = &apps.hosts else {
            bail!("{name} has no version that could start: run `tepui actors deploy PATH`");
        };
        let change =
            self.services.ask(Scale { app: app.id.clone(), instances, force: false }).await?;
        match self.follow(Part::Host, app, change, None).await? {
            Ok(view) => Ok(view),
            Err(failed) if failed.is_superseded => bail!("{}", failed.text),
            Err(failed) => {
                let view = self.roll_back(&failed).await?;
                let hosts = Instances::new(view.ready() as u64, view.app.instances.into());
                bail!("{} {name} has {}.", failed.text, hosts.counted("host"))
            }
        }
    }
}
