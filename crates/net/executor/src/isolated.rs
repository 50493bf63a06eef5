//! Threads for optional work, whose panic does not stop the process.
//!
//! A release build aborts on a panic, so there is no unwinding to catch. The panic hook runs before
//! the abort. On an isolated thread, it reports the panic and never returns.

use std::{
    cell::Cell,
    io, panic,
    sync::{Once, mpsc},
    thread,
};

use crate::priority;

type Report = Box<dyn FnOnce(String)>;

thread_local! {
    static ON_PANIC: Cell<Option<Report>> = const { Cell::new(None) };
}

/// Runs `work` on a new thread with low priority. The channel receives its result, or the text of
/// its panic.
///
/// After a panic, the thread sleeps forever and keeps what it owns, so `work` must share no lock
/// with other threads. Threads that it starts are not isolated. The first call wraps the panic hook
/// of the process, so an embedded member must not use this. After a panic, any attempt to replace
/// the hook blocks.
pub fn spawn_isolated<T: Send + 'static>(
    name: &str,
    work: impl FnOnce() -> T + Send + 'static,
) -> io::Result<mpsc::Receiver<Result<T, String>>> {
    static HOOK: Once = Once::new();
    HOOK.call_once(|| {
        let others = panic::take_hook();
        panic::set_hook(Box::new(move |panic| {
            let Ok(Some(report)) = ON_PANIC.try_with(Cell::take) else { return others(panic) };
            report(panic.to_string());
            loop {
                thread::park();
            }
        }));
    });
    let (sender, result) = mpsc::channel();
    thread::Builder::new().name(name.to_owned()).spawn(move || {
        priority::set_background();
        priority::set_nice();
        let on_panic = sender.clone();
        ON_PANIC.set(Some(Box::new(move |text| drop(on_panic.send(Err(text))))));
        let _abandoned = sender.send(Ok(work()));
    })?;
    Ok(result)
}

#[cfg(test)]
mod tests {
    use std::process::{self, Command};

    use super::*;

    const CHILD: &str = "OXETCD_TEST_OF_ISOLATION";
    const PASSED: i32 = 42;

    struct AbortsOnUnwind;

    impl Drop for AbortsOnUnwind {
        fn drop(&mut self) {
            process::abort();
        }
    }

    /// This needs a process of its own, because the test harness replaces the panic hook before it
    /// exits.
    #[test]
    fn a_panic_is_reported_without_unwinding_and_other_threads_panic_as_before() {
        if std::env::var_os(CHILD).is_none() {
            let mut child = Command::new(std::env::current_exe().unwrap());
            let output = child.arg("isolated::tests::").env(CHILD, "1").output().unwrap();
            return assert_eq!(output.status.code(), Some(PASSED), "{output:?}");
        }
        let failed = spawn_isolated::<()>("failing", || {
            let _guard = AbortsOnUnwind;
            panic!("broken");
        });
        let passed = failed.unwrap().recv().unwrap().is_err_and(|text| text.ends_with("broken"))
            && thread::spawn(|| panic!("expected")).join().is_err()
            && spawn_isolated("next", || 7).unwrap().recv() == Ok(Ok(7));
        process::exit(if passed { PASSED } else { 1 });
    }
}
