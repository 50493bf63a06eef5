//! Users, roles and permissions.

use api::etcdserverpb::{
    AuthRoleGetRequest, AuthRoleListRequest, AuthUserGetRequest, AuthUserListRequest,
};
use client::{Client, Error};
use futures_util::future::try_join_all;
use key_view::decode::text;
use serde_json::{Value, json};

use super::{Call, watchers::range};
use crate::reply::{Reply, ok};

/// The number of users, and of roles, on one page. Reading each of them takes a Raft proposal.
const PAGE: usize = 50;

/// Lists one `page` of all users and roles for an administrator. Other users get only their own.
pub(crate) async fn access(call: &Call<'_>) -> Reply {
    let client = call.quorum()?;
    let viewer = &call.viewer;
    let (users, roles) = if viewer.is_admin {
        let users = client.user_list(AuthUserListRequest {}).await?.users;
        (users, client.role_list(AuthRoleListRequest {}).await?.roles)
    } else {
        let name = viewer.user.clone().unwrap_or_default();
        (vec![name.clone()], client.user_get(AuthUserGetRequest { name }).await?.roles)
    };
    let page = usize::try_from(call.query.number("page")?.unwrap_or(0)).unwrap_or(usize::MAX);
    let skipped = page.saturating_mul(PAGE);
    let has_more = users.len().max(roles.len()) > skipped.saturating_add(PAGE);
    let users =
        try_join_all(users.into_iter().skip(skipped).take(PAGE).map(|it| user(&client, it)))
            .await?;
    let roles =
        try_join_all(roles.into_iter().skip(skipped).take(PAGE).map(|it| role(&client, it)))
            .await?;
    ok(
        &json!({ "is_enabled": viewer.user.is_some(), "users": users, "roles": roles, "has_more": has_more }),
    )
}

async fn user(client: &Client, name: String) -> Result<Value, Error> {
    let roles = client.user_get(AuthUserGetRequest { name: name.clone() }).await?.roles;
    let roles: Vec<_> = roles.iter().map(|role| text::key(role.as_bytes())).collect();
    Ok(json!({ "name": text::key(name.as_bytes()), "roles": roles }))
}

async fn role(client: &Client, name: String) -> Result<Value, Error> {
    let permissions = client.role_get(AuthRoleGetRequest { role: name.clone() }).await?.perm;
    let permissions = permissions.iter().map(|it| {
        json!({ "type": it.perm_type().as_str_name().to_lowercase(), "range": range(&it.key, &it.range_end) })
    });
    Ok(json!({ "name": text::key(name.as_bytes()), "permissions": permissions.collect::<Value>() }))
}
