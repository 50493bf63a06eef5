//! The web console: embedded pages, and the JSON API behind them (docs/operate/console.md).
//!
//! A request passes `guard` (host, origin and transport), is attributed to a `viewer`, and is then
//! served by a handler in `api`. Handlers read and write through an in-process gRPC client that
//! carries the viewer's credentials, so the member checks, queues and audits them like any other
//! call. The exception is the state of the members, which `cluster` collects from each member's
//! [`Reporter`].

#![forbid(unsafe_code)]
#![cfg_attr(test, allow(clippy::disallowed_methods, reason = "a test has one runtime"))]

mod api;
mod assets;
mod attempts;
mod cluster;
mod guard;
mod listeners;
mod query;
mod reply;
mod report;
mod routes;
mod series;
mod sessions;
mod state;
mod viewer;

pub use listeners::spawn;
pub use report::{PEER_PATH, Reporter, reporter};
