//! A fake language model with one tool. A real one would be an HTTP client with the same two functions.

use std::time::Duration;

use futures_util::stream::{Stream, StreamExt as _, iter};
use tokio::time::sleep;

/// Begins an answer that asks for a tool.
pub const TOOL: &str = "TOOL:";

pub struct Model;

impl Model {
    /// Streams the answer to a conversation, word by word.
    pub fn complete(&self, lines: &[String]) -> impl Stream<Item = String> + use<> {
        let last = lines.last().map_or("", String::as_str);
        let answer = match last.strip_prefix("count ") {
            Some(text) => format!("I need a tool for that. {TOOL}{text}"),
            None => {
                format!("This conversation has {} lines, and the last one is: {last}", lines.len())
            }
        };
        let words: Vec<String> = answer.split_inclusive(' ').map(str::to_owned).collect();
        iter(words).then(|word| async move {
            sleep(Duration::from_millis(150)).await;
            word
        })
    }

    /// Counts words. A tool with an effect would pass the idempotency key on.
    pub async fn run(&self, input: &str, _idempotency_key: &str) -> String {
        sleep(Duration::from_secs(1)).await;
        format!("{} words", input.split_whitespace().count())
    }
}
