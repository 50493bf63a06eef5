//! Ships the backup of a member: a thread that runs `backup::shipper` with the log on the disk, the store and
//! a bucket.
//!
//! ```text
//! log on the disk -> log.rs -> shipper -> objects.rs -> bucket
//! store           -> base.rs -----------------^
//! ```
//!
//! Nothing here is in the way of a client: the log is read as a file, and the store through a view. A
//! bucket that does not answer costs room on the disk, up to a limit.

mod base;
mod hashes;
mod log;
mod objects;
mod verify;
pub mod view;
mod watchman;

use std::{
    collections::VecDeque,
    path::PathBuf,
    sync::{Arc, mpsc},
    time::{Duration, Instant},
};

pub use ::backup::retention::Keep;
use ::backup::{
    info::Info,
    shipper::{Answer, Doing, Event, Request, Settings, Shipper, Status, Work},
};
use anyhow::{Context, Result};
use parking_lot::Mutex;

use self::{
    hashes::Hashes,
    log::LogOnDisk,
    objects::Objects,
    verify::Verifier,
    view::{Backup, Message},
    watchman::Watchman,
};
use crate::{clock::unix_ms, handle::Handle};

/// How often the shipper is told how the log is. Moments are marked so often, too.
const TICK_MS: u64 = 100;
/// How long a member that stops goes on to ship what is not in the bucket.
const FAREWELL: Duration = Duration::from_secs(5);

/// The settings of the backup.
#[derive(Clone, Debug)]
pub struct Options {
    /// Where the backup goes (`--backup-url`).
    pub url: String,
    /// The keys that it is encrypted for (`--backup-encryption-key`).
    pub key_file: Option<PathBuf>,
    /// The size limit of the log while the bucket does not take it (`--backup-log-limit`).
    pub log_bytes_max: u64,
    /// The retention (`--backup-keep`, `--backup-keep-daily`).
    pub keep: Keep,
    /// How often the backup is proven (`--backup-verify-interval`); zero for never.
    pub verify_every: Duration,
    /// Where the log is.
    pub wal_dir: PathBuf,
    /// `--max-learners`: a restore needs it.
    pub max_learners: usize,
    /// Whether checkpoints of leases are stored whatever the version of the cluster is; so does this.
    pub store_checkpoints: bool,
}

/// Starts the thread. Wrong settings are found here; whether the bucket answers, the thread finds out.
pub(crate) fn start(handle: &Handle, options: Options) -> Result<Backup> {
    let objects = Objects::open(&options.url, options.key_file.as_deref())?;
    let place = objects.place();
    let settings = Settings {
        log_bytes_max: options.log_bytes_max,
        keep: options.keep,
        verify_every_ms: options.verify_every.as_millis() as u64,
        ..Settings::default()
    };
    let (messages, inbox) = mpsc::channel();
    let status = Arc::new(Mutex::new(Status::default()));
    let mut work = Shipping {
        shipper: Shipper::new(settings, handle.cluster()),
        log: LogOnDisk::new(handle, options.wal_dir.clone()),
        objects,
        messages: messages.clone(),
        status: status.clone(),
        watchman: Watchman::default(),
        about: about(handle, &options),
        hashes: Hashes::new(options.verify_every),
        verifier: Verifier::new(handle, options.url, options.key_file),
        handle: handle.clone(),
    };
    let thread = executor::spawn_thread("backup", move || work.run(&inbox));
    let thread = thread.context("failed to start a thread")?;
    tracing::info!(to = place, "starting continuous backup");
    Ok(Backup::new(messages, status, place, thread))
}

/// Returns the description that all bases of this member share.
fn about(handle: &Handle, options: &Options) -> Info {
    Info {
        version: ::backup::info::VERSION,
        cluster_id: handle.cluster().to_string(),
        member_id: handle.member().to_string(),
        release: api::version::SERVER.to_owned(),
        max_learners: options.max_learners,
        store_checkpoints: options.store_checkpoints,
        ..Info::default()
    }
}

/// The thread's state.
struct Shipping {
    handle: Handle,
    shipper: Shipper,
    log: LogOnDisk,
    objects: Objects,
    /// For the answers of requests.
    messages: mpsc::Sender<Message>,
    status: Arc<Mutex<Status>>,
    watchman: Watchman,
    about: Info,
    hashes: Hashes,
    verifier: Verifier,
}

impl Shipping {
    fn run(&mut self, inbox: &mpsc::Receiver<Message>) {
        executor::priority::set_background();
        let mut end: Option<Instant> = None;
        let mut tick = 0;
        while !executor::must_halt() {
            // On the tenths of a second of the wall clock: then a whole second has a mark of its own.
            let now_ms = unix_ms();
            let is_tick = std::mem::replace(&mut tick, now_ms / TICK_MS) != tick;
            let pause = Duration::from_millis(TICK_MS - now_ms % TICK_MS);
            let event = match (!is_tick).then(|| inbox.recv_timeout(pause)) {
                None => Event::Log(self.log.state()),
                Some(Err(_)) => continue,
                Some(Ok(Message::Tell(event))) => event,
                Some(Ok(Message::Stop)) => {
                    end = Some(Instant::now() + FAREWELL);
                    let state = self.log.state();
                    self.tell(Event::Log(state));
                    Event::Stop
                }
            };
            let status = self.tell(event);
            self.watchman.look(&status, Instant::now());
            if status.doing == Doing::Shipping
                && self.hashes.is_due(status.revision, Instant::now())
            {
                let handle = self.handle.clone();
                let _or_the_next = self.aside(move || hashes::compute(&handle));
            }
            let has_more = status.doing == Doing::Shipping && status.entries_behind > 0;
            if end.is_some_and(|end| !has_more || end <= Instant::now()) {
                return;
            }
        }
    }

    /// Tells the shipper of an event, and does or begins what follows from it.
    fn tell(&mut self, event: Event) -> Status {
        let mut events = VecDeque::from([event]);
        let mut requests = Vec::new();
        while let Some(event) = events.pop_front() {
            if matches!(event, Event::Log(_)) {
                let appends = self.handle.progress().appends().lock().take();
                self.shipper.handle(Event::Appended(appends), 0, &mut requests);
            }
            self.shipper.handle(event, self.handle.status().clock().now_ms(), &mut requests);
            for Request { number, deadline_ms, work } in requests.drain(..) {
                match work {
                    Work::Read { from, to, bytes_max } => {
                        let answer = self.log.read(from, to, bytes_max);
                        events.push_back(Event::Done { number, answer });
                    }
                    work => self.begin(number, deadline_ms, work),
                }
            }
        }
        self.handle.progress().hold_log(self.shipper.hold());
        let status = self.shipper.status();
        if let Some(metrics) = &self.handle.observers().metrics().backup {
            metrics.show(&status);
        }
        *self.status.lock() = status.clone();
        status
    }

    /// Has the bucket asked for something; the answer comes as a message.
    fn begin(&self, number: u64, deadline_ms: u64, work: Work) {
        let time = Duration::from_millis(
            deadline_ms.saturating_sub(self.handle.status().clock().now_ms()),
        );
        let (handle, about) = (self.handle.clone(), self.about.clone());
        let (objects, verifier) =
            (self.objects.until(Instant::now() + time), self.verifier.clone());
        let begun = self.aside(move || {
            let answer = match work {
                Work::List { after } => objects.list(&after).map(Answer::Listing),
                Work::Put { name, bytes } => objects.put(&name, bytes).map(|()| Answer::Done),
                Work::Copy { history, chain, into } => objects.copy(history, &chain, into),
                Work::Delete { names } => objects.delete(&names),
                Work::Base { history } => {
                    base::make(&handle, &objects, history, about).map(Answer::Base)
                }
                Work::Verify(plan) => verifier.run(&handle, &objects, &plan).map(|()| Answer::Done),
                Work::Read { .. } => unreachable!("the thread of the backup reads the log itself"),
            };
            let answer = answer.unwrap_or_else(|error| Answer::Failed(format!("{error:#}")));
            Some(Event::Done { number, answer })
        });
        if let Err(error) = begun {
            let answer = Answer::Failed(format!("failed to start a thread: {error}"));
            let _ended = self.messages.send(Message::Tell(Event::Done { number, answer }));
        }
    }

    /// Runs slow work on another thread, so that this one marks moments on time.
    fn aside(&self, work: impl FnOnce() -> Option<Event> + Send + 'static) -> std::io::Result<()> {
        let messages = self.messages.clone();
        self.objects.aside(move || {
            if let Some(event) = work() {
                let _ended = messages.send(Message::Tell(event));
            }
        })
    }
}
