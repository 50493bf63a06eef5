//! A minimal gRPC client on top of `h2`, which uses less CPU than a generated stub.
//!
//! Everything stays on one thread, and each connection is one task. A call copies its message once,
//! into the write buffer of its connection.

pub(crate) mod channel;
pub(crate) mod endpoint;
pub(crate) mod frame;
pub(crate) mod method;
pub(crate) mod status;
pub(crate) mod stream;
pub(crate) mod target;

#[cfg(test)]
mod tests;
