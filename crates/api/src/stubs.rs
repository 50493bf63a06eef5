//! The code that all generated gRPC stubs share. They add the names and types of each method.

#[cfg(feature = "client")]
pub mod client;
#[cfg(feature = "server")]
pub mod server;
