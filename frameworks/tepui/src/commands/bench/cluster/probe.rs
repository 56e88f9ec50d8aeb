//! The actor that sends and receives the messages on one machine.

use std::time::Duration;

use anyhow::{Result, ensure};
use libproc::{AsyncContext, Blob, Pid, actor};
use measure::{Load, Measurement};
use serde::{Deserialize, Serialize};

/// Maximum bytes in flight. A connection has no more in transit.
const WINDOW: u64 = 8 << 20;
/// Maximum time for the last replies of a round.
const DRAIN: Duration = Duration::from_secs(10);

/// The load on each direction.
#[derive(Debug, Clone, Copy, clap::Args, Serialize, Deserialize)]
pub(super) struct Settings {
    /// Size of each message, such as 100 or 64KB. Replies are empty
    #[arg(long, value_name = "SIZE", default_value_t = 4096, value_parser = size)]
    pub(super) bytes: u64,
    /// Maximum number of messages that await their reply
    #[arg(long, value_name = "N", default_value_t = 64, value_parser = clap::value_parser!(u32).range(1..=10_000))]
    in_flight: u32,
    /// Send only this many messages per second. Latencies then count from when messages were due
    #[arg(long, value_name = "PER SECOND", value_parser = clap::value_parser!(u64).range(1..=10_000_000))]
    rate: Option<u64>,
    /// Duration of each round, and of the warm-up
    #[arg(long, default_value_t = 0.2)]
    seconds: f64,
    /// Number of rounds for each figure
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u32).range(1..=1000))]
    rounds: u32,
}

fn size(text: &str) -> Result<u64, types::ParseError> {
    text.parse().or_else(|_| types::parse_bytes(text))
}

impl Settings {
    /// Checks the limits that the parser does not.
    pub(super) fn check(&self) -> Result<()> {
        ensure!(
            (0.001..=3600.0).contains(&self.seconds),
            "--seconds must be between 0.001 and 3600"
        );
        let Settings { bytes, in_flight, .. } = *self;
        ensure!(
            bytes.saturating_mul(in_flight.into()) <= WINDOW,
            "--bytes={bytes} times --in-flight={in_flight} exceeds the 8 MiB that a connection has in transit: \
             lower one of them"
        );
        Ok(())
    }

    /// Returns the loads under which the latency and the rate are measured.
    pub(super) fn loads(&self) -> [Load; 2] {
        let (time, in_flight) = (Duration::from_secs_f64(self.seconds), self.in_flight as usize);
        let loads = match self.rate {
            Some(rate) => [Load::per_second(rate).max_in_flight(in_flight); 2],
            None => [1, in_flight].map(Load::in_flight),
        };
        loads
            .map(|it| it.warm_up(time).round_time(time).rounds(self.rounds as usize).timeout(DRAIN))
    }

    /// Returns the maximum time for one direction.
    pub(super) fn time_limit(&self) -> Duration {
        (Duration::from_secs_f64(self.seconds) + DRAIN) * 2 * (self.rounds + 2)
    }
}

/// The results of one direction.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) struct Measured {
    pub(super) round_trip: Measurement,
    pub(super) throughput: Measurement,
}

pub(super) struct Probe;

#[actor]
impl Probe {
    #[spawn]
    pub(super) fn new() -> Self {
        Probe
    }

    pub(super) fn receive(&self, payload: Blob) {
        drop(payload);
    }

    /// Measures the direction to `peer`. Messages are not repeated, so a broken link fails the measurement.
    pub(super) async fn measure(
        &mut self,
        cx: &AsyncContext<Self>,
        name: String,
        peer: Pid<ProbeProtocol>,
        settings: Settings,
    ) -> Result<Measured, measure::Error> {
        // Random bytes cannot be compressed by a tunnel.
        let mut bytes = vec![0_u8; settings.bytes as usize];
        rand::fill(&mut bytes[..]);
        let payload = Blob::from(bytes);
        let send = || cx.node().at(&peer).receive(payload.clone());
        let [first, second] = settings.loads();
        let round_trip = first.run(&name, send).await?;
        let throughput =
            if second == first { round_trip.clone() } else { second.run(&name, send).await? };
        Ok(Measured { round_trip, throughput })
    }
}
