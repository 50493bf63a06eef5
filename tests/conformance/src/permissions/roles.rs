//! Records how a server evaluates roles in which many permissions share a start key.
//!
//! `crates/state/auth/testdata/roles.txt` has the results of etcd 3.7.1. Each case has four lines:
//! the grants in order (`a-c:2` is type 2 on the range from a to c), the resulting role, the ranges
//! that its user may read, and those that it may not.

use std::fmt::Write as _;

use anyhow::Result;
use api::{
    authpb::{Permission, permission::Type},
    etcdserverpb as pb,
};
use rand::{RngExt, SeedableRng, rngs::StdRng, seq::IndexedRandom};
use tonic::Code;

use crate::{
    authentication::{add_user, enable, login, with_token},
    client::Client,
    member::Member,
    requests::range_request,
};

const CASES: usize = 48;
const QUESTIONS: usize = 24;

/// Runs every case on a member, and returns the results in the format of that file.
pub async fn record(member: &Member) -> Result<String> {
    let mut client = member.client().await;
    add_user(&mut client, "ada").await?;
    enable(&mut client).await?;
    let root = login(&mut client, "root").await?;
    let ada = login(&mut client, "ada").await?;
    let mut rng = StdRng::seed_from_u64(1);
    let mut text = String::new();
    for number in 0..CASES {
        let role = format!("role-{number}");
        let add = pb::AuthRoleAddRequest { name: role.clone() };
        client.auth.role_add(with_token(add, &root)).await?;
        let grant = pb::AuthUserGrantRoleRequest { user: "ada".into(), role: role.clone() };
        client.auth.user_grant_role(with_token(grant, &root)).await?;
        text += "granted";
        for _ in 0..rng.random_range(13..=60) {
            let perm = permission(&mut rng);
            write!(text, " {}", shown(&perm))?;
            let grant = pb::AuthRoleGrantPermissionRequest { name: role.clone(), perm: Some(perm) };
            client.auth.role_grant_permission(with_token(grant, &root)).await?;
        }
        let get = pb::AuthRoleGetRequest { role: role.clone() };
        let held = client.auth.role_get(with_token(get, &root)).await?.into_inner().perm;
        text += "\nheld";
        held.iter().for_each(|held| text += &format!(" {}", shown(held)));
        let (allowed, refused) = questions(&mut client, &mut rng, &ada).await?;
        writeln!(text, "\nallowed{allowed}\nrefused{refused}")?;
        let delete = pb::AuthRoleDeleteRequest { role };
        client.auth.role_delete(with_token(delete, &root)).await?;
    }
    Ok(text)
}

/// Reads random ranges, most of which end before they start. Returns the allowed and the refused
/// ones.
async fn questions(client: &mut Client, rng: &mut StdRng, token: &str) -> Result<(String, String)> {
    let mut allowed = String::new();
    let mut refused = String::new();
    for _ in 0..QUESTIONS {
        let one = letter(rng);
        let other = letter(rng);
        let backwards = rng.random_bool(0.8);
        let (key, end) = if backwards { (one.max(other), one.min(other)) } else { (one, other) };
        let text = format!(" {key}-{end}");
        let request = range_request(&key.to_string(), &end.to_string());
        match client.kv.range(with_token(request, token)).await {
            Ok(_) => allowed += &text,
            Err(status) if status.code() == Code::PermissionDenied => refused += &text,
            Err(status) => return Err(status.into()),
        }
    }
    Ok((allowed, refused))
}

fn letter(rng: &mut StdRng) -> char {
    char::from(rng.random_range(b'b'..=b'y'))
}

/// Draws a permission with one of only five start keys.
fn permission(rng: &mut StdRng) -> Permission {
    let key = *['d', 'h', 'm', 'q', 'u'].choose(rng).expect("not empty");
    let end = char::from_u32(key as u32 + rng.random_range(0..9)).expect("a letter");
    let range_end = if end == key { String::new() } else { end.to_string() };
    let types = [Type::Read, Type::Write, Type::Readwrite];
    let perm_type = *types.choose(rng).expect("not empty") as i32;
    Permission { perm_type, key: key.to_string().into(), range_end: range_end.into() }
}

fn shown(permission: &Permission) -> String {
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    let key = text(&permission.key);
    let end = text(&permission.range_end);
    format!("{key}-{end}:{}", permission.perm_type)
}
