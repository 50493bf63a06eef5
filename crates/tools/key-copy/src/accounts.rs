//! The users, roles and permissions of a file.

mod plan;
#[cfg(test)]
mod tests;

use std::{collections::BTreeMap, fmt};

use api::authpb::{self, permission::Type};
use bytes::Bytes;
use key_view::{decode::text, keyspace::range_of};
use serde::Deserialize;

use crate::file::{Named, Text};
pub use plan::{Plan, Step};

/// The name of the user and of the role that have all permissions.
pub(crate) const ROOT: &str = "root";

/// What a file asks for.
#[derive(Debug, PartialEq)]
pub struct Wanted {
    pub(crate) roles: Vec<Role>,
    pub(crate) users: Vec<User>,
}

#[derive(Debug, Deserialize, PartialEq)]
#[serde(deny_unknown_fields, expecting = "a `name` with its `permissions`")]
pub(crate) struct Role {
    name: String,
    #[serde(default)]
    permissions: Vec<Permission>,
}

#[derive(Clone, Debug, Deserialize, PartialEq)]
#[serde(deny_unknown_fields, expecting = "a `name` with its `roles`")]
pub struct User {
    pub name: String,
    #[serde(default)]
    roles: Vec<String>,
    /// Where the password comes from, if the user has to be created.
    pub password_file: Option<String>,
    pub password_env: Option<String>,
}

impl Named for Role {
    const KIND: &str = "role";

    fn name(&self) -> Bytes {
        self.name.clone().into()
    }
}

impl Named for User {
    const KIND: &str = "user";

    fn name(&self) -> Bytes {
        self.name.clone().into()
    }
}

#[derive(Clone, Debug, Deserialize, PartialEq)]
#[serde(try_from = "Written")]
pub struct Permission(pub authpb::Permission);

/// A permission as a file has it.
#[derive(Deserialize)]
#[serde(deny_unknown_fields, expecting = "`access` with a `key` or a `prefix`")]
struct Written {
    access: String,
    prefix: Option<Text>,
    key: Option<Text>,
    range_end: Option<Text>,
}

impl TryFrom<Written> for Permission {
    type Error = &'static str;

    fn try_from(written: Written) -> Result<Permission, &'static str> {
        let access = Type::from_str_name(&written.access.to_uppercase());
        let access = access.ok_or("`access` must be read, write or readwrite")?;
        let (key, range_end) = match (written.prefix, written.key, written.range_end) {
            (Some(prefix), None, None) => range_of(&prefix.0),
            (None, Some(key), end) => (key.0, end.map_or(Bytes::new(), |end| end.0)),
            _ => {
                return Err("a permission has a `prefix`, or a `key` with an optional `range_end`");
            }
        };
        Ok(Permission(authpb::Permission { perm_type: access.into(), key, range_end }))
    }
}

impl Permission {
    pub(crate) fn access_name(&self) -> String {
        self.0.perm_type().as_str_name().to_lowercase()
    }

    /// Returns the fields that describe its range.
    pub(crate) fn fields(&self) -> Vec<(&'static str, &[u8])> {
        let authpb::Permission { key, range_end, .. } = &self.0;
        let is_of = |prefix: &&[u8]| range_of(prefix) == (key.clone(), range_end.clone());
        match [&[][..], key].into_iter().find(is_of) {
            Some(prefix) => vec![("prefix", prefix)],
            None if range_end.is_empty() => vec![("key", key)],
            None => vec![("key", key), ("range_end", range_end)],
        }
    }

    /// Returns whether a member would grant it. A cluster may have others from etcd before 3.5.9.
    fn is_valid(&self) -> bool {
        let authpb::Permission { key, range_end, .. } = &self.0;
        !key.is_empty() && !api::range::KeyRange::new(key.clone(), range_end.clone()).is_empty()
    }

    fn has_range_of(&self, other: &Permission) -> bool {
        (&self.0.key, &self.0.range_end) == (&other.0.key, &other.0.range_end)
    }
}

impl fmt::Display for Permission {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "{} on", self.access_name())?;
        self.fields().into_iter().try_for_each(|(name, bytes)| match bytes {
            [] => write!(out, " {name} \"\""),
            bytes => write!(out, " {name} {}", text::key(bytes)),
        })
    }
}

/// Sorts permissions, and adds up those on the same range.
pub(crate) fn merged<'a>(all: impl IntoIterator<Item = &'a authpb::Permission>) -> Vec<Permission> {
    let mut ranges = BTreeMap::new();
    for permission in all {
        let range = (&permission.key, &permission.range_end);
        let sum = ranges.entry(range).or_insert_with(|| permission.clone());
        if sum.perm_type != permission.perm_type {
            sum.set_perm_type(Type::Readwrite);
        }
    }
    ranges.into_values().map(Permission).collect()
}
