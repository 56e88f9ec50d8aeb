//! A benchmark: one large call beside a raw socket between the same processes, and small calls during it.
//!
//! Usage: `large-call [MIB] [ROUNDS]`, with `TEPUI_MASTER` set. The defaults are 256 MiB and five rounds.

#![allow(missing_docs, unreachable_pub, reason = "as a user writes it")]

use std::io::{Read as _, Write as _};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::time::{Duration, Instant};

use actors::app::*;
use actors::libproc::Blob;

/// Returns the most memory that this process has used, in bytes.
fn peak_memory() -> Option<f64> {
    let status = std::fs::read_to_string("/proc/self/status").ok()?;
    let kib = status.split("VmHWM:").nth(1)?.split_whitespace().next()?;
    Some(kib.parse::<f64>().ok()? * 1024.0)
}

struct Receiver;

#[actor]
impl Receiver {
    #[spawn]
    fn new() -> Self {
        Self
    }

    pub fn receive(&self, data: Blob) -> usize {
        data.len()
    }

    /// Opens a socket that reads this number of bytes into new memory, like a call, and confirms them.
    pub fn listen(&self, cx: &mut Context<Self>, bytes: usize) -> Result<SocketAddr, Failure> {
        let listener = TcpListener::bind((cx.node().address().ip(), 0))?;
        let address = listener.local_addr()?;
        std::thread::spawn(move || {
            let (mut stream, _) = listener.accept()?;
            stream.read_exact(&mut vec![0; bytes])?;
            stream.write_all(&[1])
        });
        Ok(address)
    }

    pub fn peak(&self) -> Option<f64> {
        peak_memory()
    }
}

fn percentile(times: &mut [Duration], percent: usize) -> Duration {
    times.sort();
    times[times.len() * percent / 100]
}

fn main() -> actors::Result {
    let number =
        |position, default| std::env::args().nth(position).map_or(Ok(default), |word| word.parse());
    let (mib, rounds): (usize, usize) = (number(1, 256)?, number(2, 5)?.max(1));
    let host = Resources::new().cpus(2.0).mem_mib(3 * mib as u64 + 256);
    Program::new("large-call").actor::<Receiver>().host_size(host).run(async |cluster| {
        // Both actors are on one host, so their calls share a connection.
        let large = cluster.spawn_actor(Receiver::remote()).await?;
        let small = cluster.spawn_actor(Receiver::remote()).await?;
        assert_eq!(large.address(), small.address());
        let data = Blob::from(vec![7; mib << 20]);
        let (mut raw, mut calls, mut beside) = (Vec::new(), Vec::new(), Vec::new());
        for _ in 0..rounds {
            let mut stream = TcpStream::connect(cluster.at(&large).listen(data.len()).await??)?;
            let begun = Instant::now();
            stream.write_all(&data)?;
            stream.read_exact(&mut [0])?;
            raw.push(begun.elapsed());

            let (begun, call) =
                (Instant::now(), cluster.at(&large).receive(data.clone()).into_future());
            let call =
                tokio::spawn(async move { call.await.map(|length| (length, begun.elapsed())) });
            while !call.is_finished() {
                let begun = Instant::now();
                cluster.at(&small).receive(Blob::default()).await?;
                beside.push(begun.elapsed());
                tokio::time::sleep(Duration::from_millis(10)).await;
            }
            let (length, time) = call.await??;
            assert_eq!(length, data.len());
            calls.push(time);
        }
        let (raw, call) = (percentile(&mut raw, 50), percentile(&mut calls, 50));
        println!(
            "{mib} MiB: call {call:.2?}, raw socket {raw:.2?}, ratio {:.2}",
            call.div_duration_f64(raw)
        );
        println!("{} small calls meanwhile: p99 {:.1?}", beside.len(), percentile(&mut beside, 99));
        let peaks = [peak_memory(), cluster.at(&large).peak().await?];
        let [caller, host] = peaks.map(|peak| peak.unwrap_or(f64::NAN) / data.len() as f64);
        println!("peak memory, divided by the size: caller {caller:.2}, host {host:.2}");
        Ok(())
    })
}
