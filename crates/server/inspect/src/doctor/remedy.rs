//! Builds the commands in remedies, so that they work exactly as printed. They repeat the
//! connection flags that the doctor was given, but never a password or a token.
//!
//! [`Commands`] writes a command, and the methods of [`Visits`] here choose its endpoints.

use std::collections::BTreeMap;

use api::etcdserverpb::Member;
use client::member::own_urls;
use go_text::quote::shell_word;

use super::{visit::Visit, visits::Visits};

/// The connection flags of etcdctl that `etcdutl rebuild` has too.
const REBUILD_FLAGS: [&str; 4] = ["cacert", "cert", "key", "insecure-skip-tls-verify"];
/// The timeout for commands whose duration depends on the size of the backend.
pub(super) const LONG_TIMEOUT: (&str, &str) = ("command-timeout", "10m");
/// The step after starting a member. One that the kernel kills logs nothing.
pub(super) const IF_IT_FAILS: &str = "if a member exits or does not join, read its server log, and \
    if that gives no reason, look in the kernel log for a lack of memory";
/// The remedy if the real one needs a data directory, which members disclose only to root.
pub(super) const AS_ROOT: &str = "run the doctor as a user with the root role to get the command";

/// The connection settings that the doctor was given.
#[derive(Debug, Default)]
pub struct Commands {
    /// The endpoints, from the flag, the environment, SRV records or the default.
    pub endpoints: Vec<String>,
    /// Whether etcdctl uses `endpoints` without a flag.
    pub has_implicit_endpoints: bool,
    /// The flags that are set, with values as the shell needs them.
    pub flags: Vec<(&'static str, String)>,
    /// The flags that come from the environment, with the names of their variables. etcdctl rejects
    /// a flag whose variable is set.
    pub from_environment: BTreeMap<&'static str, String>,
}

impl Commands {
    /// Returns whether the doctor logs in with a password, which needs a quorum.
    pub(super) fn has_password(&self) -> bool {
        self.flags.iter().any(|(name, _)| *name == "user")
    }

    /// Returns an etcdctl command for these endpoints, in backticks. `extra` are further global
    /// flags.
    pub fn etcdctl(&self, arguments: &str, endpoints: &[String], extra: &[(&str, &str)]) -> String {
        let joined = endpoints.join(",");
        let is_implicit = self.has_implicit_endpoints && endpoints == self.endpoints;
        let endpoints = (!is_implicit).then_some(("endpoints", joined.as_str()));
        let mut variables = String::new();
        let mut flags = String::new();
        for &(name, value) in extra.iter().chain(&endpoints) {
            let value = shell_word(value);
            match self.from_environment.get(name) {
                Some(variable) => variables += &format!("{variable}={value} "),
                None => flags += &format!(" --{name}={value}"),
            }
        }
        for (name, value) in &self.flags {
            if !self.from_environment.contains_key(name) && extra.iter().all(|it| it.0 != *name) {
                flags += &format!(" --{name}={value}");
            }
        }
        format!("`{variables}etcdctl {arguments}{flags}`")
    }

    /// Returns the flags with which `etcdutl rebuild` fetches a snapshot from these endpoints.
    pub(super) fn rebuild_flags(&self, endpoints: &[String]) -> String {
        let wanted = |name: &str| name == "user" || REBUILD_FLAGS.contains(&name);
        let flags = self.flags.iter().filter(|(name, _)| wanted(name));
        let flags: String = flags.map(|(name, value)| format!(" --{name}={value}")).collect();
        if endpoints.is_empty() {
            return flags;
        }
        format!(" --endpoints={}{flags}", shell_word(&endpoints.join(",")))
    }
}

impl Visits {
    /// Returns an endpoint that leads only to this member, if one is known.
    fn own_endpoint(&self, visit: &Visit) -> Option<String> {
        let members = &visit.inspection.members;
        let endpoint = &visit.endpoint;
        let member = members.iter().find(|it| it.id == visit.id);
        let mut own = member.map(|it| own_urls(it, members)).unwrap_or_default();
        own.retain(|url| self.failed.iter().all(|failure| failure.endpoint != *url));
        let is_shared = self.reached.iter().any(|(at, id)| at == endpoint && *id != visit.id)
            || members.iter().any(|it| it.id != visit.id && it.client_urls.contains(endpoint));
        if is_shared {
            return own.into_iter().find(|url| url != endpoint);
        }
        // An endpoint that nobody advertises may be a load balancer too. Advertised URLs are
        // preferred if they have led to other members, which shows that they work from here.
        let is_found = |it: &Visit| !self.commands.endpoints.contains(&it.endpoint);
        let prefers_own = !own.contains(endpoint) && self.responded.iter().any(is_found);
        Some(own.first().filter(|_| prefers_own).unwrap_or(endpoint).clone())
    }

    /// Returns the endpoint for a command that must reach this member, or else a word that the
    /// operator must replace.
    pub(super) fn address(&self, visit: &Visit) -> String {
        self.own_endpoint(visit).unwrap_or_else(|| format!("ADDRESS_OF_MEMBER_{:x}", visit.id))
    }

    /// Returns the addresses of the members that serve requests and that `keep` accepts.
    pub fn serving(&self, keep: impl Fn(&Visit) -> bool) -> Vec<String> {
        let serving = self.of_members().filter(|visit| visit.serves && keep(visit));
        let mut endpoints: Vec<_> = serving.map(|visit| self.address(visit)).collect();
        endpoints.sort();
        endpoints
    }

    /// Returns the endpoints for a remedy: those of the doctor that serve requests, or else those
    /// of the other members that do.
    fn endpoints(&self, except: Option<u64>) -> Vec<String> {
        let works = |id| Some(id) != except && self.of_members().any(|it| it.id == id && it.serves);
        let mut given = self.commands.endpoints.clone();
        given.retain(|endpoint| self.reached.iter().any(|(at, id)| at == endpoint && works(*id)));
        let others = self.of_members().filter(|visit| works(visit.id));
        let mut others: Vec<_> = others.map(|visit| visit.endpoint.clone()).collect();
        others.sort();
        let choices = [given, others];
        let found = choices.into_iter().find(|endpoints| !endpoints.is_empty());
        found.unwrap_or_else(|| self.commands.endpoints.clone())
    }

    /// Returns a complete etcdctl command, in backticks.
    pub fn etcdctl(&self, arguments: &str) -> String {
        self.commands.etcdctl(arguments, &self.endpoints(None), &[])
    }

    /// Adds the connection flags to the etcdctl commands in a remedy that a member has reported.
    pub fn complete(&self, remedy: &str) -> String {
        let part = |(at, text): (usize, &str)| match text.strip_prefix("etcdctl ") {
            _ if at % 2 == 0 => text.to_owned(),
            Some(arguments) => self.etcdctl(arguments),
            None => format!("`{text}`"),
        };
        remedy.split('`').enumerate().map(part).collect()
    }

    /// Returns a complete etcdctl command whose duration depends on the size of the backend.
    pub fn slow_etcdctl(&self, arguments: &str) -> String {
        self.commands.etcdctl(arguments, &self.endpoints(None), &[LONG_TIMEOUT])
    }

    /// Returns the command that saves a snapshot of one member.
    pub(super) fn save(&self, visit: &Visit, file: &str) -> String {
        let endpoint = &[self.address(visit)];
        self.commands.etcdctl(&format!("snapshot save {file}"), endpoint, &[LONG_TIMEOUT])
    }

    /// Returns the command that removes a member, through the other members.
    pub fn removal(&self, id: u64) -> String {
        self.commands.etcdctl(&format!("member remove {id:x}"), &self.endpoints(Some(id)), &[])
    }

    /// Returns the command that promotes a learner. It goes to the leader, because a follower does
    /// not forward the identity in a client certificate.
    pub fn promotion(&self, id: u64) -> String {
        let leader = self.leader().and_then(|leader| Some(vec![self.own_endpoint(leader)?]));
        let endpoints = leader.unwrap_or_else(|| self.endpoints(None));
        self.commands.etcdctl(&format!("member promote {id:x}"), &endpoints, &[])
    }

    /// Returns the steps that replace a member's data with that of the members at `sources`.
    /// Without any, the command looks for a copy itself.
    pub fn rebuild(&self, visit: &Visit, sources: &[String]) -> String {
        let name = self.name(visit.id);
        let serves = |it: &&Member| it.id != visit.id && self.of(it.id).is_some_and(|it| it.serves);
        let is_needed = visit.has_quorum() && self.voters().filter(serves).count() < self.quorum();
        let caution = match is_needed {
            true => {
                "bring back any missing voters, or expect no quorum while this one is stopped\n"
            }
            false => "",
        };
        match visit.etcdutl("rebuild", &self.commands.rebuild_flags(sources)) {
            Some(command) => {
                format!("{caution}stop {name}\nrun {command} on its host\nstart it again")
            }
            None if visit.inspection.setup.is_some() => AS_ROOT.to_owned(),
            None => format!(
                "{caution}run {}\nmove the data directory of {name} aside, and add it again",
                self.removal(visit.id)
            ),
        }
    }
}
