//! Events, presence and ticks.

use durable::prelude::*;
use durable::{Position, Update};
use futures_util::future::try_join_all;
use futures_util::{FutureExt as _, StreamExt as _};
use serde::{Deserialize, Serialize};
use serde_json::json;

use super::program::{
    Game, HOUR, MILLISECOND, Refusal, Room, RoomEvent, SECOND, line, next, test, until_snapshot,
    variables,
};

#[test]
fn subscriber_gets_missed_events_then_the_snapshot_then_later_events() {
    test(async |office, _| {
        for (key, room) in
            [("node", office.get::<Room>("node")), ("http", office.http().get::<Room>("http"))]
        {
            let (_, _, start, is_resumed) =
                until_snapshot(&mut room.join("ada".into()).await?).await;
            assert!(!is_resumed);
            room.say("ü \"\n\r\u{2028}data: x".into(), 70).await?;
            room.say("fail".into(), 1).await.unwrap_err();
            room.type_key().await?;
            let mut chat = room.join("ada".into()).after(start).await?;
            room.say("later".into(), 1).await?;
            room.type_key().await?;
            let (missed, lines, _, is_resumed) = until_snapshot(&mut chat).await;
            assert_eq!((missed, lines, is_resumed), (Vec::from_iter(1..=70), 70, true), "{key}");
            assert_eq!(line(&mut chat).await, 71);
            assert_eq!(
                next(&mut chat).await?,
                Update::Event { value: RoomEvent::Typing, position: None }
            );

            office.restart().await;
            room.say("away".into(), 2).await?;
            let mut missed = until_snapshot(&mut chat).await.0;
            while missed.len() < 2 {
                missed.push(line(&mut chat).await);
            }
            assert_eq!(missed, [72, 73], "{key}");
            assert_eq!(room.online().await?, [("ada".to_owned(), 1)], "{key}");
        }
        Ok(())
    });
}

#[test]
fn position_is_invalid_after_expiry_or_deletion_or_from_elsewhere() {
    test(async |office, _| {
        let room = office.get::<Room>("a");
        let resume = async |after: Position| {
            let (missed, _, _, is_resumed) =
                until_snapshot(&mut room.join("ada".into()).after(after).await.unwrap()).await;
            (missed.len(), is_resumed)
        };
        let last = async |key| office.events::<Room>(key).limit(1).await.unwrap()[0].0;
        room.say("a".into(), 200).await?;
        let position = last("a").await;
        room.say("a".into(), 100).await?;
        assert_eq!(resume(position).await, (100, true));
        room.say("a".into(), 1).await?;
        assert_eq!(resume(position).await, (0, false));
        office.settle().await;
        assert_eq!(variables(&office, "events/").await.len(), 102);

        let position = last("a").await;
        let other_writer =
            format!("{}0", position.to_string().strip_suffix(|_| true).unwrap()).parse().unwrap();
        assert_eq!(resume(other_writer).await, (0, other_writer == position));
        office.get::<Room>("b").say("b".into(), 301).await?;
        assert_eq!(resume(last("b").await).await, (0, false));
        room.erase().await?;
        assert_eq!(office.events::<Room>("a").await?, []);
        room.say("a".into(), 302).await?;
        assert_eq!(resume(position).await, (0, false));
        office.pass(200 * SECOND).await;
        assert_eq!(variables(&office, "events/room/a/").await.len(), 101);
        assert_eq!(variables(&office, "obsolete/").await, [""; 0]);
        Ok(())
    });
}

#[test]
fn events_are_listed_in_pages_in_both_directions() {
    test(async |office, _| {
        office.get::<Room>("a").say("a".into(), 130).await?;
        let number = |(_, event): &(Position, RoomEvent)| {
            if let RoomEvent::Said(number, _) = event { *number } else { 0 }
        };
        let range = |events: &[_]| (events.first().map(number), events.len());
        let latest = office.events::<Room>("a").limit(70).await?;
        assert_eq!(range(&latest), (Some(61), 70));
        let earlier = office.events::<Room>("a").before(latest[0].0).limit(70).await?;
        assert_eq!(range(&earlier), (Some(31), 30));
        assert_eq!(office.events::<Room>("a").before(earlier[0].0).await?, []);
        assert_eq!(range(&office.events::<Room>("a").after(None).limit(5).await?), (Some(31), 5));
        assert_eq!(office.events::<Room>("a").after(earlier[29].0).await?, latest);
        office.get::<Room>("a").say("a".into(), 2).await?;
        assert_eq!(office.events::<Room>("a").after(earlier[0].0).await.unwrap_err().status(), 410);
        assert_eq!(office.events::<Room>("a").limit(1001).await.unwrap_err().status(), 400);
        for _ in 0..3 {
            office.get::<Room>("large").say("x".repeat(1 << 20), 2).await?;
        }
        assert_eq!(range(&office.events::<Room>("large").await?), (Some(3), 4));
        Ok(())
    });
}

#[test]
fn refusal_stores_nothing_and_deletion_ends_the_stream() {
    test(async |office, _| {
        for room in [office.get::<Room>("node"), office.http().get::<Room>("http")] {
            let failure = room.join("mallory".into()).await.unwrap_err();
            assert_eq!(
                (failure.status(), failure.details()),
                (403, Some(Refusal::Banned { name: "mallory".into() }))
            );
            assert_eq!(room.leave_later().await.unwrap_err().status(), 500);
            let mut chat = room.join("ada".into()).await?;
            assert_eq!(room.online().await?.len(), 1);
            until_snapshot(&mut chat).await;
            let (said, erased) = tokio::join!(room.say("last".into(), 1).into_future(), async {
                room.online().await?;
                room.erase().await
            });
            said.and(erased)?;
            assert_eq!(line(&mut chat).await, 1);
            assert_eq!(next(&mut chat).await.unwrap_err().status(), 410);
            assert!(chat.next().await.is_none());
        }
        office.pass(60 * SECOND).await;
        assert_eq!(
            [variables(&office, "pending/").await, variables(&office, "entities/room/").await],
            [[""; 0]; 2]
        );
        Ok(())
    });
}

#[test]
fn disconnect_posts_run_once_also_if_no_client_returns() {
    test(async |office, _| {
        let room = office.get::<Room>("a");
        let mut chats =
            try_join_all((0..300).map(|number| room.join((number % 2).to_string()).into_future()))
                .await?;
        chats.truncate(201);
        office.pass(HOUR / 30).await;
        assert_eq!(room.online().await?, [("0".to_owned(), 101), ("1".to_owned(), 100)]);
        assert_eq!(json!(office.store().history("room", "a").await)["subscribers"], 201);
        // The clients do not poll their streams, so they do not reconnect.
        office.restart().await;
        assert_eq!(office.store().read::<Room>("a").await.unwrap().unwrap().online.len(), 0);
        assert_eq!(
            [variables(&office, "pending/").await, variables(&office, "work/").await],
            [[""; 0]; 2]
        );
        Ok(())
    });
}

#[test]
fn named_disconnect_post_is_replaced_by_a_return() {
    test(async |office, _| {
        let room = office.get::<Room>("a");
        let first = room.linger("ada".into()).await?;
        let second = room.linger("ada".into()).await?;
        drop(first);
        office.pass(100 * SECOND).await;
        drop(room.linger("ada".into()).await?);
        office.pass(100 * SECOND).await;
        assert_eq!(room.online().await?.len(), 1, "an older connection is still open");
        drop(second);
        office.pass(50 * SECOND).await;
        let third = room.linger("ada".into()).await?;
        office.pass(100 * SECOND).await;
        drop(third);
        office.pass(59 * SECOND).await;
        assert_eq!(room.online().await?.len(), 1);
        office.pass(2 * SECOND).await;
        assert_eq!(room.online().await?.len(), 0);
        Ok(())
    });
}

#[test]
fn slow_subscriber_is_disconnected_and_misses_no_stored_event() {
    test(async |office, _| {
        let room = office.get::<Room>("a");
        let (mut slow, mut quick) =
            (room.join("slow".into()).await?, room.join("quick".into()).await?);
        until_snapshot(&mut slow).await;
        until_snapshot(&mut quick).await;
        for number in 1..=20 {
            room.say("x".repeat(300_000), 1).await?;
            assert_eq!(line(&mut quick).await, number);
        }
        office.settle().await;
        assert_eq!(room.online().await?, [("quick".to_owned(), 1)]);
        let (lines, _, _, is_resumed) = until_snapshot(&mut slow).await;
        assert_eq!((lines, is_resumed), (Vec::from_iter(1..=20), true));
        assert_eq!(room.say("x".repeat(2 << 20), 1).await.unwrap_err().status(), 507);
        Ok(())
    });
}

#[test]
fn entity_refuses_its_ten_thousand_and_first_subscriber() {
    test(async |office, _| {
        let watch = || office.get::<Room>("a").watch(Vec::new(), None).into_future();
        let mut all = try_join_all((0..10_000).map(|_| watch())).await?;
        let failure = watch().await.unwrap_err();
        assert!(failure.status() == 503 && failure.message().contains("10,000"), "{failure:?}");
        all.pop();
        watch().await.map(drop)
    });
}

#[test]
fn ticks_run_while_there_are_subscribers_and_write_nothing() {
    test(async |office, _| {
        let game = office.get::<Game>("a");
        game.jump(0).await?;
        let mut frames = game.play().await?;
        office.settle().await;
        let stored = office.store().storage().entries_of("entities/").await.unwrap();
        office.pass(SECOND).await;
        game.jump(100).at_most_once().await?;
        office.http().get::<Game>("a").jump(100).at_most_once().await?;
        assert_eq!(office.store().storage().entries_of("entities/").await.unwrap(), stored);
        let received = std::iter::from_fn(|| frames.next().now_or_never()).count();
        assert_eq!((received, game.state().await?), (21, (0, 220)));

        game.score_and_fail().await.unwrap_err();
        drop(frames);
        office.pass(10 * MILLISECOND).await;
        office.pass(SECOND).await;
        assert_eq!(game.state().await?, (0, 1220), "an `Err` does not undo a transient field");
        office.restart().await;
        assert_eq!(game.state().await?, (0, 0));
        assert_eq!(game.jump(1).key("a").at_most_once().await.unwrap_err().status(), 400);
        Ok(())
    });
}

#[derive(Default, Serialize, Deserialize)]
struct Forgetful {
    cache: u8,
}

#[entity(transient(cache))]
impl Forgetful {}

#[test]
#[should_panic(expected = "the transient field `cache` of forgetful is stored")]
fn transient_field_must_be_skipped() {
    App::new("a").entity::<Forgetful>().test(async |_| Ok(()));
}
