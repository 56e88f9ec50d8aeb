//! Commands on a program with a simulated clock. All requests and answers are encoded, as on their way to a host.
#![allow(unreachable_pub, reason = "`pub` lets clients call a method")]

use std::cell::RefCell;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::*;
use crate::prelude::*;

#[derive(Default, Serialize, Deserialize)]
struct Desk {
    note: String,
}

#[entity]
impl Desk {
    pub fn write(&mut self, note: String) {
        self.note = note;
    }

    pub fn begin(&self, cx: &Cx<Self>) {
        cx.post::<Desk>("bob").refuse();
        cx.post::<Desk>("bob").refuse();
        cx.me().charge();
    }

    fn refuse(&self) -> crate::Result {
        Err(Failure::conflict("closed"))
    }

    #[step]
    async fn charge(_step: Step) -> crate::Result {
        Err(Failure::new(503, "down"))
    }
}

struct Encoded(Admin);

impl Answers for Encoded {
    fn ask(&self, request: Request) -> LocalBoxFuture<'_, Answer> {
        Box::pin(async move {
            let request = wire::encode_request(&request);
            wire::decode_answer(&self.0.serve_operator(request.as_bytes()).await.into())
        })
    }
}

/// Keeps the last line.
struct Screen<'a> {
    last: &'a RefCell<String>,
    agrees: bool,
}

impl Console for Screen<'_> {
    type Error = AdminError;

    fn line(&self, text: &str) -> Answer<()> {
        self.last.replace(text.to_owned());
        Ok(())
    }

    fn json(&self, json: &Value) -> Answer<()> {
        self.line(&json.to_string())
    }

    fn note(&self, _: &str) {}

    fn confirm(&self, _: &str) -> Answer<bool> {
        Ok(self.agrees)
    }
}

#[test]
fn decisions_apply_only_to_the_selected_and_confirmed_rows() {
    App::new("office").entity::<Desk>().test(async |test| {
        let program = Encoded(Admin::of_replicas("office", test.store()));
        let (all, last) = (Selection::new(Scope::Work(None), 10), RefCell::default());
        let rows = async || ask!(program, Request::Waiting(all.clone()) => Waiting).unwrap().rows;
        let resolve = async |selection: &Selection, decision, agrees| {
            let terminal = Terminal::new("office", &program, Screen { last: &last, agrees });
            let resolved = terminal.resolve(selection.clone(), decision, Detail::Counts).await;
            test.settle().await;
            resolved.map(|()| last.take())
        };
        test.get::<Desk>("ada").begin().await?;
        test.pass(Duration::from_secs(20)).await;
        assert_eq!(resolve(&all, Decision::Drop, false).await, Err(AdminError::Declined));

        let id = rows().await.iter().find(|row| row.entity.key == "bob").unwrap().id();
        let one = Selection { row: Some(id.clone()), ..all.clone() };
        assert_eq!(resolve(&one, Decision::Drop, true).await.unwrap(), "deleted 1 failed post");
        assert_eq!(resolve(&one, Decision::Drop, true).await, Err(AdminError::NoRow(id.clone())));
        let stale =
            Request::Resolve { selection: all.clone(), rows: vec![id], decision: Decision::Drop };
        assert_eq!(program.ask(stale).await, Ok(Reply::Resolved(vec![Resolved::Changed])));

        assert_eq!(
            resolve(&all, Decision::Retry, false).await.unwrap(),
            "retried 1 failed post\nretried 1 step"
        );
        test.pass(Duration::from_secs(20)).await;
        let posts = Selection::new(Scope::FailedPosts(None), 10);
        assert_eq!(resolve(&posts, Decision::Drop, true).await.unwrap(), "deleted 1 failed post");
        assert_eq!(rows().await.iter().map(Row::described).collect::<Vec<_>>(), ["step Charge"]);

        let attempts = rows().await[0].attempts;
        let own = Terminal::new("office", &program, Screen { last: &last, agrees: false });
        own.waiting_lines(all.clone(), Some(Decision::Drop)).await.unwrap();
        let line = last.take();
        assert!(
            line.starts_with(&format!("desk/ada step Charge: {attempts} attempts, ")),
            "{line}"
        );
        assert!(line.ends_with(" (dropped by the next start)"), "{line}");
        Ok(())
    });
}

#[test]
fn backup_arrives_in_parts_and_expires_when_it_is_abandoned() {
    App::new("office").entity::<Desk>().test(async |test| {
        for key in ["a", "b", "c"] {
            test.get::<Desk>(key).write("\n".repeat(400_000)).await?;
        }
        let program = Encoded(Admin::of_replicas("office", test.store()));
        let file = tempfile::NamedTempFile::new().unwrap();
        let saved = save(&program, file.as_file(), async |_, _| Ok(false)).await.unwrap();
        assert_eq!(saved.check_complete(), Ok(()));
        let entries = entities::Snapshot::read(file.path()).unwrap().entries;
        assert!(entries.iter().map(|entry| entry.value.len()).sum::<usize>() > 1_200_000);

        let first = program.ask(Request::Backup { id: None, attaches: true }).await;
        let Ok(Reply::Backup { id, .. }) = first else { panic!("{first:?}") };
        tokio::time::sleep(Duration::from_secs(121)).await;
        assert_eq!(
            program.ask(Request::Backup { id: Some(id), attaches: true }).await.err(),
            Some(AdminError::BackupExpired)
        );
        Ok(())
    });
}

#[test]
fn token_of_clients_allows_only_what_the_page_offers() {
    App::new("office").entity::<Desk>().test(async |test| {
        let (admin, entity) =
            (Admin::of_replicas("office", test.store()), || "desk/a".parse().unwrap());
        let timers = Scope::Timers { kind: "desk".to_owned(), method: "charge".to_owned() };
        let drop = |scope| Request::Resolve {
            selection: Selection::new(scope, 1),
            rows: Vec::new(),
            decision: Decision::Drop,
        };
        for (request, is_allowed) in [
            (Request::Kinds, true),
            (drop(Scope::Work(None)), true),
            (drop(timers), false),
            (Request::Export(entity()), false),
            (Request::Delete(entity()), false),
            (Request::RaiseLevel, false),
            (Request::Token, false),
            (Request::RotateToken { overlap: Default::default() }, false),
            (Request::Backup { id: None, attaches: true }, false),
        ] {
            let answer = admin.serve_client(wire::encode_request(&request).as_bytes()).await;
            let refusal = (!is_allowed).then_some(AdminError::OnlyOperators);
            assert_eq!(wire::decode_answer(&answer.into()).err(), refusal, "{request:?}");
        }
        Ok(())
    });
}
