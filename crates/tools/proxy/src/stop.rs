//! Stops a proxy at SIGTERM or SIGINT, after its connections have delivered their responses.

use std::{io, time::Duration};

use tokio::{
    signal::unix::{SignalKind, signal},
    sync::watch,
};

use crate::report::ProxyError;

/// How long connections may finish their requests, as at a member.
const DRAIN: Duration = Duration::from_secs(7);

/// Tells a connection that the proxy stops. The stop waits until every clone is dropped.
#[derive(Clone)]
pub(crate) struct Stop(watch::Receiver<bool>);

impl Stop {
    pub(crate) async fn begun(mut self) {
        let _ended = self.0.wait_for(|is_stopping| *is_stopping).await;
    }
}

/// Accepts connections until a signal arrives or `accept` fails, and then drains them.
pub(crate) async fn serve(accept: impl AsyncFnOnce(Stop) -> io::Error) -> Result<(), ProxyError> {
    let mut terminate = signal(SignalKind::terminate()).map_err(ProxyError::of)?;
    let mut interrupt = signal(SignalKind::interrupt()).map_err(ProxyError::of)?;
    let (stopping, stop) = watch::channel(false);
    let name = tokio::select! {
        error = accept(Stop(stop)) => return Err(ProxyError::of(error)),
        _ = terminate.recv() => "terminated",
        _ = interrupt.recv() => "interrupt",
    };

    tracing::info!(signal = name, "received signal; shutting down");
    stopping.send_replace(true);
    let _cut_off = tokio::time::timeout(DRAIN, stopping.closed()).await;
    Ok(())
}

/// Runs a proxy on a runtime of its own.
pub(crate) fn block_on(
    proxy: impl Future<Output = Result<(), ProxyError>>,
) -> Result<(), ProxyError> {
    let runtime = tokio::runtime::Builder::new_multi_thread().enable_all().build();
    let runtime = runtime.map_err(ProxyError::of)?;
    let result = runtime.block_on(proxy);
    // A DNS lookup can take half a minute.
    runtime.shutdown_background();
    result
}
