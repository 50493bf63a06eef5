//! Routes the requests of the v2 API to their handlers.

use go_text::escape::{Part, unescape};
use http::{Request, Response, StatusCode};
use http_stack::{Incoming, reply::go_error};
use tonic::body::Body;
use v2store::text;

use super::{V2, auth, keys, members, message, roles, stats, users};

impl V2 {
    /// Serves a request whose path begins with `/v2/`.
    pub(crate) async fn route(&self, request: Request<Incoming>) -> Response<Body> {
        let Ok(path) = unescape(request.uri().path(), Part::Path) else {
            return go_error(StatusCode::BAD_REQUEST, "400 Bad Request");
        };
        if let Some(below) = keys::below(&path) {
            return keys::serve(self, request, below).await;
        }
        let path = text::from_bytes(&path);
        match path.as_str() {
            "/v2/machines" => members::machines(self, &request),
            "/v2/stats/self" => stats::own(self, &request),
            "/v2/stats/leader" => stats::leader(self, &request),
            "/v2/stats/store" => stats::store(self, &request),
            "/v2/members" => members::serve(self, request, "").await,
            "/v2/auth/enable" => auth::serve(self, request).await,
            "/v2/auth/users" => users::serve_all(self, request).await,
            "/v2/auth/roles" => roles::serve_all(self, request).await,
            _ => {
                if let Some(id) = path.strip_prefix("/v2/members/") {
                    return members::serve(self, request, id).await;
                }
                if path.starts_with("/v2/auth/users/") || path.starts_with("/v2/auth/roles/") {
                    return self.named(request, &path).await;
                }
                go_error(StatusCode::NOT_FOUND, "404 page not found")
            }
        }
    }

    /// Serves the paths below `/v2/auth/users/` and `/v2/auth/roles/`.
    async fn named(&self, request: Request<Incoming>, path: &str) -> Response<Body> {
        let path = v2store::clean(path);
        let mut parts = path.split('/').skip(3);
        match (parts.next(), parts.next(), parts.next()) {
            (Some("users"), None, _) => users::serve_all(self, request).await,
            (Some("roles"), None, _) => roles::serve_all(self, request).await,
            (Some("users"), Some(name), None) => users::serve(self, request, name).await,
            (Some("roles"), Some(name), None) => roles::serve(self, request, name).await,
            _ => message(StatusCode::BAD_REQUEST, "Invalid path"),
        }
    }
}
