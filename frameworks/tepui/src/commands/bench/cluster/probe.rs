//! The actor that sends and receives the messages on one machine.

use std::time::Duration;

use anyhow::{Result, ensure};
use libproc::{AsyncContext, Blob, Pid, actor};
use measure::{Load, Measurement};
use serde::{Deserialize, Serialize};

/// Maximum bytes in flight. A connection has no more in transit.
const WINDOW: u64 = 8 << 20;
/// Maximum time for a reply.
const TIMEOUT: Duration = Duration::from_secs(10);
/// Default number of messages in flight.
const IN_FLIGHT: u64 = 64;
/// Maximum number of messages in flight.
const IN_FLIGHT_MAX: u64 = 10_000;
/// Number of round trips whose messages may be in flight at a fixed rate. More would time out on a slow link.
const PACED_TRIPS: f64 = 4.0;
/// Number of round trips in the warm-up, so that it outlasts TCP's slow start.
const WARM_UP_TRIPS: u32 = 20;
/// Maximum duration to which a long round trip extends the warm-up.
const WARM_UP_MAX: Duration = Duration::from_secs(5);

/// The load on each direction.
#[derive(Debug, Clone, Copy, clap::Args, Serialize, Deserialize)]
pub(super) struct Settings {
    /// Size of each message, such as 100 or 64KB. Replies are empty
    #[arg(long, value_name = "SIZE", default_value_t = 4096, value_parser = size)]
    pub(super) bytes: u64,
    /// Maximum number of messages that await their reply [default: 64, more if --rate needs it, and at most 8 MiB]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..=IN_FLIGHT_MAX))]
    in_flight: Option<u64>,
    /// Send only this many messages per second. Latencies then count from when messages were due
    #[arg(long, value_name = "PER SECOND", value_parser = clap::value_parser!(u64).range(1..=10_000_000))]
    rate: Option<u64>,
    /// Minimum duration of each round, and of the warm-up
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
        let (bytes, in_flight) = (self.bytes, self.in_flight.unwrap_or(1));
        ensure!(bytes <= WINDOW, "--bytes must be at most 8MB, which a connection has in transit");
        ensure!(
            bytes.saturating_mul(in_flight) <= WINDOW,
            "--bytes={bytes} times --in-flight={in_flight} exceeds the 8 MiB that a connection has in transit: \
             lower one of them"
        );
        Ok(())
    }

    fn in_flight(&self, round_trip: Duration) -> usize {
        let needed = self.rate.unwrap_or(0) as f64 * round_trip.as_secs_f64() * PACED_TRIPS;
        let default =
            (needed as u64).clamp(IN_FLIGHT, IN_FLIGHT_MAX).min(WINDOW / self.bytes.max(1));
        self.in_flight.unwrap_or(default) as usize
    }

    /// Returns the loads under which the latency and the rate are measured, given the round trip of the idle link.
    pub(super) fn loads(&self, round_trip: Duration) -> [Load; 2] {
        let (time, in_flight) = (Duration::from_secs_f64(self.seconds), self.in_flight(round_trip));
        let warm_up = (round_trip * WARM_UP_TRIPS).min(WARM_UP_MAX).max(time);
        let loads = match self.rate {
            Some(rate) => [Load::per_second(rate).max_in_flight(in_flight); 2],
            None => [1, in_flight].map(Load::in_flight),
        };
        loads.map(|it| {
            it.warm_up(warm_up).round_time(time).rounds(self.rounds as usize).timeout(TIMEOUT)
        })
    }

    /// Returns the maximum time for one direction.
    pub(super) fn time_limit(&self) -> Duration {
        (Duration::from_secs_f64(self.seconds) + TIMEOUT) * 2 * (self.rounds + 4)
    }
}

/// The results of one direction.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) struct Measured {
    pub(super) round_trip: Measurement,
    pub(super) throughput: Measurement,
}

impl Measured {
    /// Returns the median round trip, in nanoseconds.
    pub(super) fn latency(&self) -> f64 {
        self.round_trip.latency.at(0.5) as f64
    }

    /// Keeps the lower latency and the higher rate of two results.
    pub(super) fn keep_better(&mut self, other: Measured) {
        if other.latency() < self.latency() {
            self.round_trip = other.round_trip;
        }
        if other.throughput.rate() > self.throughput.rate() {
            self.throughput = other.throughput;
        }
    }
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
        // Each of these rounds has one message. The first can include the time to connect.
        let pings = Load::in_flight(1)
            .warm_up(Duration::ZERO)
            .rounds(3)
            .round_time(Duration::from_nanos(1));
        let idle = pings
            .timeout(TIMEOUT)
            .run(&name, || cx.node().at(&peer).receive(Blob::default()))
            .await?;
        let [first, second] = settings.loads(Duration::from_nanos(idle.latency.at(0.0)));
        let round_trip = first.run(&name, send).await?;
        let throughput =
            if second == first { round_trip.clone() } else { second.run(&name, send).await? };
        Ok(Measured { round_trip, throughput })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const DEFAULT: Settings =
        Settings { bytes: 4096, in_flight: None, rate: None, seconds: 0.2, rounds: 3 };

    #[test]
    fn default_number_in_flight_adapts_to_size_and_rate() {
        for (bytes, rate, in_flight, expected) in [
            (0, None, None, 64),
            (1 << 20, None, None, 8),
            (100, Some(2000), None, 640),
            (1 << 20, Some(2000), None, 8),
            (100, Some(2000), Some(5), 5),
        ] {
            let settings = Settings { bytes, rate, in_flight, ..DEFAULT };
            settings.check().expect("the settings are valid");
            assert_eq!(settings.in_flight(Duration::from_millis(80)), expected);
        }
        assert!(Settings { bytes: WINDOW + 1, ..DEFAULT }.check().is_err());
    }

    #[test]
    fn warm_up_grows_with_the_round_trip_up_to_a_limit() {
        for times in [[1, 200], [80, 1600], [900, 5000]] {
            let [round_trip, warm_up] = times.map(Duration::from_millis);
            let loads = DEFAULT.loads(round_trip);
            assert_eq!(loads, loads.map(|it| it.warm_up(warm_up)));
        }
    }
}
