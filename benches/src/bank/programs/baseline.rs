//! The bank without tepui. It listens on `ADDRESS`, and uses the database in `DATABASE_URL`, or else appends to a file.
//!
//! The file is never read or compacted, and idempotency keys never expire, so a real server would do more work.

use std::collections::HashMap;
use std::io::Write as _;
use std::sync::Arc;

use anyhow::{Context as _, Result};
use axum::Json;
use axum::extract::{Path, State};
use axum::http::{HeaderMap, StatusCode};
use axum::routing::post;
use axum::serve::ListenerExt as _;
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};
use tokio::sync::{Mutex, oneshot};

/// Size of the connection pool.
const CONNECTIONS: usize = 16;
const SCHEMA: &str = "
    CREATE TABLE account (key text PRIMARY KEY, total int8 CHECK (total >= 0)) WITH (fillfactor = 80);
    CREATE TABLE reply (id text PRIMARY KEY, total int8)";
const CREDIT: &str = "INSERT INTO account VALUES ($1, $2) ON CONFLICT (key) DO UPDATE SET total = account.total + $2 RETURNING total";
const DEBIT: &str = "UPDATE account SET total = total - $2 WHERE key = $1 RETURNING total";

#[derive(serde::Deserialize)]
struct Body {
    amount: u32,
    to: Option<String>,
}

struct Call {
    key: String,
    amount: i64,
    /// `None`: a deposit.
    to: Option<String>,
    /// The idempotency key.
    id: Option<String>,
    /// Dropped if the call is refused.
    reply: oneshot::Sender<i64>,
}

async fn handle(
    State(calls): State<UnboundedSender<Call>>,
    Path(key): Path<String>,
    headers: HeaderMap,
    Json(Body { amount, to }): Json<Body>,
) -> Result<Json<i64>, StatusCode> {
    let id = headers.get("idempotency-key").map(|id| String::from_utf8_lossy(id.as_bytes()).into());
    let (reply, total) = oneshot::channel();
    let call = Call { key, amount: amount.into(), to, id, reply };
    calls.send(call).or(Err(StatusCode::INTERNAL_SERVER_ERROR))?;
    total.await.map(Json).or(Err(StatusCode::CONFLICT))
}

/// Applies all waiting calls in memory, and answers them after one flush.
fn serve_log(mut calls: UnboundedReceiver<Call>) -> Result<()> {
    let mut file = std::fs::File::create_new("bank.log")?;
    let (mut totals, mut replies) = (HashMap::<String, i64>::new(), HashMap::new());
    let mut batch = Vec::new();
    while calls.blocking_recv_many(&mut batch, usize::MAX) > 0 {
        let (mut records, mut answers) = (Vec::new(), Vec::new());
        for Call { key, amount, to, id, reply } in batch.drain(..) {
            if let Some(&total) = id.as_ref().and_then(|id| replies.get(id)) {
                answers.push((reply, total));
            } else if to.is_none() || totals.get(&key) >= Some(&amount) {
                writeln!(records, "{key:?} {amount} {to:?} {id:?}")?;
                let total = totals.entry(key).or_default();
                *total += if to.is_some() { -amount } else { amount };
                answers.push((reply, *total));
                replies.extend(id.zip(Some(*total)));
                if let Some(to) = to {
                    *totals.entry(to).or_default() += amount;
                }
            }
        }
        file.write_all(&records)?;
        file.sync_data()?;
        for (reply, total) in answers {
            let _ = reply.send(total); // fails if the client has disconnected
        }
    }
    Ok(())
}

async fn connect(url: &str) -> Result<tokio_postgres::Client> {
    let (client, connection) = tokio_postgres::connect(url, tokio_postgres::NoTls).await?;
    tokio::spawn(connection);
    Ok(client)
}

/// Runs one connection of the pool. A deposit is one prepared statement, and a transfer is a transaction.
async fn serve_database(url: String, calls: Arc<Mutex<UnboundedReceiver<Call>>>) -> Result<()> {
    let mut database = connect(&url).await?;
    let (credit, debit) = (database.prepare(CREDIT).await?, database.prepare(DEBIT).await?);
    let keyed = |sql| {
        format!(
            "WITH changed AS ({sql}) INSERT INTO reply SELECT $3, total FROM changed RETURNING total"
        )
    };
    let keyed_credit = database.prepare(&keyed(CREDIT)).await?;
    let keyed_debit = database.prepare(&keyed(DEBIT)).await?;
    loop {
        let Some(Call { key, amount, to, id, reply }) = calls.lock().await.recv().await else {
            return Ok(());
        };
        let change = async {
            let Some(to) = &to else {
                return match &id {
                    Some(id) => database.query_one(&keyed_credit, &[&key, &amount, id]).await,
                    None => database.query_one(&credit, &[&key, &amount]).await,
                };
            };
            // Rows are locked in the order of their keys, which prevents deadlocks.
            let transaction = database.transaction().await?;
            if *to < key {
                transaction.execute(&credit, &[to, &amount]).await?;
            }
            let row = match &id {
                Some(id) => transaction.query_one(&keyed_debit, &[&key, &amount, id]).await?,
                None => transaction.query_one(&debit, &[&key, &amount]).await?,
            };
            if *to >= key {
                transaction.execute(&credit, &[to, &amount]).await?;
            }
            transaction.commit().await.and(Ok(row))
        };
        let row = match change.await {
            Ok(row) => Some(row),
            Err(_) => database.query_opt("SELECT total FROM reply WHERE id = $1", &[&id]).await?,
        };
        if let Some(row) = row {
            let _ = reply.send(row.get(0)); // fails if the client has disconnected
        }
    }
}

#[tokio::main]
pub(crate) async fn main() -> Result<()> {
    let address = std::env::var("ADDRESS").context("set the variable ADDRESS")?;
    let ((sender, calls), mut tasks) = (unbounded_channel(), tokio::task::JoinSet::new());
    if let Ok(url) = std::env::var("DATABASE_URL") {
        connect(&url).await?.batch_execute(SCHEMA).await?;
        let calls = Arc::new(Mutex::new(calls));
        for _ in 0..CONNECTIONS {
            tasks.spawn(serve_database(url.clone(), calls.clone()));
        }
    } else {
        tasks.spawn_blocking(|| serve_log(calls));
    }
    let routes = axum::Router::new().route("/account/{key}/deposit", post(handle));
    let routes = routes.route("/account/{key}/transfer", post(handle)).with_state(sender);
    let listener = tokio::net::TcpListener::bind(address).await?;
    let listener = listener.tap_io(|socket| socket.set_nodelay(true).unwrap_or_default());
    tasks.spawn(async { Ok(axum::serve(listener, routes).await?) });
    tasks.join_next().await.context("no task is running")??
}
