//! Connections between an [`crate::Acceptor`] and a [`crate::Connector`], with certificates made
//! for the purpose or by other programs.

mod alerts;
pub(crate) mod authority;
mod files;
mod handshake;
mod key_types;
mod limits;
mod other_makers;
mod pair;
mod post_quantum;
