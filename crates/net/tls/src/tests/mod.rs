//! Tests that connect a [`crate::Connector`] to an [`crate::Acceptor`], with generated certificates
//! and with fixtures from other programs.

mod alerts;
pub(crate) mod ca;
mod files;
mod fixtures;
mod handshake;
mod key_types;
mod limits;
mod pair;
mod post_quantum;
mod strict;
