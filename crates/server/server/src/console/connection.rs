//! Serves the connections of browsers, and does the console's periodic work.

use std::{
    convert::Infallible,
    sync::Arc,
    time::{Duration, Instant},
};

use config::Config;
use hyper::{server::conn::http1, service::service_fn};
use hyper_util::rt::{TokioIo, TokioTimer};
use member_runtime::{
    admission::calls::Ends, common::clock::unix_ms, handle::Handle,
    telemetry::metrics::totals::Totals,
};
use tokio::time::{MissedTickBehavior, interval, timeout};

use crate::console::{
    guard::Link, report::Reporter, routes, series::STEP, state::State, viewer::Credentials,
};

/// How long a connection may wait for the head of its next request.
const IDLE: Duration = Duration::from_secs(20);
/// After this time a connection is closed, so that a certificate is verified again, and a client that
/// does not read cannot keep a response in memory.
const LIFETIME: Duration = Duration::from_secs(300);
/// How long the last request of a connection may then take.
const GRACE: Duration = Duration::from_secs(30);
/// The limit on the head of a request.
const HEAD_BYTES_MAX: usize = 128 << 10;

/// The console of one member. Clones share their sessions.
#[derive(Clone)]
pub(crate) struct Console(Arc<State>);

impl Console {
    /// Creates the console. [`Console::run`] must run for as long as it serves.
    pub(crate) fn new(handle: &Handle, config: &Config, reporter: Reporter) -> Console {
        Console(Arc::new(State::new(handle, config, reporter)))
    }

    /// Samples the metrics for the charts and maintains the sessions. It never returns.
    pub(crate) async fn run(&self, handle: &Handle) {
        let state = &self.0;
        let mut ticks = interval(STEP);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            ticks.tick().await;
            let totals = Totals::from(handle);
            state.series.lock().add(Instant::now(), unix_ms(), totals);
            // A simple token expires after minutes without use, which would end the session of a
            // hidden tab. Using it also reveals whether a change of password has revoked it.
            for (id, token) in state.sessions.sweep(Instant::now()) {
                let caller = Credentials { token: Some(token), ..Credentials::default() }.caller();
                if state.auth.identify(&caller).await.is_err() {
                    state.sessions.close(&id);
                }
            }
        }
    }

    /// Serves one connection until it closes.
    pub(crate) async fn serve(&self, stream: tls::Stream, identity: &tls::PeerIdentity) {
        let link = Link {
            ends: Ends { remote: identity.remote, local: stream.socket().local_address() },
            is_tls: identity.is_tls,
            common_name: identity.common_name().map(Arc::from),
        };
        let client = self.0.clients.connect(link.ends, identity.common_name());
        let service = service_fn(|request| {
            let (state, link, client) = (self.0.clone(), link.clone(), client.clone());
            async move { Ok::<_, Infallible>(routes::respond(&state, &link, &client, request).await) }
        });
        let mut builder = http1::Builder::new();
        builder.timer(TokioTimer::new()).header_read_timeout(IDLE).max_buf_size(HEAD_BYTES_MAX);
        let connection = builder.serve_connection(TokioIo::new(stream), service);
        tokio::pin!(connection);
        let served = tokio::select! {
            served = timeout(LIFETIME, connection.as_mut()) => served,
            () = client.evicted() => return,
        };
        if served.is_err() {
            connection.as_mut().graceful_shutdown();
            let _ = timeout(GRACE, connection).await;
        }
    }
}
