//! Accepts connections on the console's listeners.

use std::{net::IpAddr, time::Duration};

use config::Config;
use futures_util::future::join_all;
use member_runtime::handle::Handle;
use tls::Acceptor;
use tokio::task::{AbortHandle, JoinSet};

use crate::{
    console::{Console, Reporter},
    listen::Listener,
    tls_setup::log_refusal,
};

/// The connections that one listener keeps open. A browser opens up to six.
const CONNECTIONS_MAX: usize = 128;
/// How many of them may come from one address of another machine.
const OF_ADDRESS_MAX: usize = 32;
/// How long a connection may take to send its first byte and complete its handshake.
const ARRIVAL: Duration = Duration::from_secs(20);

/// Starts to serve the console until the member stops, if it has any listeners.
pub(crate) fn spawn(
    handle: &Handle,
    config: &Config,
    reporter: Reporter,
    listeners: Vec<(Listener, Acceptor)>,
    tasks: &mut JoinSet<()>,
) {
    if listeners.is_empty() {
        return;
    }
    let (urls, edits) = (config.listen_console_urls().texts(), config.console_allow_edits());
    tracing::info!(urls = %logging::strings(&urls), "allow-edits" = edits, "serving the web console");
    let (console, handle) = (Console::new(handle, config, reporter), handle.clone());
    tasks.spawn(async move {
        let accepting = listeners.iter().map(|(listener, tls)| accept(&console, listener, tls));
        tokio::select! {
            _ = join_all(accepting) => {}
            () = console.run(&handle) => {}
            () = handle.progress().wait_stopping() => {}
        }
    });
}

/// Accepts connections. Dropping the future closes them.
async fn accept(console: &Console, listener: &Listener, acceptor: &Acceptor) {
    let mut connections = JoinSet::new();
    let mut remotes: Vec<(IpAddr, AbortHandle)> = Vec::new();
    loop {
        let accepted = tokio::select! {
            accepted = listener.accept(), if connections.len() < CONNECTIONS_MAX => accepted,
            Some(_) = connections.join_next() => continue,
        };
        match accepted {
            Ok(socket) => {
                let ip = socket.remote_address().map(|remote| remote.ip().to_canonical());
                let ip = ip.filter(|ip| !ip.is_loopback());
                remotes.retain(|(_, task)| !task.is_finished());
                if remotes.iter().filter(|(it, _)| Some(*it) == ip).count() < OF_ADDRESS_MAX {
                    let serving = serve(console.clone(), acceptor.clone(), socket);
                    let task = connections.spawn(executor::guard_task(serving));
                    remotes.extend(ip.map(|ip| (ip, task)));
                }
            }
            Err(error) => {
                tracing::warn!(%error, "failed to accept a console connection");
                tokio::time::sleep(Duration::from_millis(50)).await;
            }
        }
    }
}

async fn serve(console: Console, acceptor: Acceptor, socket: tls::Socket) {
    let remote = socket.remote_address();
    match tokio::time::timeout(ARRIVAL, acceptor.accept(socket)).await {
        Ok(Ok((stream, identity))) => console.serve(stream, &identity).await,
        Ok(Err(error)) => log_refusal("console", remote, &error),
        // Browsers open connections that they never use.
        Err(_) => {}
    }
}
