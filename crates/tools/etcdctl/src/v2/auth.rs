//! The v2 API's requests for users, roles and authentication.

use go_text::json;
use http::Method;
use serde::Deserialize;
use serde_json::Value;

use crate::v2::{
    cluster::{Cluster, Request, Target},
    error::Error,
    members::{error_of, expect},
    transport::HttpResponse,
};

/// A role. As in Go, a missing list differs from an empty one when roles are compared.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default)]
pub(crate) struct Role {
    pub(crate) role: String,
    permissions: Permissions,
    grant: Option<Permissions>,
    revoke: Option<Permissions>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default)]
struct Permissions {
    kv: ReadWrite,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default)]
struct ReadWrite {
    read: Option<Vec<String>>,
    write: Option<Vec<String>>,
}

impl Role {
    pub(crate) fn reads(&self) -> &[String] {
        self.permissions.kv.read.as_deref().unwrap_or_default()
    }

    pub(crate) fn writes(&self) -> &[String] {
        self.permissions.kv.write.as_deref().unwrap_or_default()
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct User {
    pub(crate) name: String,
    pub(crate) roles: Vec<String>,
}

#[derive(Clone, Copy, Debug)]
pub(crate) enum Kind {
    Users,
    Roles,
}

impl Kind {
    fn path(self) -> &'static str {
        match self {
            Kind::Users => "v2/auth/users",
            Kind::Roles => "v2/auth/roles",
        }
    }
}

fn request(method: Method, kind: Kind, name: &str) -> Request {
    let path = kind.path();
    let path = if name.is_empty() { path.to_owned() } else { format!("{path}/{name}") };
    Request::new(method, Target::Path(path.into_bytes()))
}

fn put(kind: Kind, name: &str, body: String) -> Request {
    let content_type = "application/json";
    Request { content_type, body: Some(body), ..request(Method::PUT, kind, name) }
}

fn send_checked(
    cluster: &Cluster,
    request: &Request,
    wanted: &[u16],
) -> Result<HttpResponse, Error> {
    let response = cluster.send(request, cluster.deadline())?;
    match expect(&response, wanted) {
        Ok(()) => Ok(response),
        Err(_) => Err(error_of(&response)),
    }
}

/// Enables or disables authentication.
pub(crate) fn switch(cluster: &Cluster, on: bool) -> Result<(), Error> {
    let method = if on { Method::PUT } else { Method::DELETE };
    let request = Request::new(method, Target::Path(b"v2/auth/enable".to_vec()));
    send_checked(cluster, &request, &[200, 201]).map(drop)
}

/// Returns the names of all users or roles.
pub(crate) fn list(cluster: &Cluster, kind: Kind) -> Result<Vec<String>, Error> {
    let mut request = request(Method::GET, kind, "");
    request.content_type = "application/json";
    let response = match kind {
        Kind::Users => send_checked(cluster, &request, &[200])?,
        // For roles, etcdctl 3.4 checks only the status code and ignores the error message.
        Kind::Roles => {
            let response = cluster.send(&request, cluster.deadline())?;
            expect(&response, &[200])?;
            response
        }
    };
    let (list, name) = match kind {
        Kind::Users => ("users", "user"),
        Kind::Roles => ("roles", "role"),
    };
    let found: Value = response.json()?;
    let items = found.get(list).and_then(Value::as_array).map_or(&[][..], Vec::as_slice);
    Ok(items.iter().map(|item| text(item.get(name))).collect())
}

fn text(value: Option<&Value>) -> String {
    value.and_then(Value::as_str).unwrap_or_default().to_owned()
}

pub(crate) fn add_user(cluster: &Cluster, name: &str, password: &str) -> Result<(), Error> {
    send_checked(cluster, &put_password(name, password), &[200, 201]).map(drop)
}

pub(crate) fn add_role(cluster: &Cluster, name: &str) -> Result<(), Error> {
    let body = role_body(name, |_| {});
    send_checked(cluster, &put(Kind::Roles, name, body), &[200, 201]).map(drop)
}

pub(crate) fn remove(cluster: &Cluster, kind: Kind, name: &str) -> Result<(), Error> {
    send_checked(cluster, &request(Method::DELETE, kind, name), &[200, 201]).map(drop)
}

pub(crate) fn user(cluster: &Cluster, name: &str) -> Result<User, Error> {
    read_user(&send_checked(cluster, &request(Method::GET, Kind::Users, name), &[200])?)
}

/// Grants or revokes roles.
pub(crate) fn change_user(
    cluster: &Cluster,
    name: &str,
    grant: bool,
    roles: &[String],
) -> Result<User, Error> {
    let body = user_body(name, |object| {
        object.null("roles");
        let change = if grant { "grant" } else { "revoke" };
        object.list(change, roles, |out, role| json::text(out, role));
    });
    read_user(&send_checked(cluster, &put(Kind::Users, name, body), &[200])?)
}

pub(crate) fn change_password(
    cluster: &Cluster,
    name: &str,
    password: &str,
) -> Result<User, Error> {
    read_user(&send_checked(cluster, &put_password(name, password), &[200])?)
}

fn put_password(name: &str, password: &str) -> Request {
    let body = user_body(name, |object| {
        object.text("password", password);
        object.null("roles");
    });
    put(Kind::Users, name, body)
}

fn user_body(name: &str, fill: impl FnOnce(&mut json::Object<'_>)) -> String {
    let mut body = String::new();
    json::object(&mut body, |object| {
        object.text_always("user", name);
        fill(object);
    });
    body
}

/// Decodes a user, whose roles may be names or objects. For each object, etcdctl 3.4 lists an empty
/// name before the real ones.
fn read_user(response: &HttpResponse) -> Result<User, Error> {
    let found: Value = response.json()?;
    let roles = found.get("roles").and_then(Value::as_array).map_or(&[][..], Vec::as_slice);
    let objects: Vec<&Value> = roles.iter().filter(|role| role.is_object()).collect();
    let mut names: Vec<String> = roles.iter().map(|role| text(Some(role))).collect();
    names.extend(objects.iter().map(|role| text(role.get("role"))));
    Ok(User { name: text(found.get("user")), roles: names })
}

pub(crate) fn role(cluster: &Cluster, name: &str) -> Result<Role, Error> {
    send_checked(cluster, &request(Method::GET, Kind::Roles, name), &[200])?.json()
}

/// Grants or revokes the read and write permissions for a path.
pub(crate) fn change_role(
    cluster: &Cluster,
    name: &str,
    grant: bool,
    path: &str,
    [read, write]: [bool; 2],
) -> Result<Role, Error> {
    let body = role_body(name, |object| {
        object.object(if grant { "grant" } else { "revoke" }, |object| {
            object.object("kv", |object| {
                for (name, wanted) in [("read", read), ("write", write)] {
                    match wanted {
                        true => object.list(name, &[path], |out, path| json::text(out, path)),
                        false => object.null(name),
                    }
                }
            });
        });
    });
    send_checked(cluster, &put(Kind::Roles, name, body), &[200])?.json()
}

fn role_body(name: &str, fill: impl FnOnce(&mut json::Object<'_>)) -> String {
    let mut body = String::new();
    json::object(&mut body, |object| {
        object.text_always("role", name);
        object.object("permissions", |object| {
            object.object("kv", |object| {
                object.null("read");
                object.null("write");
            });
        });
        fill(object);
    });
    body
}

#[cfg(test)]
mod tests {
    use super::*;

    fn response(body: &str) -> HttpResponse {
        let headers = hyper::HeaderMap::new();
        HttpResponse { status: 200, headers, body: body.to_owned().into() }
    }

    #[test]
    fn a_users_roles_may_be_names_or_objects() {
        let user = read_user(&response(r#"{"user":"u","roles":["a","b"]}"#)).unwrap();
        assert_eq!((user.name.as_str(), user.roles.join(" ").as_str()), ("u", "a b"));
        let body = r#"{"user":"u","roles":[{"role":"a","permissions":{"kv":{}}}]}"#;
        assert_eq!(read_user(&response(body)).unwrap().roles.join(" "), " a");
        assert_eq!(read_user(&response(r#"{"user":"u","roles":null}"#)).unwrap().roles.len(), 0);
    }

    #[test]
    fn a_missing_permission_list_differs_from_an_empty_one() {
        let role = |kv: &str| {
            response(&format!(r#"{{"role":"r","permissions":{{"kv":{kv}}}}}"#))
                .json::<Role>()
                .unwrap()
        };
        assert_ne!(role(r#"{"read":[]}"#), role("{}"));
        assert_eq!(role(r#"{"read":["/a"],"write":null}"#).reads(), ["/a"]);
        assert!(role("{}").writes().is_empty());
    }
}
