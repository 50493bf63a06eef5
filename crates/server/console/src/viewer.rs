//! Identifies the console's user, and creates the gRPC client that acts on their behalf.

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use client::Client;
use http::{Extensions, HeaderMap, HeaderValue, header};
use member_runtime::{
    auth::{Caller, CommonName},
    calls::Connection,
};
use tonic::{Status, body::Body, metadata::MetadataMap};

use crate::{guard::Link, reply::ApiError, state::State};

/// The time limit for all gRPC calls of one request.
const TIMEOUT: Duration = Duration::from_secs(15);
const NOT_READY: &str = "This member has not been part of a quorum since it started, so it serves \
    only the overview.";

/// The credentials of a request, which have not been checked yet.
#[derive(Clone, Default)]
pub(crate) struct Credentials {
    /// The ID of the session that `token` belongs to.
    pub(crate) session: Option<String>,
    pub(crate) token: Option<String>,
    pub(crate) common_name: Option<Arc<str>>,
    /// Whether the connection bypasses the requirement of a client certificate, and so may see no
    /// keys.
    pub(crate) hides_keys: bool,
}

impl Credentials {
    /// Takes the token from the session cookie, or else from a `Bearer` header.
    pub(crate) fn of(state: &State, link: &Link, headers: &HeaderMap) -> Credentials {
        let texts =
            |name| headers.get_all(name).into_iter().filter_map(|value| value.to_str().ok());
        let name = cookie_name(state, link);
        let cookies = texts(header::COOKIE).flat_map(|all| all.split(';'));
        let mut ids = cookies.filter_map(|it| it.trim().strip_prefix(&name)?.strip_prefix('='));
        let open = |id: &str| Some((id.to_owned(), state.sessions.token(id, Instant::now())?));
        let (session, token) = ids.find_map(open).unzip();
        let bearer = texts(header::AUTHORIZATION).find_map(|value| value.strip_prefix("Bearer "));
        let token = token.or(bearer.map(str::to_owned));
        let hides_keys = state.keys_need_tls && !link.is_tls;
        Credentials { session, token, common_name: link.common_name.clone(), hides_keys }
    }

    /// Returns the text that the CSRF token of these credentials is derived from.
    pub(crate) fn subject(&self) -> String {
        format!("{:?}", (&self.session, &self.token, &self.common_name))
    }

    /// Adds the credentials to a request as a client listener would have received them.
    fn attach(&self, headers: &mut HeaderMap, extensions: &mut Extensions) {
        if let Some(token) = &self.token {
            // An empty token is rejected, whereas a missing one would select the certificate.
            headers.insert("token", token.parse().unwrap_or(HeaderValue::from_static("")));
        }
        if let Some(name) = &self.common_name {
            extensions.insert(CommonName(name.clone()));
        }
    }

    pub(crate) fn caller(&self) -> Caller {
        let mut headers = HeaderMap::new();
        let mut extensions = Extensions::new();
        self.attach(&mut headers, &mut extensions);
        Caller::new(&MetadataMap::from_headers(headers), &extensions)
    }

    /// Returns a client for the calls of one request.
    pub(crate) fn client(
        &self,
        state: &State,
        connection: &Arc<Connection>,
    ) -> Result<Client, ApiError> {
        let credentials = self.clone();
        let connection = connection.clone();
        let status = state.handle.status.clone();
        let grpc = state.grpc.clone();
        let client = Client::in_process(Arc::new(move |request: http::Request<Body>| {
            let (mut head, body) = request.into_parts();
            credentials.attach(&mut head.headers, &mut head.extensions);
            let status = status.clone();
            let grpc = grpc.clone();
            let connection = connection.clone();
            Box::pin(async move {
                // On a client listener, the call would wait instead.
                if !status.progress.is_ready() {
                    return Status::failed_precondition(NOT_READY).into_http();
                }
                grpc.call(http::Request::from_parts(head, body), &connection).await
            })
        }))?;
        Ok(client.with_timeout(TIMEOUT))
    }
}

/// Returns the name of the session cookie. Cookies ignore ports, and several members may share a
/// host.
pub(crate) fn cookie_name(state: &State, link: &Link) -> String {
    let prefix = if link.is_tls { "__Host-" } else { "" };
    format!("{prefix}oxetcd-{}", state.handle.member())
}

/// A user with valid credentials, or an anonymous one while authentication is disabled.
pub(crate) struct Viewer {
    pub(crate) credentials: Credentials,
    /// The etcd user; `None` while authentication is disabled.
    pub(crate) user: Option<String>,
    pub(crate) is_admin: bool,
    pub(crate) connection: Arc<Connection>,
    pub(crate) client: Client,
}

impl Viewer {
    pub(crate) async fn identify(
        state: &State,
        connection: &Arc<Connection>,
        credentials: &Credentials,
    ) -> Result<Viewer, ApiError> {
        let who = state.handle.auth.identify(&credentials.caller()).await?;
        let is_admin = {
            let auth = state.handle.shared().auth();
            if auth.is_enabled() && who.is_none() {
                return Err(ApiError::signed_out());
            }
            // A JWT is outdated by any change to users or roles, such as a new password.
            let is_outdated = who.as_ref().is_some_and(|who| auth.check_current(who).is_err());
            if is_outdated && credentials.token.is_some() {
                return Err(ApiError::signed_out());
            }
            // The details for administrators include the names of keys.
            !credentials.hides_keys && auth.check_admin(&who.clone().unwrap_or_default()).is_ok()
        };

        let client = credentials.client(state, connection)?;
        let user = who.map(|who| who.user);
        Ok(Viewer {
            credentials: credentials.clone(),
            user,
            is_admin,
            connection: connection.clone(),
            client,
        })
    }
}
