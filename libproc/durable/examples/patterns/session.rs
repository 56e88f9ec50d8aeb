//! A session that is deleted when it has not been used for half an hour.

use std::time::Duration;

use durable::prelude::*;
use serde::{Deserialize, Serialize};

const LIFETIME: Duration = Duration::from_secs(1800);

#[derive(Default, Serialize, Deserialize)]
pub struct Session {
    user: Option<String>,
}

#[entity]
impl Session {
    pub fn log_in(&mut self, cx: &Cx<Self>, user: String) -> durable::Result<String> {
        self.user = Some(user);
        self.touch(cx)
    }

    /// Returns the user, and extends the session. The new timer replaces the old one, also if that is just due.
    pub fn touch(&self, cx: &Cx<Self>) -> durable::Result<String> {
        cx.me().log_out().after(LIFETIME).named("expiry");
        self.user.clone().ok_or_else(|| Failure::forbidden("the session has expired"))
    }

    pub fn log_out(&self, cx: &Cx<Self>) {
        cx.delete();
    }
}

#[test]
fn session_lasts_while_it_is_used() {
    super::app().test(async |app| {
        let session = app.get::<Session>("cookie");
        session.log_in("ada".into()).await?;
        for _ in 0..3 {
            app.pass(LIFETIME / 2).await;
            assert_eq!(session.touch().await?, "ada");
        }
        app.pass(2 * LIFETIME).await;
        assert_eq!(session.touch().await.unwrap_err().status(), 403);
        Ok(())
    });
}
