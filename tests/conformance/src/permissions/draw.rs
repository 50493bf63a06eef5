//! Draws role changes, and requests of the users that have those roles.
//!
//! There are few keys, so that permissions touch, overlap and share start keys, and each user can
//! access only some of them. The calls depend only on the seed.

use std::{collections::VecDeque, fmt};

use api::{
    authpb::{Permission, UserAddOptions},
    etcdserverpb::{self as pb, request_op::Request},
    range::prefix_end,
};
use bytes::Bytes;
use prost::Message;
use rand::{RngExt, SeedableRng, rngs::StdRng, seq::IndexedRandom};

use crate::requests::watch_request;

/// The users with random permissions. Their passwords are their names.
pub const USERS: [&str; 4] = ["ada", "ben", "cleo", "dan"];
const ROLES: [&str; 6] = ["r0", "r1", "r2", "r3", "r4", "r5"];
/// A role with more permissions than this is deleted and created again.
const PERMISSIONS_MAX: usize = 70;
/// The lease that some keys are attached to.
const LEASE: i64 = 7;
/// The number of transaction levels below the outermost one.
const DEPTH: usize = 2;

#[derive(Clone, Debug, PartialEq)]
pub struct Call {
    pub user: &'static str,
    /// The service and the method, such as `KV/Range`.
    pub method: &'static str,
    /// The encoded request.
    pub body: Bytes,
    shown: String,
}

impl Call {
    fn new(
        user: &'static str,
        method: &'static str,
        message: &(impl Message + fmt::Debug),
    ) -> Call {
        let body = message.encode_to_vec().into();
        let shown = format!("{message:?}");
        Call { user, method, body, shown }
    }

    /// Returns whether the method is a streaming one.
    pub fn streams(&self) -> bool {
        ["Watch/Watch", "KV/RangeStream", "Lease/LeaseKeepAlive"].contains(&self.method)
    }
}

impl fmt::Display for Call {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {} {}", self.user, self.method, self.shown)
    }
}

pub struct Generator {
    rng: StdRng,
    /// Whether both servers are 3.7 or later.
    is_3_7: bool,
    /// Whether both servers check the permissions for leases, for nested transactions, and for the
    /// lease and `prev_kv` of a put in a transaction. etcd does since 3.5.30 and 3.6.11.
    checks_all: bool,
    /// Calls that must come next.
    queue: VecDeque<Call>,
    /// The ranges that each role was granted.
    granted: [Vec<(Bytes, Bytes)>; ROLES.len()],
}

impl Generator {
    /// Returns a generator for a seed and the versions of the servers. It avoids three
    /// differences of releases before 3.7: they lack `RangeStream`, they allow an open-ended watch
    /// to a user who may read only its first key, and their permission tree has a different shape,
    /// which affects empty ranges.
    pub fn new(seed: u64, releases: &[[u32; 3]]) -> Generator {
        let is_3_7 = releases.iter().all(|release| *release >= [3, 7, 0]);
        let checks_all = releases
            .iter()
            .all(|release| *release >= if *release < [3, 6, 0] { [3, 5, 30] } else { [3, 6, 11] });
        let rng = StdRng::seed_from_u64(seed);
        let granted = std::array::from_fn(|_| Vec::new());
        let mut generator = Generator { rng, is_3_7, checks_all, queue: VecDeque::new(), granted };
        generator.queue.extend(["root"].into_iter().chain(USERS).map(log_in));
        let lease = pb::LeaseGrantRequest { id: LEASE, ttl: 100_000 };
        generator.queue.push_back(Call::new("root", "Lease/LeaseGrant", &lease));
        for (number, role) in ROLES.into_iter().enumerate() {
            generator.add_role(role);
            generator.give_role(USERS[number % USERS.len()], role);
        }
        generator
    }

    /// Returns the largest number of permissions in one role.
    pub fn largest_role(&self) -> usize {
        self.granted.iter().map(Vec::len).max().unwrap_or(0)
    }

    pub fn next_call(&mut self) -> Call {
        if let Some(call) = self.queue.pop_front() {
            return call;
        }
        if self.rng.random_bool(0.08) {
            self.change();
            return self.next_call();
        }
        let user = if self.rng.random_bool(0.03) { "root" } else { self.user() };
        match self.rng.random_range(0..100) {
            0..30 => Call::new(user, "KV/Range", &self.range()),
            30..35 if self.is_3_7 => Call::new(user, "KV/RangeStream", &self.range()),
            35..47 => Call::new(user, "KV/Put", &self.put()),
            47..58 => Call::new(user, "KV/DeleteRange", &self.delete()),
            58..65 => Call::new(user, "Watch/Watch", &self.watch()),
            65..68 if self.checks_all => {
                let request = pb::LeaseTimeToLiveRequest { id: LEASE, keys: true };
                Call::new(user, "Lease/LeaseTimeToLive", &request)
            }
            68..70 if self.checks_all => {
                let request = pb::LeaseKeepAliveRequest { id: LEASE };
                Call::new(user, "Lease/LeaseKeepAlive", &request)
            }
            _ => Call::new(user, "KV/Txn", &self.txn(DEPTH)),
        }
    }

    fn user(&mut self) -> &'static str {
        USERS.choose(&mut self.rng).expect("there are users")
    }

    /// Queues a change by root, followed by a read of the role.
    fn change(&mut self) {
        let number = self.rng.random_range(0..ROLES.len());
        let role = ROLES[number];
        match self.rng.random_range(0..100) {
            _ if self.granted[number].len() > PERMISSIONS_MAX => self.drop_role(number),
            0..45 => {
                let (key, range_end) = self.permission_range();
                self.grant(number, key, range_end);
            }
            // Changes the type of an existing permission.
            45..70 if !self.granted[number].is_empty() => {
                let (key, range_end) = self.granted_range(number);
                self.grant(number, key, range_end);
            }
            70..80 if !self.granted[number].is_empty() => {
                let (key, range_end) = self.granted_range(number);
                self.revoke(number, key, range_end);
            }
            80..84 => {
                let (key, range_end) = self.any_range();
                self.revoke(number, key, range_end);
            }
            84..90 => {
                let user = self.user();
                self.give_role(user, role);
            }
            90..97 => {
                let name = self.user().to_owned();
                let request = pb::AuthUserRevokeRoleRequest { name, role: role.to_owned() };
                self.by_root("Auth/UserRevokeRole", &request);
            }
            97..99 => self.replace_user(),
            _ => self.drop_role(number),
        }
        self.by_root("Auth/RoleGet", &pb::AuthRoleGetRequest { role: role.to_owned() });
    }

    fn by_root(&mut self, method: &'static str, message: &(impl Message + fmt::Debug)) {
        self.queue.push_back(Call::new("root", method, message));
    }

    fn add_role(&mut self, role: &str) {
        self.by_root("Auth/RoleAdd", &pb::AuthRoleAddRequest { name: role.to_owned() });
    }

    fn give_role(&mut self, user: &str, role: &str) {
        let user = user.to_owned();
        let role = role.to_owned();
        self.by_root("Auth/UserGrantRole", &pb::AuthUserGrantRoleRequest { user, role });
    }

    fn drop_role(&mut self, number: usize) {
        self.granted[number].clear();
        let role = ROLES[number];
        self.by_root("Auth/RoleDelete", &pb::AuthRoleDeleteRequest { role: role.to_owned() });
        self.add_role(role);
        let user = self.user();
        self.give_role(user, role);
    }

    /// Deletes a user, adds it again, and logs it in.
    fn replace_user(&mut self) {
        let user = self.user();
        let name = user.to_owned();
        self.by_root("Auth/UserDelete", &pb::AuthUserDeleteRequest { name: name.clone() });
        let options = Some(UserAddOptions { no_password: false });
        let password = name.clone();
        let request = pb::AuthUserAddRequest { name, password, options, ..Default::default() };
        self.by_root("Auth/UserAdd", &request);
        self.queue.push_back(log_in(user));
        self.give_role(user, ROLES[0]);
    }

    fn grant(&mut self, number: usize, key: Bytes, range_end: Bytes) {
        let range = (key.clone(), range_end.clone());
        if !self.granted[number].contains(&range) {
            self.granted[number].push(range);
        }
        let perm_type = self.rng.random_range(0..3);
        let perm = Some(Permission { perm_type, key, range_end });
        let request = pb::AuthRoleGrantPermissionRequest { name: ROLES[number].to_owned(), perm };
        self.by_root("Auth/RoleGrantPermission", &request);
    }

    fn revoke(&mut self, number: usize, key: Bytes, range_end: Bytes) {
        self.granted[number].retain(|(start, end)| *start != key || *end != range_end);
        let role = ROLES[number].to_owned();
        let request = pb::AuthRoleRevokePermissionRequest { role, key, range_end };
        self.by_root("Auth/RoleRevokePermission", &request);
    }

    fn granted_range(&mut self, number: usize) -> (Bytes, Bytes) {
        self.granted[number].choose(&mut self.rng).expect("checked by the caller").clone()
    }

    /// Draws one of sixteen letters, sometimes with a second byte, so that some keys lie between
    /// the letters.
    fn key(&mut self) -> Bytes {
        let mut key = vec![self.rng.random_range(b'a'..=b'p')];
        if self.rng.random_bool(0.4) {
            key.push(*[0, b'1', b'5', 0xff].choose(&mut self.rng).expect("not empty"));
        }
        key.into()
    }

    /// Draws a range for a permission. Most are narrow, so that users cannot access everything.
    fn permission_range(&mut self) -> (Bytes, Bytes) {
        let key = self.key();
        match self.rng.random_range(0..20) {
            0..6 => (key, Bytes::new()),
            6..18 => {
                let end = key[0] + self.rng.random_range(1..4);
                let end = if self.rng.random_bool(0.5) { vec![end] } else { vec![end, b'3'] };
                (key, end.into())
            }
            18 => (key, prefix_end(b"")),
            _ => self.any_range(),
        }
    }

    /// Draws a range of any shape. With 3.7, it may end at or before its start.
    fn any_range(&mut self) -> (Bytes, Bytes) {
        match self.range_of_any_shape() {
            (key, end) if !self.is_3_7 && end <= key && end[..] != [0] => (key, Bytes::new()),
            range => range,
        }
    }

    fn range_of_any_shape(&mut self) -> (Bytes, Bytes) {
        let key = self.key();
        match self.rng.random_range(0..20) {
            0..6 => (key, Bytes::new()),
            6..8 => (key.clone(), prefix_end(&key)),
            8 => (key.clone(), key),
            9 => (key, prefix_end(b"")),
            10 => (Bytes::from_static(&[0]), prefix_end(b"")),
            _ => (key, self.key()),
        }
    }

    fn range(&mut self) -> pb::RangeRequest {
        let (key, range_end) = self.any_range();
        pb::RangeRequest {
            key,
            range_end,
            revision: if self.rng.random_bool(0.04) { 1 << 40 } else { 0 },
            serializable: self.rng.random_bool(0.3),
            count_only: self.rng.random_bool(0.2),
            ..Default::default()
        }
    }

    fn put(&mut self) -> pb::PutRequest {
        pb::PutRequest {
            key: self.key(),
            value: Bytes::from_static(b"v"),
            lease: if self.rng.random_bool(0.03) { LEASE } else { 0 },
            prev_kv: self.rng.random_bool(0.2),
            ..Default::default()
        }
    }

    fn delete(&mut self) -> pb::DeleteRangeRequest {
        let (key, range_end) = self.any_range();
        pb::DeleteRangeRequest { key, range_end, prev_kv: self.rng.random_bool(0.2) }
    }

    fn watch(&mut self) -> pb::WatchRequest {
        let (key, mut range_end) = self.any_range();
        if !self.is_3_7 && range_end[..] == [0] {
            range_end.clear();
        }
        watch_request(pb::WatchCreateRequest { key, range_end, ..Default::default() })
    }

    fn txn(&mut self, depth: usize) -> pb::TxnRequest {
        let compares = self.rng.random_range(0..3);
        let compare = (0..compares).map(|_| {
            let (key, range_end) = self.any_range();
            pb::Compare { key, range_end, target: 1, ..Default::default() }
        });
        let compare = compare.collect();
        pb::TxnRequest { compare, success: self.branch(depth), failure: self.branch(depth) }
    }

    fn branch(&mut self, depth: usize) -> Vec<pb::RequestOp> {
        let count = self.rng.random_range(0..3);
        let operation = |_| {
            let request = match self.rng.random_range(0..10) {
                0..3 => Request::RequestRange(self.range()),
                3..6 => Request::RequestDeleteRange(self.delete()),
                6 if depth > 0 && self.checks_all => Request::RequestTxn(self.txn(depth - 1)),
                _ if self.checks_all => Request::RequestPut(self.put()),
                _ => Request::RequestPut(pb::PutRequest { lease: 0, prev_kv: false, ..self.put() }),
            };
            pb::RequestOp { request: Some(request) }
        };
        (0..count).map(operation).collect()
    }
}

fn log_in(user: &'static str) -> Call {
    let name = user.to_owned();
    let password = user.to_owned();
    Call::new(user, "Auth/Authenticate", &pb::AuthenticateRequest { name, password })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn calls_are_avoided_only_for_the_releases_that_differ_on_them() {
        let draws = |release| {
            let mut generator = Generator::new(1, &[[3, 7, 1], release]);
            let calls: Vec<_> = (0..500).map(|_| generator.next_call().method).collect();
            ["Lease/LeaseTimeToLive", "KV/RangeStream"].map(|method| calls.contains(&method))
        };
        assert_eq!([[3, 5, 29], [3, 6, 10]].map(draws), [[false, false]; 2]);
        assert_eq!([[3, 5, 30], [3, 6, 11]].map(draws), [[true, false]; 2]);
        assert_eq!(draws([3, 7, 0]), [true, true]);
    }
}
