//! Explains an app for `tepui explain`.

use anyhow::Result;
use services::protocol::Show;

use super::client::{Client, ServicesFlag};
use super::show::state_of;
use crate::client::MasterFlag;
use crate::commands::explain::Told;

/// Asks the scheduler what an app waits for.
///
/// # Errors
/// Fails if there is no such app, or the scheduler does not answer.
pub(crate) async fn explain(master: &MasterFlag, name: &str) -> Result<Told> {
    let client = Client::new(&ServicesFlag::of(master)).await?;
    let app = name.strip_prefix("app ").unwrap_or(name).parse()?;
    let app = client.ask(Show { app }).await?;
    let failure = app.failure.iter();
    let failure = failure.map(|it| format!("the last failure, on {}: {}", it.hostname, it.message));
    Ok(Told {
        name: format!("app {}", app.app.id),
        state: format!(
            "is {}, with {} of {} instances ready",
            state_of(&app).0,
            app.ready(),
            app.app.instances
        ),
        reasons: app.waits.iter().cloned().chain(failure).collect(),
        request: None,
    })
}
