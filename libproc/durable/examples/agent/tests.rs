use std::time::Duration;

use super::app;
use super::conversation::{Agent, Refusal};

const SECOND: Duration = Duration::from_secs(1);

#[test]
fn question_with_a_tool_is_answered_once_despite_a_restart() {
    app().test(async |app| {
        let agent = app.get::<Agent>("ada");
        let answer = tokio::spawn(agent.ask("count these three words".into()).into_future());
        app.pass(SECOND / 2).await;
        assert_eq!(agent.ask("hello".into()).await?, Err(Refusal::Busy));
        app.restart().await;
        app.pass(20 * SECOND).await;
        agent.approve().await??;
        assert_eq!(
            answer.await.unwrap()??,
            "This conversation has 3 lines, and the last one is: 3 words"
        );
        assert_eq!(agent.lines().await?[1], "I need a tool for that. TOOL:these three words");
        Ok(())
    });
}

#[test]
fn cancelled_question_gets_no_answer() {
    app().test(async |app| {
        let agent = app.get::<Agent>("ada");
        let answer = tokio::spawn(agent.ask("hello".into()).into_future());
        app.pass(SECOND / 2).await;
        agent.cancel().await?;
        app.pass(20 * SECOND).await;
        assert_eq!(
            (answer.await.unwrap()?, agent.lines().await?.len()),
            (Err(Refusal::Cancelled), 1)
        );
        Ok(())
    });
}
