//! Expenses that wait for approval, and the inbox of each approver.

use std::time::SystemTime;

use durable::Index;
use durable::prelude::*;
use serde::{Deserialize, Serialize};

#[derive(Default, Clone, Copy, PartialEq, Hash, Serialize, Deserialize)]
pub enum Status {
    #[default]
    Open,
    Approved,
    Rejected,
}

#[derive(Default, Serialize, Deserialize)]
pub struct Expense {
    approver: String,
    status: Status,
    /// `None`: not submitted.
    due: Option<SystemTime>,
}

/// Finds expenses by approver and status, the most urgent first.
pub const INBOX: Index<Expense, ((String, Status), SystemTime)> =
    Index::new("inbox", |expense| Some(((expense.approver.clone(), expense.status), expense.due?)));

#[entity(indexes(INBOX))]
impl Expense {
    /// It is rejected unless it is decided in time.
    pub fn submit(&mut self, cx: &Cx<Self>, approver: String, due: SystemTime) -> durable::Result {
        if self.due.replace(due).is_some() {
            return Err(Failure::conflict("the expense was already submitted"));
        }
        self.approver = approver;
        cx.me().decide(false).at(due).named("due");
        Ok(())
    }

    pub fn decide(&mut self, cx: &Cx<Self>, is_approved: bool) -> durable::Result {
        if self.due.is_none() || self.status != Status::Open {
            return Err(Failure::conflict("the expense is not open"));
        }
        self.status = if is_approved { Status::Approved } else { Status::Rejected };
        cx.cancel("due");
        Ok(())
    }
}

#[test]
fn inbox_has_the_open_expenses_by_urgency() {
    const HOUR: std::time::Duration = std::time::Duration::from_secs(3600);
    super::app().test(async |app| {
        for (key, hours) in [("taxi", 9), ("lunch", 1), ("hotel", 5), ("train", 7)] {
            app.get::<Expense>(key).submit("ada".into(), app.now() + hours * HOUR).await?;
        }
        app.get::<Expense>("train").decide(true).await?;
        app.pass(2 * HOUR).await;
        let open = app.find(INBOX, ("ada".into(), Status::Open)).limit(50).await?;
        assert!(open.items.iter().map(|(key, _)| key).eq(["hotel", "taxi"]));
        Ok(())
    });
}
