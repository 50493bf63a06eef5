//! The HTTP settings of the client listeners.

use super::access::Access;

#[derive(Clone, Debug)]
pub(crate) struct HttpSettings {
    /// The settings of each connection, which the kind of listener may restrict.
    pub(crate) connections: http_stack::Settings,
    /// The hosts and origins that may use the HTTP paths.
    pub(crate) access: Access,
}
