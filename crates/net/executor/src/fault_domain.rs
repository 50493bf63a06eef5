//! Confines a fatal error to the threads of one member, where that member does not own the process.
//!
//! The `oxetcd` binary creates no fault domain: a fatal error exits its process. An embedded member
//! runs in a domain, which its threads inherit through [`spawn_thread`] and [`inherit`]. When the
//! domain is shut down, its connections close without sending anything more, and each thread
//! unwinds when it next looks for work. For the member's data, that is the same as a crash.

use std::{
    any::Any,
    cell::RefCell,
    future::poll_fn,
    io,
    panic::{AssertUnwindSafe, catch_unwind, resume_unwind},
    sync::{
        Arc, OnceLock,
        atomic::{AtomicBool, Ordering},
    },
    thread::{self, JoinHandle},
    time::{Duration, Instant},
};

use parking_lot::{Condvar, Mutex};
use tokio::{runtime, sync::Notify};

/// How often an idle thread checks whether its domain was shut down.
const CHECK_INTERVAL: Duration = Duration::from_millis(100);

/// Whether this process has ever created a domain.
static EMBEDDED: AtomicBool = AtomicBool::new(false);

/// The domain of a thread, and the value that its `on_enter` returned.
type Entered = (Arc<FaultDomain>, Box<dyn Any>);

thread_local! {
    static CURRENT: RefCell<Option<Entered>> = const { RefCell::new(None) };
}

/// Why a domain was shut down.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Cause {
    /// Its owner asked for it.
    Stopped,
    /// The member was removed from its cluster.
    Removed,
    /// The member asks to be started again, to repair its data directory.
    Restart,
    /// The member had a fatal error, or one of its threads panicked.
    Failed(String),
}

/// The threads of one embedded member, which fail together.
pub struct FaultDomain {
    cause: OnceLock<Cause>,
    on_shutdown: Notify,
    threads: Mutex<usize>,
    /// Notified when `threads` or `cause` changes.
    changed: Condvar,
    /// Whether the member started itself again, as opposed to being started by its owner.
    pub is_restart: bool,
    on_enter: Box<dyn Fn() -> Box<dyn Any> + Send + Sync>,
}

impl FaultDomain {
    /// Creates a domain without threads. `is_restart` means that the previous domain was shut down
    /// with [`Cause::Restart`]. Each thread calls `on_enter` first, and keeps the result until it
    /// exits.
    pub fn new(
        is_restart: bool,
        on_enter: impl Fn() -> Box<dyn Any> + Send + Sync + 'static,
    ) -> Arc<FaultDomain> {
        EMBEDDED.store(true, Ordering::Relaxed);
        Arc::new(FaultDomain {
            cause: OnceLock::new(),
            on_shutdown: Notify::new(),
            threads: Mutex::new(0),
            changed: Condvar::new(),
            is_restart,
            on_enter: Box::new(on_enter),
        })
    }

    /// Returns the domain of this thread.
    pub fn current() -> Option<Arc<FaultDomain>> {
        with_current(Arc::clone)
    }

    /// Starts a thread in this domain. If it panics, the domain is shut down.
    pub fn spawn<T: Send + 'static>(
        self: &Arc<Self>,
        builder: thread::Builder,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> io::Result<JoinHandle<T>> {
        // The thread is counted before it exists, so that `wait` cannot miss it.
        *self.threads.lock() += 1;
        let domain = self.clone();
        let spawned = builder.spawn(move || {
            domain.enter();
            let result = catch_unwind(AssertUnwindSafe(|| guard(work)));
            domain.leave();
            result.unwrap_or_else(|panic| resume_unwind(panic))
        });
        spawned.inspect_err(|_| self.uncount())
    }

    /// Shuts the domain down. Only the first cause is kept.
    pub fn shut_down(&self, cause: Cause) {
        self.cause.get_or_init(|| cause);
        self.on_shutdown.notify_waiters();
        let _threads = self.threads.lock();
        self.changed.notify_all();
    }

    /// Resolves once the domain is shut down.
    pub async fn shutdown(&self) {
        let notified = self.on_shutdown.notified();
        if self.cause.get().is_none() {
            notified.await;
        }
    }

    /// Blocks until the domain is shut down, and then at most `limit` for its threads to exit.
    /// Returns the cause, and the number of threads that still run.
    pub fn wait(&self, limit: Duration) -> (Cause, usize) {
        let mut threads = self.threads.lock();
        self.changed.wait_while(&mut threads, |_| self.cause.get().is_none());
        self.changed.wait_while_for(&mut threads, |threads| *threads > 0, limit);
        (self.cause.wait().clone(), *threads)
    }

    fn enter(self: &Arc<Self>) {
        CURRENT.set(Some((self.clone(), (self.on_enter)())));
    }

    fn leave(&self) {
        drop(CURRENT.take());
        self.uncount();
    }

    fn uncount(&self) {
        *self.threads.lock() -= 1;
        self.changed.notify_all();
    }
}

fn with_current<T>(read: impl FnOnce(&Arc<FaultDomain>) -> T) -> Option<T> {
    let read = |current: &RefCell<Option<_>>| current.borrow().as_ref().map(|(it, _)| read(it));
    CURRENT.try_with(read).ok().flatten()
}

/// Whether this process belongs to a program that embeds members. They must then leave its signal
/// handlers, resource limits and service manager alone, and its executable is not `oxetcd`.
pub fn is_embedded() -> bool {
    EMBEDDED.load(Ordering::Relaxed)
}

/// Whether the domain of this thread was shut down. The thread should then [`halt`].
pub fn must_halt() -> bool {
    with_current(|domain| domain.cause.get().is_some()).unwrap_or(false)
}

/// Returns when a waiting thread must check [`must_halt`] again, or `None` outside of a domain.
pub fn next_halt_check() -> Option<Instant> {
    with_current(|_| Instant::now() + CHECK_INTERVAL)
}

/// Abandons the work of this thread or task by unwinding, without calling the panic hook. In a
/// program built with `panic = "abort"`, unwinding would end the process, so the thread sleeps
/// forever.
pub fn halt() -> ! {
    if cfg!(panic = "unwind") {
        resume_unwind(Box::new("the member has stopped"));
    }
    loop {
        thread::park();
    }
}

/// Starts a named thread that inherits the domain of this one.
pub fn spawn_thread<T: Send + 'static>(
    name: &str,
    work: impl FnOnce() -> T + Send + 'static,
) -> io::Result<JoinHandle<T>> {
    let builder = thread::Builder::new().name(name.to_owned());
    match FaultDomain::current() {
        Some(domain) => domain.spawn(builder, work),
        None => builder.spawn(work),
    }
}

/// Makes the threads of a runtime inherit the domain of this thread.
pub fn inherit(builder: &mut runtime::Builder) -> &mut runtime::Builder {
    let Some(domain) = FaultDomain::current() else { return builder };
    let leaving = domain.clone();
    builder.on_thread_stop(move || leaving.leave()).on_thread_start(move || {
        *domain.threads.lock() += 1;
        domain.enter();
    })
}

/// Runs `work`. If it panics, the domain of this thread is shut down, and the panic continues.
pub fn guard<T>(work: impl FnOnce() -> T) -> T {
    catch_unwind(AssertUnwindSafe(work)).unwrap_or_else(|panic| {
        if let Some(domain) = FaultDomain::current() {
            let text = panic.downcast_ref::<String>().map(String::as_str);
            let text = text.or(panic.downcast_ref::<&str>().copied()).unwrap_or("no message");
            let thread = thread::current();
            let name = thread.name().unwrap_or("<unnamed>");
            domain.shut_down(Cause::Failed(format!("thread '{name}' panicked: {text}")));
        }
        resume_unwind(panic)
    })
}

/// Like [`guard`], for a task. Without it, the runtime would catch a panic and end only that task.
pub fn guard_task<F: Future>(work: F) -> impl Future<Output = F::Output> {
    // An async function would hold `work` twice: as its argument, and pinned.
    let mut work = Box::pin(work);
    poll_fn(move |cx| guard(|| work.as_mut().poll(cx)))
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;

    use super::*;
    use crate::Cores;

    const TIMEOUT: Duration = Duration::from_secs(60);

    fn domain() -> Arc<FaultDomain> {
        FaultDomain::new(false, || Box::new(()))
    }

    #[test]
    fn a_panic_in_any_kind_of_work_shuts_down_its_own_domain() {
        let kinds: [fn(&Cores); 4] = [
            |_| drop(spawn_thread("child", || panic!("broken"))),
            |cores| cores.spawn(|| async { panic!("broken") }),
            |cores| cores.spawn(|| async { drop(crate::spawn(async { panic!("broken") })) }),
            |cores| cores.spawn(|| async { drop(crate::blocking(|| panic!("broken")).await) }),
        ];
        let other = domain();
        for start in kinds {
            let domain = domain();
            let work = move || {
                let cores = Cores::start(2).unwrap();
                start(&cores);
                while !must_halt() {
                    thread::sleep(Duration::from_millis(1));
                }
                halt()
            };
            domain.spawn::<()>(thread::Builder::new(), work).unwrap();
            let (cause, threads) = domain.wait(TIMEOUT);
            assert!(matches!(&cause, Cause::Failed(text) if text.ends_with("panicked: broken")));
            assert_eq!(threads, 0);
        }
        assert!(other.cause.get().is_none() && !must_halt());
    }

    #[test]
    fn a_thread_that_does_not_exit_is_reported_and_the_first_cause_is_kept() {
        let domain = domain();
        let (release, released) = mpsc::channel::<()>();
        domain.spawn(thread::Builder::new(), move || released.recv()).unwrap();
        domain.shut_down(Cause::Removed);
        domain.shut_down(Cause::Stopped);
        assert_eq!(domain.wait(Duration::from_millis(10)), (Cause::Removed, 1));
        drop(release);
        assert_eq!(domain.wait(TIMEOUT), (Cause::Removed, 0));
    }
}
