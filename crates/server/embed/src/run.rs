//! One run of a member, from its start until its threads, ports and file locks are released.

use std::{
    path::Path,
    sync::Arc,
    thread::{self, JoinHandle},
    time::{Duration, Instant},
};

use config::Parsed;
use daemon::embedded::{self, Stop};
use executor::{Cause, FaultDomain};
use tokio::sync::watch;

use crate::Error;

/// How long the threads of a stopped member may take to exit.
const RELEASE_LIMIT: Duration = Duration::from_secs(10);
/// The usual stack size of a main thread, on which the binary runs the same code.
const STACK_BYTES: usize = 8 << 20;

#[derive(Clone, Debug, Default)]
pub(crate) struct State {
    /// The member's ID, once it has been ready.
    pub(crate) id: u64,
    pub(crate) is_ready: bool,
    /// The result of the run, once it is over.
    pub(crate) ended: Option<Result<(), Error>>,
}

/// Controls a run. Dropping it kills the member and blocks until it has stopped.
#[derive(Debug)]
pub(crate) struct Run {
    stop: watch::Sender<Option<Stop>>,
    state: watch::Receiver<State>,
    thread: Option<JoinHandle<()>>,
}

impl Run {
    pub(crate) fn spawn(parsed: Parsed, fs: Arc<dyn vfs::Fs>) -> Result<Run, Error> {
        let (stop, requests) = watch::channel(None);
        let (sender, state) = watch::channel(State::default());
        let span = tracing::info_span!(parent: None, "member", name = parsed.config.name());
        let supervisor = Supervisor { parsed, fs, span, stop: requests, state: sender };
        let thread = thread::Builder::new().name("member-watchdog".to_owned());
        let thread = thread.spawn(move || supervisor.supervise()).map_err(no_thread)?;
        Ok(Run { stop, state, thread: Some(thread) })
    }

    pub(crate) fn state(&self) -> State {
        self.state.borrow().clone()
    }

    /// Asks the member to stop. A kill overrides an earlier request.
    pub(crate) fn request(&self, how: Stop) {
        // Threads cannot be interrupted without unwinding.
        let how =
            if how == Stop::Kill && !cfg!(panic = "unwind") { Stop::WithCluster } else { how };
        self.stop.send_modify(|stop| {
            if stop.is_none() || how == Stop::Kill {
                *stop = Some(how);
            }
        });
    }

    /// Waits until the member is ready or the run is over.
    pub(crate) async fn ready(&self) -> Result<(), Error> {
        match self.wait_for(|state| state.is_ready || state.ended.is_some()).await?.ended {
            Some(ended) => ended.and(Err(Error::Stopped)),
            None => Ok(()),
        }
    }

    pub(crate) async fn ended(&self) -> Result<(), Error> {
        self.wait_for(|state| state.ended.is_some()).await?.ended.unwrap_or(Ok(()))
    }

    async fn wait_for(&self, condition: impl FnMut(&State) -> bool) -> Result<State, Error> {
        let mut state = self.state.clone();
        let state = state.wait_for(condition).await.map(|state| state.clone());
        state.map_err(|_| Error::Fatal("the member's watchdog thread panicked".to_owned()))
    }
}

impl Drop for Run {
    fn drop(&mut self) {
        self.request(Stop::Kill);
        // The panic hook has already reported a panic.
        let _panicked = self.thread.take().map(JoinHandle::join);
    }
}

fn no_thread(error: std::io::Error) -> Error {
    Error::Start(format!("failed to start a thread: {error}"))
}

/// Does for an embedded member what the operating system does for a process. It runs outside of the
/// member's fault domain, so it can report a member whose threads are blocked.
#[derive(Clone)]
struct Supervisor {
    parsed: Parsed,
    fs: Arc<dyn vfs::Fs>,
    span: tracing::Span,
    stop: watch::Receiver<Option<Stop>>,
    state: watch::Sender<State>,
}

impl Supervisor {
    fn supervise(self) {
        let mut is_restart = false;
        let result = loop {
            match self.run_once(is_restart) {
                Ok(Cause::Restart) if self.stop.borrow().is_none() => is_restart = true,
                Ok(Cause::Restart | Cause::Stopped) => break Ok(()),
                Ok(Cause::Removed) => break Err(Error::Removed),
                Ok(Cause::Failed(why)) if self.has_served() => break Err(Error::Fatal(why)),
                Ok(Cause::Failed(why)) => break Err(Error::Start(why)),
                Err(error) => break Err(error),
            }
        };
        self.state.send_modify(|state| state.ended = Some(result));
    }

    fn has_served(&self) -> bool {
        self.state.borrow().id != 0
    }

    fn run_once(&self, is_restart: bool) -> Result<Cause, Error> {
        let span = self.span.clone();
        let board = conditions::Shared::default();
        let domain = FaultDomain::new(is_restart, move || {
            conditions::enter(board.clone());
            Box::new(span.clone().entered())
        });

        let Supervisor { parsed, fs, stop, state, .. } = self.clone();
        let own = domain.clone();
        let main = move || {
            let on_ready = |id| {
                state.send_modify(|state| {
                    state.id = id;
                    state.is_ready = true;
                })
            };
            embedded::run(&own, &parsed, fs, stop, &on_ready);
        };
        let thread = thread::Builder::new().name("member".to_owned()).stack_size(STACK_BYTES);
        domain.spawn(thread, main).map_err(no_thread)?;

        domain.wait(Duration::ZERO);
        self.state.send_modify(|state| state.is_ready = false);
        let (cause, threads) = domain.wait(RELEASE_LIMIT);

        let held = if threads > 0 {
            format!("{threads} of its threads are still running")
        } else if self.has_served() && !wait_unlocked(self.parsed.config.data_dir().as_ref()) {
            "its backend is still locked".to_owned()
        } else {
            return Ok(cause);
        };
        match cause {
            Cause::Failed(why) => Ok(Cause::Failed(format!("{why} ({held})"))),
            _ => Err(Error::NotReleased(held)),
        }
    }
}

/// Waits until the backend is unlocked, and returns whether it is.
fn wait_unlocked(data_dir: &Path) -> bool {
    let backend = backend::home::dir(&vfs::os::OsFs, &data_dir.join("member/snap"));
    let deadline = Instant::now() + RELEASE_LIMIT;
    loop {
        match backend::engine::hold(&backend) {
            Ok(_) => return true,
            Err(backend::Error::Locked(_)) if Instant::now() > deadline => return false,
            Err(backend::Error::Locked(_)) => thread::sleep(Duration::from_millis(5)),
            // The backend was exported or deleted.
            Err(_) => return true,
        }
    }
}
