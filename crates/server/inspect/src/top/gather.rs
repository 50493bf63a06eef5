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
    clients: BTreeMap<Target, Client>,
    /// The last list of members that was received.
    members: Vec<Member>,
}

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
struct Target {
    endpoint: String,
    /// The member that must respond there, if it matters which one does.
    member: Option<u64>,
}

impl Gatherer {
    /// Starts from `endpoints`, and connects to each member with the other settings of `config`.
    pub fn new(config: Config, endpoints: Vec<String>, timeout: Duration) -> Gatherer {
        Gatherer { config, endpoints, timeout, clients: BTreeMap::new(), members: Vec::new() }
    }

    /// Returns a sample for each member, and for each endpoint that failed without a known member.
    pub async fn gather(&mut self) -> Vec<Sample> {
        let mut samples = self.discover().await;
        let hidden = self.behind_load_balancers(&samples);
        samples.extend(self.query(hidden).await);

        for member in &self.members {
            keep_best(member, &mut samples);
        }
        samples.sort_by(|one, other| (&one.name, one.id).cmp(&(&other.name, other.id)));
        samples.dedup_by(|one, other| is_identified(one) && one.id == other.id);
        samples
    }

    /// Asks the endpoints, and then the client URLs of the members that have not responded, until
    /// the responses name no new URL.
    async fn discover(&mut self) -> Vec<Sample> {
        let mut samples = Vec::<Sample>::new();
        let mut urls = self.endpoints.clone();
        while !urls.is_empty() {
            urls.sort();
            urls.dedup();
            let targets =
                urls.into_iter().map(|endpoint| Target { endpoint, member: None }).collect();
            samples.extend(self.query(targets).await);

            urls = self.missing(&samples).flat_map(|member| member.client_urls.clone()).collect();
            urls.retain(|url| samples.iter().all(|it| it.endpoint != *url));
        }
        samples
    }

    /// Returns the missing members at whose URL another member has responded. That URL may be a
    /// load balancer, through which further connections can reach them.
    fn behind_load_balancers(&self, samples: &[Sample]) -> Vec<Target> {
        let targets = self.missing(samples).filter_map(|member| {
            let other = samples.iter().find(|it| is_identified(it) && is_at(it, member))?;
            Some(Target { endpoint: other.endpoint.clone(), member: Some(member.id) })
        });
        targets.collect()
    }

    fn missing(&self, samples: &[Sample]) -> impl Iterator<Item = &Member> {
        self.members.iter().filter(move |member| samples.iter().all(|it| it.id != member.id))
    }

    async fn query(&mut self, targets: Vec<Target>) -> Vec<Sample> {
        let spawn = |target: &Target| {
            let known = self.clients.remove(target);
            let mut config = self.config.clone();
            config.endpoints = vec![Endpoint::parse(&target.endpoint)];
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

/// Returns whether it is known which member a sample is from.
fn is_identified(sample: &Sample) -> bool {
    sample.id != 0
}

fn is_at(sample: &Sample, member: &Member) -> bool {
    member.client_urls.contains(&sample.endpoint)
}

/// Replaces the samples of a member, and the failures at its URLs, by the one that says most.
fn keep_best(member: &Member, samples: &mut Vec<Sample>) {
    let own =
        samples.extract_if(.., |it| it.id == member.id || !is_identified(it) && is_at(it, member));
    let (endpoint, outcome) = match own.min_by_key(|it| (it.outcome.is_err(), !is_identified(it))) {
        Some(best) => (best.endpoint, best.outcome),
        None => (String::new(), Err(Absence::Unreachable("it has not started".into()))),
    };
    samples.push(Sample { name: member.name.clone(), id: member.id, endpoint, outcome });
}

async fn query(
    Target { endpoint, member }: Target,
    known: Option<Client>,
    config: Config,
    timeout: Duration,
) -> (Sample, Vec<Member>, Option<Client>) {
    let sample = |id: Option<u64>, outcome| Sample {
        name: String::new(),
        id: id.unwrap_or_default(),
        endpoint,
        outcome,
    };
    let connected = match known {
        Some(client) => Ok(client),
        None => {
            let member = member.unwrap_or_default();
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
    (sample(member.or(header.map(|header| header.member_id)), outcome), list.members, Some(client))
}
