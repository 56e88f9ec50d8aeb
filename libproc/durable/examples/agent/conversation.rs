//! One conversation: it streams the model's answer, asks before it runs a tool, and can be cancelled at any time.

use std::pin::pin;
use std::time::Duration;

use durable::prelude::*;
use durable::{Promise, ResponseError};
use futures_util::StreamExt as _;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::model::{Model, TOOL};

const DAY: Duration = Duration::from_secs(86_400);

#[derive(Debug, Clone, PartialEq, thiserror::Error, Serialize, Deserialize, JsonSchema)]
pub enum Refusal {
    #[error("the agent is busy")]
    Busy,
    #[error("no tool waits for approval")]
    NothingToApprove,
    #[error("the question was cancelled")]
    Cancelled,
}

impl ResponseError for Refusal {
    fn status(&self) -> u16 {
        409
    }
}

#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub enum AgentEvent {
    Line(String),
    /// Replaces the draft from this word on. A repeated attempt begins at 0, so no text appears twice.
    Draft {
        offset: usize,
        words: Vec<String>,
    },
    /// The input of the tool that waits for approval, if one does.
    Tool(Option<String>),
}

#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct Conversation {
    /// Missing if the subscriber has received all lines as events.
    pub lines: Option<Vec<String>>,
    pub draft: Vec<String>,
    pub tool: Option<String>,
}

#[derive(Default, Serialize, Deserialize)]
pub struct Agent {
    transcript: Vec<String>,
    /// `None`: the agent is idle.
    answer: Option<Promise<String, Refusal>>,
    /// `None`: no tool waits for approval.
    tool: Option<String>,
    #[serde(skip)]
    draft: Vec<String>,
}

#[entity(publishes = AgentEvent, transient(draft))]
impl Agent {
    /// Returns the final answer. A repeat with the same idempotency key waits for the same answer.
    pub fn ask(
        &mut self,
        cx: &Cx<Self>,
        prompt: String,
    ) -> Result<Promise<String, Refusal>, Refusal> {
        if self.answer.is_some() {
            return Err(Refusal::Busy);
        }
        self.next_turn(cx, prompt);
        cx.me().cancel().after(DAY).named("deadline");
        Ok(*self.answer.insert(cx.promise(DAY, Refusal::Cancelled)))
    }

    fn next_turn(&mut self, cx: &Cx<Self>, #[reply] line: String) {
        self.append(cx, line);
        cx.me().think().named("work").then(cx.me().thought());
    }

    #[step(timeout = "10m", concurrency = 5, cancellable)]
    async fn think(step: Step) -> durable::Result<String> {
        let (agent, mut words) = (step.entity::<Self>(), Vec::new());
        let mut answer = pin!(step.get::<Model>().complete(&agent.lines().await?));
        while let Some(word) = answer.next().await {
            agent.write_draft(words.len(), vec![word.clone()]).await?; // no commit
            words.push(word);
        }
        Ok(words.concat())
    }

    fn write_draft(&mut self, cx: &Cx<Self>, offset: usize, words: Vec<String>) {
        self.draft.splice(offset.., words.clone());
        cx.broadcast(AgentEvent::Draft { offset, words });
    }

    fn thought(&mut self, cx: &Cx<Self>, #[reply] text: String) {
        self.append(cx, text.clone());
        match text.split_once(TOOL) {
            Some((_, input)) => _ = self.set_tool(cx, Some(input.into())),
            None => self.finish(cx, Ok(text)),
        }
    }

    /// Runs the tool that waits.
    pub fn approve(&mut self, cx: &Cx<Self>) -> Result<(), Refusal> {
        let input = self.set_tool(cx, None).ok_or(Refusal::NothingToApprove)?;
        cx.me().run_tool(input).named("work").then(cx.me().next_turn());
        Ok(())
    }

    #[step(timeout = "2h", cancellable)]
    async fn run_tool(step: Step, input: String) -> durable::Result<String> {
        Ok(step.get::<Model>().run(&input, step.key()).await)
    }

    /// Ends the current question. No word and no result arrives after this.
    pub fn cancel(&mut self, cx: &Cx<Self>) {
        cx.cancel("work");
        self.set_tool(cx, None);
        self.write_draft(cx, 0, Vec::new());
        self.finish(cx, Err(Refusal::Cancelled));
    }

    pub fn lines(&self) -> Vec<String> {
        self.transcript.clone()
    }

    #[subscription]
    pub fn follow(&self, cx: &Cx<Self>) -> Conversation {
        Conversation {
            lines: (!cx.is_resumed()).then(|| self.lines()),
            draft: self.draft.clone(),
            tool: self.tool.clone(),
        }
    }
}

impl Agent {
    fn append(&mut self, cx: &Cx<Self>, line: String) {
        self.write_draft(cx, 0, Vec::new());
        self.transcript.push(line.clone());
        cx.publish(AgentEvent::Line(line));
    }

    /// Returns the input that has waited before.
    fn set_tool(&mut self, cx: &Cx<Self>, input: Option<String>) -> Option<String> {
        cx.broadcast(AgentEvent::Tool(input.clone()));
        std::mem::replace(&mut self.tool, input)
    }

    fn finish(&mut self, cx: &Cx<Self>, outcome: Result<String, Refusal>) {
        cx.cancel("deadline");
        if let Some(answer) = self.answer.take() {
            cx.resolve(answer, outcome);
        }
    }
}
