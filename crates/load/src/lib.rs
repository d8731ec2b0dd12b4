//! Closed-loop load: each client sends its next request as soon as it has the reply to the last one. Shows the rate
//! meanwhile.
#![warn(missing_docs)]

use std::{
    future::Future,
    io::IsTerminal as _,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use anyhow::Context;
use hdrhistogram::Histogram;
use indicatif::{ProgressBar, ProgressFinish, ProgressStyle};
use tokio::{task::JoinSet, time::Instant};

/// The work that one client repeats.
pub trait Client: Send + 'static {
    /// Runs one cycle. When it returns, the server has acknowledged every write in it.
    fn cycle(&mut self) -> impl Future<Output = anyhow::Result<()>> + Send;

    /// Gives back everything that the client still holds, after its last cycle.
    fn end(self) -> impl Future<Output = anyhow::Result<()>> + Send
    where
        Self: Sized,
    {
        async { Ok(()) }
    }
}

/// How long to run.
#[derive(Clone, Copy, Debug)]
pub struct Span {
    /// Time before the measurement starts.
    pub warm_up: Duration,
    /// Time of the measurement.
    pub measured: Duration,
}

/// Results of a run.
#[derive(Clone, Copy, Debug)]
pub struct Report {
    /// Number of clients.
    pub clients: usize,
    /// Cycles per second, of all clients together.
    pub per_second: f64,
    /// Median duration of a cycle in µs. The other percentiles follow.
    pub p50_us: u64,
    #[expect(missing_docs, reason = "as above")]
    pub p90_us: u64,
    #[expect(missing_docs, reason = "as above")]
    pub p99_us: u64,
    #[expect(missing_docs, reason = "as above")]
    pub max_us: u64,
}

/// Runs `clients` until the span is over. If any client fails, the run fails.
///
/// # Errors
/// The first error of any client.
pub async fn run<C: Client>(name: &str, clients: Vec<C>, span: Span) -> anyhow::Result<Report> {
    let count = clients.len();
    let label = format!("{name}, {count} client{}", if count == 1 { "" } else { "s" });
    let done = Arc::new(AtomicU64::new(0));
    let start = Instant::now() + span.warm_up;
    let end = start + span.measured;
    let mut tasks = JoinSet::new();
    for client in clients {
        tasks.spawn(drive(client, start, end, Arc::clone(&done)));
    }
    let mut all = histogram()?;
    let work = async {
        while let Some(task) = tasks.join_next().await {
            all += task?.with_context(|| label.clone())?;
        }
        anyhow::Ok(())
    };
    tokio::select! {
        worked = work => worked?,
        () = show(&label, &done, span) => {}
    }
    Ok(Report {
        clients: count,
        per_second: all.len() as f64 / span.measured.as_secs_f64(),
        p50_us: all.value_at_quantile(0.5),
        p90_us: all.value_at_quantile(0.9),
        p99_us: all.value_at_quantile(0.99),
        max_us: all.max(),
    })
}

async fn drive<C: Client>(
    mut client: C,
    start: Instant,
    end: Instant,
    done: Arc<AtomicU64>,
) -> anyhow::Result<Histogram<u64>> {
    let mut latencies = histogram()?;
    loop {
        let sent = Instant::now();
        if sent >= end {
            client.end().await?;
            return Ok(latencies);
        }
        client.cycle().await?;
        let now = Instant::now();
        done.fetch_add(1, Ordering::Relaxed);
        if sent >= start && now <= end {
            latencies.saturating_record(u64::try_from((now - sent).as_micros()).unwrap_or(u64::MAX));
        }
    }
}

/// A histogram of microseconds up to a minute, with three significant digits.
fn histogram() -> anyhow::Result<Histogram<u64>> {
    Ok(Histogram::new_with_bounds(1, 60_000_000, 3)?)
}

/// Shows progress: as a bar on a terminal, else as a line per second. Never returns.
async fn show(label: &str, done: &AtomicU64, span: Span) {
    let total = span.warm_up + span.measured;
    let style = ProgressStyle::with_template("{bar:30} {msg}").unwrap_or_else(|_| ProgressStyle::default_bar());
    // The bar disappears when it is dropped.
    let bar = ProgressBar::new(total.as_millis() as u64).with_style(style).with_finish(ProgressFinish::AndClear);
    let is_terminal = std::io::stderr().is_terminal();
    let every = Duration::from_millis(if is_terminal { 200 } else { 1000 });
    let started = Instant::now();
    let mut before = 0;
    loop {
        tokio::time::sleep(every).await;
        let now = done.load(Ordering::Relaxed);
        let line = format!("{label}: {:.0}/s", (now - before) as f64 / every.as_secs_f64());
        before = now;
        if is_terminal {
            bar.set_message(line);
            bar.set_position(started.elapsed().as_millis() as u64);
        } else {
            eprintln!("{:>3} s  {line}", started.elapsed().as_secs());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Sleeps for a millisecond per cycle, and counts the clients that have ended.
    struct Sleeper(Arc<AtomicU64>);

    impl Client for Sleeper {
        async fn cycle(&mut self) -> anyhow::Result<()> {
            tokio::time::sleep(Duration::from_millis(1)).await;
            Ok(())
        }

        async fn end(self) -> anyhow::Result<()> {
            self.0.fetch_add(1, Ordering::Relaxed);
            Ok(())
        }
    }

    #[tokio::test(start_paused = true)]
    async fn every_client_works_until_the_time_is_over_and_then_ends() {
        let ended = Arc::new(AtomicU64::new(0));
        let clients = (0..3).map(|_| Sleeper(Arc::clone(&ended))).collect();
        let span = Span { warm_up: Duration::from_millis(10), measured: Duration::from_millis(200) };
        let report = run("sleep", clients, span).await.unwrap();
        assert_eq!((report.clients, ended.load(Ordering::Relaxed)), (3, 3));
        assert!(report.per_second > 0.0 && report.p50_us >= 1000 && report.p50_us <= report.max_us, "{report:?}");
    }
}
