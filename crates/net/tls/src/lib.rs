//! TLS for listeners and outgoing connections, following etcd's `client/pkg/transport`, on rustls
//! and AWS-LC.
//!
//! [`Acceptor`] turns an accepted socket into a [`Stream`] and a [`PeerIdentity`], and
//! [`Connector`] opens connections. Both reload certificates, keys, CAs and revocation lists when
//! their files change. [`self_signed`] generates the certificates for `--auto-tls`.
//!
//! Invariants:
//! - A certificate that is reported as verified was verified on that connection. Sessions are never
//!   resumed when certificates are checked.
//! - Handshakes have a timeout, and their number is limited.
//! - No input from the network causes a panic.

#![deny(unsafe_code)]

mod accept;
mod chain;
mod connect;
mod crash;
mod crl;
pub mod der;
mod error;
pub mod expiry;
mod flaw;
mod handshakes;
mod host_name;
mod identity;
mod key_limits;
mod key_pair;
mod listen;
mod lookup;
mod lookup_error;
mod notes;
mod parts;
mod pem;
mod policy;
mod proxy;
mod read_ahead;
mod reload;
#[allow(unsafe_code, reason = "no library wraps gethostbyaddr_r")]
mod remote;
#[allow(unsafe_code, reason = "no library wraps TCP_RTO_MIN_US")]
pub mod retransmission;
mod revocation;
mod roots;
pub mod self_signed;
mod shared_lookup;
mod stream;
#[cfg(test)]
mod tests;
mod verifier;
mod writes;
mod x509;

pub use accept::{Acceptor, ServerOptions};
pub use connect::{ClientOptions, Connector, Scheme};
pub use crash::ResetIfBusy;
pub use error::{Alert, Distrust, Error, Rejected};
#[doc(hidden)]
pub use flaw::Flaw;
pub use identity::{PeerIdentity, VerifiedCertificate};
pub use key_limits::unsupported_key;
pub use listen::{ListenOptions, listen};
pub use lookup::{connect_tcp, is_unknown_host, look_up};
#[doc(hidden)]
pub use lookup_error::LookupError;
pub use notes::CertificateNames;
pub use parts::{check_key_pair, common_name, own_certificate};
pub use policy::Policy;
pub use proxy::{InvalidProxy, Proxy, Tunnel};
pub use read_ahead::ReadAhead;
pub use revocation::Revocable;
pub use stream::{Socket, Stream};
pub use verifier::Allowed;

/// The ALPN name of HTTP/2.
pub const HTTP2: &str = "h2";
/// The ALPN name of HTTP/1.1.
pub const HTTP1: &str = "http/1.1";
