//! What a member serves to clients: the gRPC services and their dispatcher, the JSON gateway, the
//! v2 API, and the HTTP paths for health, metrics and debugging.
//!
//! It reaches the member through the `Handle` of `member-runtime`, and `daemon` gives it its
//! sockets.

#![forbid(unsafe_code)]
#![cfg_attr(test, allow(clippy::disallowed_methods, reason = "a test has one runtime"))]

pub mod accept;
pub mod http;
pub mod listener;
mod redirect;
pub mod services;
pub mod tls_refusal;
mod v2http;
