//! How clients are served over HTTP.

use super::access::Access;

/// Settings of the listeners for clients.
#[derive(Clone, Debug)]
pub(crate) struct HttpSettings {
    /// How each connection is served, as far as its listener does not decide that.
    pub(crate) connections: http_stack::Settings,
    /// The hosts and origins that may use the HTTP paths.
    pub(crate) access: Access,
}
