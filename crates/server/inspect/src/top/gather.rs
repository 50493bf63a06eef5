//! Finds the members of a cluster through some endpoints, and asks all of them at once.

use std::{collections::BTreeMap, time::Duration};

use api::etcdserverpb::{Member, MemberListRequest};
use client::{Client, Config, Endpoint};

use crate::top::{Absence, Sample};

/// Takes samples of a cluster, and reuses its connections between them.
pub struct Gatherer {
    config: Config,
    endpoints: Vec<String>,
    timeout: Duration,
    /// By endpoint, and the ID of the member that must respond there, or 0 for any.
    clients: BTreeMap<(String, u64), Client>,
    /// The last list of members that was received.
    members: Vec<Member>,
}

impl Gatherer {
    /// Starts from `endpoints`, and connects to each member with the other settings of `config`.
    pub fn new(config: Config, endpoints: Vec<String>, timeout: Duration) -> Gatherer {
        Gatherer { config, endpoints, timeout, clients: BTreeMap::new(), members: Vec::new() }
    }

    /// Returns a sample for each member, and for each endpoint that failed without a known member.
    pub async fn gather(&mut self) -> Vec<Sample> {
        let mut samples = Vec::<Sample>::new();
        let mut next = self.endpoints.clone();
        while !next.is_empty() {
            next.sort();
            next.dedup();
            samples.extend(self.query(next.into_iter().map(|url| (url, 0)).collect()).await);
            let has_responded = |id| samples.iter().any(|it| it.id == id);
            let missing = self.members.iter().filter(|member| !has_responded(member.id));
            next = missing.flat_map(|member| member.client_urls.clone()).collect();
            next.retain(|url| samples.iter().all(|it| it.endpoint != *url));
        }
        // A URL at which another member has responded may be a load balancer.
        let missing = self.members.iter().filter(|it| samples.iter().all(|seen| seen.id != it.id));
        let again = missing.filter_map(|member| {
            let leads_elsewhere =
                |it: &&Sample| it.id != 0 && member.client_urls.contains(&it.endpoint);
            Some((samples.iter().find(leads_elsewhere)?.endpoint.clone(), member.id))
        });
        let again: Vec<_> = again.collect();
        samples.extend(self.query(again).await);
        for member in &self.members {
            let is_its = |it: &Sample| {
                it.id == member.id || it.id == 0 && member.client_urls.contains(&it.endpoint)
            };
            let own = samples.extract_if(.., |it| is_its(it));
            let best = own.min_by_key(|it| (it.outcome.is_err(), it.id == 0));
            let unstarted =
                || (String::new(), Err(Absence::Unreachable("it has not started".into())));
            let (endpoint, outcome) = best.map_or_else(unstarted, |it| (it.endpoint, it.outcome));
            samples.push(Sample { name: member.name.clone(), id: member.id, endpoint, outcome });
        }
        samples.sort_by(|one, other| (&one.name, one.id).cmp(&(&other.name, other.id)));
        samples.dedup_by(|one, other| one.id != 0 && one.id == other.id);
        samples
    }

    async fn query(&mut self, targets: Vec<(String, u64)>) -> Vec<Sample> {
        let spawn = |target: &(String, u64)| {
            let known = self.clients.remove(target);
            let mut config = self.config.clone();
            config.endpoints = vec![Endpoint::parse(&target.0)];
            tokio::spawn(query(target.clone(), known, config, self.timeout))
        };
        let calls: Vec<_> = targets.iter().map(spawn).collect();
        let mut samples = Vec::new();
        for (call, target) in calls.into_iter().zip(targets) {
            let (sample, members, client) = call.await.expect("asking a member does not panic");
            if !members.is_empty() {
                self.members = members;
            }
            // Connecting again fails sooner than a call on a broken connection.
            if !matches!(sample.outcome, Err(Absence::Unreachable(_))) {
                self.clients.extend(client.map(|client| (target, client)));
            }
            samples.push(sample);
        }
        samples
    }
}

async fn query(
    (endpoint, member): (String, u64),
    known: Option<Client>,
    config: Config,
    timeout: Duration,
) -> (Sample, Vec<Member>, Option<Client>) {
    let sample = |id, outcome| Sample { name: String::new(), id, endpoint, outcome };
    let connected = match known {
        Some(client) => Ok(client),
        None => {
            async { Client::new(config).await?.with_timeout(timeout).reach(member).await }.await
        }
    };
    let client = match connected {
        Ok(client) => client,
        Err(error) => return (sample(member, Err((&error).into())), Vec::new(), None),
    };
    let timed = client.with_timeout(timeout);
    let (top, list) = tokio::join!(timed.top(), timed.member_list(MemberListRequest::default()));
    let list = list.unwrap_or_default();
    let header = top.as_ref().ok().and_then(|top| top.header).or(list.header);
    let outcome = top.map_err(|error| Absence::from(&error));
    (
        sample(header.filter(|_| member == 0).map_or(member, |header| header.member_id), outcome),
        list.members,
        Some(client),
    )
}
