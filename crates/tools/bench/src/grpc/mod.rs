//! A gRPC client of the smallest cost: HTTP/2 frames by `h2`, on one thread, without a stub.
//!
//! Invariants: nothing here leaves its thread; a connection is one task, on the socket of `front`; a call
//! copies its message once, into the write buffer of its connection.

pub(crate) mod channel;
pub(crate) mod endpoint;
pub(crate) mod frame;
pub(crate) mod method;
pub(crate) mod status;
pub(crate) mod stream;
pub(crate) mod target;

#[cfg(test)]
mod tests;
