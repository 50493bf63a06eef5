//! `scale`: measures the costs of one server as its key space grows from one size to the next.

use crate::{
    args::compare::ScaleArgs,
    compare::workloads,
    grpc::{Method, framed},
    launch::{Program, Server},
    load::{Filling, KeySpace, Outcome},
    report::{
        comparison::RunResult,
        emit,
        figures::{Better, Figures},
        table,
    },
    verbs::{self, background, txn},
};
use anyhow::{Context as _, Result, bail, ensure};
use api::etcdserverpb::{CompactionRequest, RangeRequest};
use std::time::{Duration, Instant};
use tokio::time::{sleep, timeout};

/// Keys share a prefix, as in Kubernetes.
const PREFIX: &str = "/registry/pods/default/";
const KEY_BYTES: usize = 32;
/// Both servers get a quota of 256 GiB, and take Raft snapshots as often as etcd 3.6 does.
const FLAGS: [&str; 2] = ["--quota-backend-bytes=274877906944", "--snapshot-count=10000"];
/// The most puts in a transaction of the fill. This is the default of `--max-txn-ops`.
const TXN_OPS_MAX: usize = 128;
/// The most bytes of values in such a transaction, well below the default of `--max-request-bytes`.
const TXN_BYTES_MAX: usize = 512 * 1024;
/// The last keys of each size are put one by one, and there are more of them than entries between
/// two Raft snapshots. A restart then reads an ordinary Raft log instead of the large transactions
/// of the fill.
const SINGLE_PUTS: u64 = 15_000;
/// A fill or a list fails if it makes no progress for this long.
const STALL: Duration = Duration::from_secs(60);
/// The interval between memory samples during a list. The kernel does not track the peak of private
/// memory.
const SAMPLE_INTERVAL: Duration = Duration::from_millis(1);
/// A load is split into this many turns, which alternate with turns on a server of the first size.
const TURNS: u32 = 6;
/// The wait for the backend commit after a load, which both servers begin within 100 ms. oxetcd may
/// defer the last megabyte.
const SETTLE: Duration = Duration::from_millis(200);
const MIB: f64 = 1024.0 * 1024.0;

/// Runs the command. Returns `false` if a server failed, after printing the figures up to that
/// point.
pub(crate) async fn run(args: &ScaleArgs) -> Result<bool> {
    let rises = args.keys.first() > Some(&0) && args.keys.is_sorted_by(|a, b| a < b);
    ensure!(rises, "--keys must be positive numbers in ascending order");
    let servers = Program::both(args.oxetcd.as_deref(), args.etcd.as_deref(), &args.host)?;
    let mut runs = Vec::new();
    for program in &servers {
        let most = args.etcd_max_keys.filter(|_| program.name == "etcd").unwrap_or(u64::MAX);
        let mut store = Store::start(program, args).await?;
        for &keys in args.keys.iter().filter(|&&keys| keys <= most) {
            eprintln!("{keys} keys on {}", program.name);
            let mut run = RunResult::new(&keys.to_string(), &program.name, 0);
            let outcome = store.measure(keys, &mut run.figures).await;
            run.error = outcome.as_ref().err().map(|error| format!("{error:#}"));
            runs.push(run);
            if outcome.is_err() {
                break;
            }
        }
    }
    let names: Vec<_> = servers.iter().map(|server| server.name.clone()).collect();
    emit(&runs, &table::scale(&names, &args.keys, &runs), args.json.as_deref())?;
    Ok(runs.iter().all(|run| run.error.is_none()))
}

/// A server and the keys that it has so far.
struct Store<'a> {
    args: &'a ScaleArgs,
    program: Program,
    server: Server,
    space: KeySpace,
    keys: u64,
    value_bytes: usize,
    /// The private memory of the empty server.
    empty_bytes: f64,
}

impl<'a> Store<'a> {
    async fn start(program: &Program, args: &'a ScaleArgs) -> Result<Self> {
        let space = KeySpace::new(PREFIX, KEY_BYTES, args.keys.last().copied().unwrap_or(0))?;
        let program = program.with(&FLAGS);
        let server = Server::start(&program, &args.host).await?;
        let value_bytes = args.values.values(0).next().len();
        let empty_bytes = private(&server)?;
        Ok(Self { args, program, server, space, keys: 0, value_bytes, empty_bytes })
    }

    /// Adds keys until there are `keys`, and appends the figures for that size.
    async fn measure(&mut self, keys: u64, figures: &mut Figures) -> Result<()> {
        let has_loads = !self.args.duration.is_zero();
        if has_loads && self.keys > 0 {
            self.compact().await.context("failed to compact the writes of the previous size")?;
        }
        self.fill(keys, figures).await?;
        self.restart(figures).await?;
        if self.args.list {
            self.list(figures).await.context("failed to list the keys")?;
        }
        if has_loads {
            let mut first = Store::start(&self.program, self.args).await?;
            first.fill(self.args.keys[0], &mut Figures::default()).await?;
            first.restart(&mut Figures::default()).await?;
            // Some machines evict pages that have been unused for a few seconds.
            self.server.dir.warm()?;
            for (name, verb) in [("get", "range"), ("put", "put")] {
                self.load_in_turn(&first, (name, verb), figures).await?;
            }
        }
        Ok(())
    }

    async fn compact(&self) -> Result<()> {
        let revision = background::revision(&self.server.target(), &self.space).await?;
        let request = CompactionRequest { revision, physical: true };
        let mut channel = self.server.connect().await?;
        background::call(&mut channel, Method::Compact, &request).await
    }

    async fn fill(&mut self, keys: u64, figures: &mut Figures) -> Result<()> {
        let begun = Instant::now();
        let added = keys - self.keys;
        let filling = Filling { targets: &[self.server.target()], connections: 4, stall: STALL };
        let most = (TXN_BYTES_MAX / self.value_bytes.max(1)).clamp(1, TXN_OPS_MAX) as u64;
        for (ops, clients, end) in [(most, 16, keys.saturating_sub(SINGLE_PUTS)), (1, 128, keys)] {
            let count = end.saturating_sub(self.keys) / ops;
            if count > 0 {
                let values = self.args.values.values(self.keys);
                let puts = txn::Puts::filling(self.space.clone(), values, ops);
                filling.run(puts.starting_at(self.keys), clients, count).await?;
                self.keys += count * ops;
            }
        }
        figures.push("fill, keys/s", added as f64 / begun.elapsed().as_secs_f64(), Better::Higher);
        Ok(())
    }

    async fn restart(&mut self, figures: &mut Figures) -> Result<()> {
        let killed = Instant::now();
        self.server.kill()?;
        let dying = killed.elapsed();
        // Warming before the kill would give the server time to finish its writes.
        self.server.dir.warm()?;
        figures.push_ms("kill -9 to read, ms", dying + self.server.restart().await?);
        sleep(self.args.rest).await;
        let private = private(&self.server)?;
        for (name, value) in [
            ("private memory, MiB", private / MIB),
            ("private bytes a key", (private - self.empty_bytes) / self.keys as f64),
            ("store on disk, MiB", self.server.dir.backend_bytes()? as f64 / MIB),
            ("with the log, MiB", self.server.dir.data_bytes()? as f64 / MIB),
        ] {
            figures.push(name, value, Better::Lower);
        }
        Ok(())
    }

    /// Lists all keys by `RangeStream`. A server without that method gets no figures.
    async fn list(&self, figures: &mut Figures) -> Result<()> {
        let key = self.space.key(0);
        let range_end = self.space.key(self.keys);
        let request = framed(&RangeRequest { key, range_end, ..RangeRequest::default() });
        let idle = private(&self.server)?;
        let mut channel = self.server.connect().await?;
        let begun = Instant::now();
        let (mut sender, mut receiver) = channel.open(Method::RangeStream).await?;
        sender.send(request)?;
        sender.close()?;
        let mut first = None;
        let mut last = begun;
        let mut peak = idle;
        let mut bytes = 0;
        loop {
            match timeout(SAMPLE_INTERVAL, receiver.next()).await {
                Ok(Ok(Some(response))) => {
                    last = Instant::now();
                    first.get_or_insert(last);
                    bytes += response.len() as u64;
                }
                Ok(Ok(None)) => break,
                Ok(Err(failure)) if failure.code_name() == "Unimplemented" => return Ok(()),
                Ok(Err(failure)) => return Err(failure.into()),
                Err(_) => ensure!(last.elapsed() < STALL, "no response for {STALL:?}"),
            }
            peak = peak.max(private(&self.server)?);
        }
        let least = self.keys * (KEY_BYTES + self.value_bytes) as u64;
        ensure!(
            bytes >= least,
            "the list returned {bytes} bytes, but the keys and values take at least {least}"
        );
        figures.push_ms("list: first answer, ms", first.unwrap_or(last) - begun);
        figures.push_ms("list: last answer, ms", last - begun);
        figures.push("list: peak above idle, MiB", (peak - idle) / MIB, Better::Lower);
        Ok(())
    }

    /// Runs a load alternately on this server and on one of the first size. The machine's speed
    /// varies more during a fill than the cost grows with the size.
    async fn load_in_turn(
        &self,
        first: &Self,
        (name, verb): (&str, &str),
        figures: &mut Figures,
    ) -> Result<()> {
        let stores = [self, first];
        for store in stores.iter().filter(|_| !self.args.warmup.is_zero()) {
            store.load(verb, TURNS, self.args.warmup).await?;
        }
        // CPU time is measured across all turns, because commits and garbage collections continue
        // during the other server's turn.
        sleep(SETTLE).await;
        let before = [self.cpu_us()?, first.cpu_us()?];
        let mut ops = [0.0; 2];
        let mut seconds = [0.0; 2];
        for turn in 0..TURNS {
            for (at, store) in stores.iter().enumerate() {
                let outcome = store.load(verb, turn, self.args.duration / TURNS).await?;
                ops[at] += outcome.ops as f64;
                seconds[at] += outcome.seconds;
            }
        }
        sleep(SETTLE).await;
        let cpu = (self.cpu_us()? - before[0]) / ops[0];
        let cpu_of_first = (first.cpu_us()? - before[1]) / ops[1];
        figures.push(&format!("CPU per {name}, us"), cpu, Better::Lower);
        if cpu_of_first > 0.0 {
            let title = format!("CPU per {name}, % of first size");
            figures.push(&title, 100.0 * cpu / cpu_of_first, Better::Lower);
        }
        figures.push(&format!("{name}s/s"), ops[0] / seconds[0], Better::Higher);
        Ok(())
    }

    fn cpu_us(&self) -> Result<f64> {
        Ok(self.server.cpu_time()?.as_secs_f64() * 1e6)
    }

    /// Runs a load on random keys of the whole key space.
    async fn load(&self, verb: &str, seed: u32, duration: Duration) -> Result<Outcome> {
        let values = match self.args.values.pods {
            true => "--pods".to_owned(),
            false => format!("--val-size {}", self.value_bytes),
        };
        let mut verb = workloads::verb(&format!(
            "{verb} --clients 100 --connections 10 --key-prefix {PREFIX} --key-size {KEY_BYTES} \
             --key-space-size {} --seed {seed} {values}",
            self.keys
        ))?;
        let load = verb.load_mut();
        load.endpoints = vec![self.server.endpoint.clone()];
        load.warmup = Duration::ZERO;
        load.duration = Some(duration);
        let report = verbs::run(&verb).await?;
        if let Some(error) = report.outcome.errors.first() {
            bail!("{error}");
        }
        Ok(report.outcome)
    }
}

/// Returns the private memory of a server in bytes.
fn private(server: &Server) -> Result<f64> {
    Ok(server.memory()?.rss_anon_kib as f64 * 1024.0)
}
