//! Opens a subscription, and forwards its events.

use std::time::Duration;

use mesos_api::Message as _;
use mesos_api::recordio::RecordError;
use mesos_api::scheduler::{Call, Event};
use tokio::sync::mpsc;

use super::News;
use super::endpoint::Endpoint;
use super::event::{Heard, heard};
use super::exchange::{ENCODING, Trouble};
use super::records::{Opened, Records};
use crate::session::Input;

/// Number of missed heartbeats after which the stream counts as lost.
const HEARTBEATS_MISSED: u32 = 5;
/// Interval of heartbeats if the master does not name one.
const HEARTBEAT: Duration = Duration::from_secs(15);
/// Minimum time without events after which the stream counts as lost.
const SILENCE_MIN: Duration = Duration::from_secs(5);

/// The reason why a subscription failed or ended.
#[derive(Debug, thiserror::Error)]
pub(crate) enum End {
    #[error(transparent)]
    Trouble(#[from] Trouble),
    #[error("the master cannot accept frameworks at the moment: {0}")]
    Unready(String),
    #[error("the master refused the subscription: {0}")]
    Refused(String),
    #[error("the masters redirect to each other, and none leads")]
    Hops,
    #[error("the response has no header Mesos-Stream-Id")]
    NoStream,
    #[error("the stream broke: {0}")]
    Broken(hyper::Error),
    #[error("the response is not a RecordIO stream: {0}")]
    Records(#[from] RecordError),
    #[error("the master closed the stream")]
    Closed,
    #[error("the master sent nothing for {0:?}")]
    Silent(Duration),
}

/// Opens a subscription, and forwards its events until it ends or nobody receives them.
pub(super) async fn subscription(to: Endpoint, call: Call, news: mpsc::Sender<News>) -> End {
    let opened = to.open_stream(ENCODING.encode(&call)).await;
    let Opened { records, caller, peer } = match opened {
        Ok(opened) => opened,
        Err(end) => return end,
    };
    if caller.stream_id().is_none() {
        return End::NoStream;
    }
    let caller = Box::new(caller);
    if news.send(News::Opened { peer, caller }).await.is_err() {
        return End::Closed;
    }
    match events(records, &news).await {
        Ok(()) => End::Closed,
        Err(end) => end,
    }
}

/// Forwards events until the stream ends or nobody receives them.
async fn events(mut records: Records, news: &mpsc::Sender<News>) -> Result<(), End> {
    records.set_silence_max(HEARTBEAT * HEARTBEATS_MISSED);
    loop {
        let input = match read(&records.next_record().await?) {
            Ok(Heard::Nothing) => continue,
            Ok(Heard::Input(input)) => input,
            Ok(Heard::Subscribed(subscribed, interval)) => {
                let interval = interval.unwrap_or(HEARTBEAT);
                let silence = interval.saturating_mul(HEARTBEATS_MISSED);
                records.set_silence_max(silence.max(SILENCE_MIN));
                Input::Subscribed(subscribed)
            }
            Err(error) => {
                tracing::warn!(error, "invalid event from the master");
                continue;
            }
        };
        if news.send(News::Heard(Box::new(input))).await.is_err() {
            return Ok(());
        }
    }
}

fn read(record: &[u8]) -> Result<Heard, String> {
    let event = Event::from_protobuf(record).map_err(|fault| fault.text)?;
    heard(event).map_err(|unfit| unfit.to_string())
}
