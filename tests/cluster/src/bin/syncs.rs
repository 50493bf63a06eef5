//! Puts against the syncs of the log: on slow disks, and beside the least that a put can take.
//!
//! `cargo run -p cluster --bin syncs -- slow --oxetcd target/release/oxetcd --etcd etcd`
//!
//! The load is that of `oxetcd bench`, so this program needs no optimized build.

use std::{
    fs::File,
    io::{self, BufReader, Read as _, Write as _},
    net::{TcpListener, TcpStream},
    os::unix::fs::FileExt as _,
    path::{Path, PathBuf},
    process::{Command, ExitCode},
    sync::{
        Arc, Weak,
        atomic::{AtomicUsize, Ordering},
    },
    time::{Duration, Instant},
};

use anyhow::{Context, Result, ensure};
use clap::{Parser, Subcommand};
use cluster::{binary::Binary, measure::Samples, volatile::Volatile};
use serde_json::Value;

/// Measures puts against the syncs of the log.
#[derive(Parser)]
struct Arguments {
    #[command(subcommand)]
    trial: Trial,
    /// The server and load generator: `oxetcd` (of this build) or a path.
    #[arg(long, global = true, default_value = "oxetcd")]
    oxetcd: String,
    /// A server to set beside it: `etcd` (a real one) or a path.
    #[arg(long, global = true)]
    etcd: Option<String>,
    /// Folder for data directories.
    #[arg(long, global = true, default_value = "/var/tmp")]
    dir: PathBuf,
    /// Seconds of each measurement.
    #[arg(long, global = true, default_value_t = 3)]
    seconds: u64,
}

#[derive(Subcommand)]
enum Trial {
    /// Run workloads with the log on a disk whose syncs are slow (needs FUSE).
    Slow {
        /// Milliseconds that a sync takes.
        #[arg(long, default_value = "2,5,10", value_delimiter = ',')]
        sync_ms: Vec<u64>,
        /// Workloads of `oxetcd bench compare`.
        #[arg(long, default_value = "put-100,put-rate-2000")]
        workloads: String,
    },
    /// Set the put of one client beside a bare sync and an empty HTTP/2 round trip.
    Floor {
        /// How often they are measured in turn.
        #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u32).range(1..))]
        rounds: u32,
        /// Put the logs on a disk whose syncs take so many milliseconds (needs FUSE).
        #[arg(long)]
        sync_ms: Option<u64>,
    },
}

/// How much longer than a sync and a round trip a put may take.
const GOAL: f64 = 1.25;
/// Bytes that a put of 256 bytes adds to the log, roughly.
const RECORD_BYTES: usize = 350;
/// Pages of the file for bare syncs.
const PAGES: usize = 1024;
const PAGE_BYTES: usize = 4096;
/// The figures of the table of slow disks, with their decimals.
const COLUMNS: [(&str, usize); 6] = [
    ("log sync, ms", 1),
    ("writes per fdatasync", 1),
    ("ops/s", 0),
    ("p50, us", 0),
    ("p99, us", 0),
    ("errors", 0),
];

fn main() -> Result<ExitCode> {
    let arguments = Arguments::parse();
    match &arguments.trial {
        Trial::Slow { sync_ms, workloads } => slow(&arguments, sync_ms, workloads),
        Trial::Floor { rounds, sync_ms } => floor(&arguments, *rounds, *sync_ms),
    }
}

impl Arguments {
    /// Runs the load generator and returns its report.
    fn bench(&self, words: &[&str]) -> Result<Value> {
        let mut command = Command::new(Binary::named(&self.oxetcd)?.path());
        command.arg("bench").args(words).arg(format!("--duration={}", self.seconds));
        let output = command.args(["--warmup=500ms", "--json=-"]).output()?;
        let told = String::from_utf8_lossy(&output.stderr);
        ensure!(output.status.success(), "the load failed: {told}");
        serde_json::from_slice(&output.stdout).context("read the load's report")
    }

    /// Runs one round of a comparison and returns its runs, for each workload oxetcd's first.
    fn compare(&self, more: &[&str]) -> Result<Vec<Value>> {
        let mut words = vec!["compare".to_owned(), format!("--dir={}", self.dir.display())];
        for (flag, name) in [("oxetcd", Some(&self.oxetcd)), ("etcd", self.etcd.as_ref())] {
            if let Some(name) = name {
                words.push(format!("--{flag}={}", Binary::named(name)?.path().display()));
            }
        }
        let words: Vec<_> = words.iter().map(String::as_str).collect();
        let report = self.bench(&[&words, more, &["--rounds=1"]].concat())?;
        report["runs"].as_array().cloned().context("the comparison has no runs")
    }
}

fn figure(run: &Value, name: &str) -> Option<f64> {
    run["figures"].as_array()?.iter().find(|figure| figure["name"] == name)?["value"].as_f64()
}

fn slow_disk(folder: &Path, sync_ms: u64) -> Result<Volatile> {
    let disk = Volatile::make(folder, "log", 1)?;
    disk.slow(Duration::from_millis(sync_ms));
    Ok(disk)
}

fn slow(arguments: &Arguments, sync_ms: &[u64], workloads: &str) -> Result<ExitCode> {
    let folder = tempfile::tempdir()?;
    println!("| disk, ms | workload | server | {} |", COLUMNS.map(|(name, _)| name).join(" | "));
    println!("|{}", "---|".repeat(3 + COLUMNS.len()));
    let mut ratios = Vec::new();
    for &ms in sync_ms {
        let disk = slow_disk(folder.path(), ms)?;
        let log = format!("--wal-dir={}", disk.path().display());
        let runs = arguments.compare(&["--workloads", workloads, &log])?;
        for run in &runs {
            let names = ["workload", "server"].map(|name| run[name].as_str().unwrap_or("-"));
            let cells = COLUMNS.map(|(name, decimals)| {
                figure(run, name).map_or("-".to_owned(), |value| format!("{value:.decimals$}"))
            });
            println!("| {ms} | {} | {} |", names.join(" | "), cells.join(" | "));
        }
        let pairs = runs.windows(2).filter(|pair| pair[1]["server"] == "etcd");
        let p99 = |run| figure(run, "p99, us");
        ratios.extend(pairs.filter_map(|pair| Some(p99(&pair[0])? / p99(&pair[1])?)));
    }
    ratios.sort_by(f64::total_cmp);
    if let Some((least, most)) = ratios.first().zip(ratios.last()) {
        println!("result: the p99 of oxetcd is {least:.2}x to {most:.2}x of etcd's");
    }
    Ok(ExitCode::SUCCESS)
}

fn floor(arguments: &Arguments, rounds: u32, sync_ms: Option<u64>) -> Result<ExitCode> {
    let folder = tempfile::tempdir()?;
    let disk = sync_ms.map(|ms| slow_disk(folder.path(), ms)).transpose()?;
    let dir = disk.as_ref().map_or(arguments.dir.clone(), |disk| disk.path().to_owned());
    let log = Arc::new(BareLog::create(&dir)?);
    let wal_dir = format!("--wal-dir={}", dir.display());
    let (empty, syncing) = (serve(Weak::new())?, serve(Arc::downgrade(&log))?);
    let call = |endpoint: &str| {
        let report = arguments.bench(&["put", "--val-size=0", "--endpoints", endpoint])?;
        report["outcome"]["latency"]["p50_us"].as_f64().context("no round trip")
    };
    let mut ratios = Vec::new();
    for round in 1..=rounds {
        let (trip, both) = (call(&empty)?, call(&syncing)?);
        let sync = bare_sync(arguments, &log)?.as_secs_f64() * 1e6;
        print!("round {round}, p50: round trip {trip:.0} us, sync {sync:.0} us");
        print!(", both in one call {both:.0} us ({:.2}x)", both / (sync + trip));
        for run in arguments.compare(&["--workloads=put-1", &wal_dir])? {
            let put = figure(&run, "p50, us").context("no put")?;
            let (server, ratio) = (run["server"].as_str().unwrap_or("-"), put / (sync + trip));
            print!(", put of {server} {put:.0} us ({ratio:.2}x)");
            ratios.extend((server == "oxetcd").then_some(ratio));
        }
        println!();
    }
    ratios.sort_by(f64::total_cmp);
    let ratio = ratios[ratios.len() / 2];
    let verdict = if ratio <= GOAL { "yes" } else { "NO" };
    println!("result: a put takes {ratio:.2}x of sync and round trip; within {GOAL}x: {verdict}");
    Ok(if ratio <= GOAL { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

/// A file for syncs where they are cheapest: in blocks that were written before, so that the file
/// system has nothing of its own to record.
struct BareLog {
    file: File,
    records: AtomicUsize,
}

impl BareLog {
    fn create(dir: &Path) -> Result<BareLog> {
        let mut file = tempfile::tempfile_in(dir).context("create a file in --dir")?;
        for _ in 0..PAGES {
            file.write_all(&[0; PAGE_BYTES])?;
        }
        file.sync_all()?;
        Ok(BareLog { file, records: AtomicUsize::new(0) })
    }

    fn append(&self) -> io::Result<()> {
        let written = self.records.fetch_add(1, Ordering::Relaxed) * RECORD_BYTES;
        self.file
            .write_all_at(&[1; RECORD_BYTES], (written % ((PAGES - 1) * PAGE_BYTES)) as u64)?;
        self.file.sync_data()
    }
}

/// Measures the median of a write and `fdatasync`.
fn bare_sync(arguments: &Arguments, log: &BareLog) -> Result<Duration> {
    let (begun, mut times) = (Instant::now(), Vec::new());
    while begun.elapsed().as_secs() < arguments.seconds {
        let start = Instant::now();
        log.append()?;
        times.push(start.elapsed());
    }
    Ok(Samples::of(times).quantile(0.5))
}

/// Starts a server that does nothing, or nothing but append to `log`, and returns its address.
fn serve(log: Weak<BareLog>) -> Result<String> {
    let listener = TcpListener::bind("127.0.0.1:0")?;
    let endpoint = listener.local_addr()?.to_string();
    std::thread::spawn(move || {
        for stream in listener.incoming().flatten() {
            let log = log.clone();
            std::thread::spawn(move || answer_empty(&stream, log.upgrade().as_deref()));
        }
    });
    Ok(endpoint)
}

/// Answers every call of a connection with status OK and no message, by one read and one write. The
/// frames (RFC 9113) are constants: the time of a library would count towards the floor.
fn answer_empty(mut stream: &TcpStream, log: Option<&BareLog>) -> io::Result<()> {
    const DATA: u8 = 0;
    const SETTINGS: u8 = 4;
    const END_STREAM: u8 = 1;
    /// Empty settings, and a window of nearly 2 GiB.
    const GREETING: &[u8] = b"\0\0\0\x04\0\0\0\0\0\0\0\x04\x08\0\0\0\0\0\x7f\0\0\0";
    const SETTINGS_ACK: &[u8] = b"\0\0\0\x04\x01\0\0\0\0";
    /// The frames with `:status: 200` and with the trailers, cut where the id of the stream goes.
    const ANSWER: [&[u8]; 3] =
        [b"\0\0\x01\x01\x04", b"\x88\0\0\x0f\x01\x05", b"\0\x0bgrpc-status\x010"];

    stream.set_nodelay(true)?;
    let mut reader = BufReader::new(stream);
    let (mut preface, mut head, mut payload) = ([0; 24], [0; 9], [0; 1 << 16]);
    reader.read_exact(&mut preface)?;
    if !preface.starts_with(b"PRI ") {
        // The generator asks for metrics over HTTP/1, and does without.
        return Ok(());
    }
    stream.write_all(GREETING)?;
    loop {
        reader.read_exact(&mut head)?;
        reader.read_exact(&mut payload[..u16::from_be_bytes([head[1], head[2]]).into()])?;
        match (head[3], head[4]) {
            (DATA, END_STREAM) => {
                log.map(BareLog::append).transpose()?;
                stream.write_all(&ANSWER.join(&head[5..]))?;
            }
            (SETTINGS, 0) => stream.write_all(SETTINGS_ACK)?,
            _ => {}
        }
    }
}
