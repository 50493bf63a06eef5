//! A minimal gRPC client on top of `h2`, which uses less CPU than a generated stub.
//!
//! Everything stays on one thread, and each connection is one task. A call copies its message once,
//! into the write buffer of its connection.

mod channel;
mod method;
mod status;
mod target;

pub(crate) use channel::{Channel, Keep, Receiver, Sender};
pub(crate) use method::{Method, frame_into, framed, watch_request};
pub(crate) use status::{CallError, TRANSPORT};
pub(crate) use target::{Endpoint, Target, open_targets};

#[cfg(test)]
mod tests;
