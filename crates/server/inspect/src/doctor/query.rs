//! Queries the endpoints, and then every member that any response lists. The calls of one round run
//! concurrently.

use std::{
    collections::BTreeMap,
    io::Write,
    time::{Duration, SystemTime, UNIX_EPOCH},
};

use api::{
    error::Error as Etcd,
    etcdserverpb::{MemberListRequest, RangeRequest, StatusRequest},
    oxetcdpb::{InspectRequest, InspectResponse},
    status::Condition,
};
use client::{
    client::Client, config::Config, endpoint::Endpoint, error::Error, kv, member::own_urls,
};
use go_flags::exit::Failure;
use tokio::{
    runtime::Runtime,
    time::{Instant, timeout_at},
};

use super::{
    finding::list,
    remedy::Commands,
    visit::{FailedVisit, Visit},
    visits::Visits,
};

/// How long the doctor waits before it reports what it is waiting for, and between further reports.
const FIRST_REPORT: Duration = Duration::from_secs(1);
const NEXT_REPORT: Duration = Duration::from_secs(5);
/// How long a member tries to connect to its peers, which is added to the time limit of that call.
const LINK_TIMEOUT: Duration = Duration::from_secs(2);

/// How the doctor reaches the members.
pub struct Access<'a> {
    pub runtime: &'a Runtime,
    /// The time limit for one call.
    pub timeout: Duration,
    /// Returns the settings of a client for one endpoint.
    pub config: &'a dyn Fn(&str) -> Result<Config, Failure>,
}

/// The connections to the members.
pub(super) struct Querier<'a> {
    pub(super) access: Access<'a>,
    /// The pinned clients, by endpoint and member ID.
    pub(super) clients: BTreeMap<(String, u64), Client>,
}

impl Querier<'_> {
    /// Returns the client through which a member was visited. Its calls have the command's timeout.
    pub(super) fn client(&self, visit: &Visit) -> Client {
        self.clients[&(visit.endpoint.clone(), visit.id)].with_timeout(self.access.timeout)
    }

    pub(super) fn visit_all(&mut self, commands: Commands) -> Result<Visits, Failure> {
        let mut next: Vec<_> = commands.endpoints.iter().map(|url| (url.clone(), 0)).collect();
        let mut visits = Visits { commands, ..Visits::default() };
        let mut tried = Vec::new();
        // A removed or lagging member has an outdated list, so each round can reveal further
        // members.
        while !next.is_empty() {
            self.round(&mut visits, &next)?;
            tried.append(&mut next);
            next = remaining(&visits, &tried);
        }
        self.refresh(&mut visits)?;
        Ok(visits)
    }

    fn round(&mut self, visits: &mut Visits, targets: &[(String, u64)]) -> Result<(), Failure> {
        let mut calls = Vec::new();
        for (endpoint, member) in targets {
            let config = (self.access.config)(endpoint)?;
            let call = connect_and_visit(endpoint.clone(), *member, config, self.access.timeout);
            calls.push((endpoint.clone(), call));
        }
        for (outcome, (_, member)) in self.wait_for("a response", calls)?.into_iter().zip(targets) {
            match outcome {
                Ok((visit, client)) => {
                    visits.reached.push((visit.endpoint.clone(), visit.id));
                    self.clients.insert((visit.endpoint.clone(), visit.id), client);
                    match visits.responded.iter().position(|known| known.is_same_process(&visit)) {
                        None => visits.responded.push(visit),
                        // Remedies name the endpoint of a visit, so it should lead to one member.
                        Some(at) if is_shared(visits, &visits.responded[at].endpoint) => {
                            visits.responded[at] = visit;
                        }
                        Some(_) => {}
                    }
                }
                // The endpoint itself works.
                Err(_) if *member != 0 => {}
                Err(failure) => visits.failed.push(failure),
            }
        }
        visits.responded.sort_by_key(|visit| std::cmp::Reverse(visit.status.raft_applied_index));
        Ok(())
    }

    /// Repeats the visits that may be outdated: those that name the leader, if the doctor has
    /// waited for a member since, and that of a member which had not yet applied its own promotion.
    fn refresh(&self, visits: &mut Visits) -> Result<(), Failure> {
        let votes = |id| visits.voters().any(|voter| voter.id == id);
        let has_waited = !visits.failed.is_empty() || visits.responded.iter().any(|it| !it.serves);
        let is_outdated = |visit: &&Visit| {
            has_waited && visit.serves || visit.status.is_learner && votes(visit.id)
        };
        let calls = visits.responded.iter().filter(is_outdated).map(|old| {
            let endpoint = old.endpoint.clone();
            let client = self.client(old);
            let limit = self.access.timeout;
            (endpoint.clone(), async move { visit(endpoint, &client, limit).await })
        });
        for fresh in self.wait_for("a response", calls.collect())?.into_iter().flatten() {
            let is_same = |old: &&mut Visit| old.endpoint == fresh.endpoint && old.id == fresh.id;
            if let Some(old) = visits.responded.iter_mut().find(is_same) {
                *old = fresh;
            }
        }
        Ok(())
    }

    /// Has each member connect to the others. Those have responded already, so a member that was
    /// still starting is not mistaken for a broken link, and one that is down is not waited for
    /// again.
    pub(super) fn check_links(&self, visits: &mut Visits) -> Result<(), Failure> {
        let running = visits.members().iter().filter(|member| visits.responds(member));
        let link_targets = running.map(|member| member.id).collect();
        let request = InspectRequest { link_targets, ..Default::default() };
        let calls = visits.of_members().filter(|visit| visit.is_inspected()).map(|visit| {
            let limit = self.access.timeout + LINK_TIMEOUT;
            let client = self.client(visit).with_timeout(limit);
            let id = visit.id;
            let request = request.clone();
            (visit.endpoint.clone(), async move { (id, client.inspect_with(request).await) })
        });
        for (id, response) in self.wait_for("a check of the links", calls.collect())? {
            if let Some(visit) = visits.responded.iter_mut().find(|visit| visit.id == id) {
                visit.inspection.links = response.unwrap_or_default().links;
            }
        }
        Ok(())
    }

    /// Runs one call per endpoint, and reports on standard error which of them it is waiting for.
    pub(super) fn wait_for<T: Send + 'static>(
        &self,
        what: &str,
        calls: Vec<(String, impl Future<Output = T> + Send + 'static)>,
    ) -> Result<Vec<T>, Failure> {
        let spawn = |(endpoint, call)| (endpoint, self.access.runtime.spawn(call));
        let mut tasks: Vec<_> = calls.into_iter().map(spawn).collect();
        self.access.runtime.block_on(async {
            let mut results = Vec::new();
            let mut report_at = Instant::now() + FIRST_REPORT;
            while let Some((_, task)) = tasks.get_mut(results.len()) {
                if let Ok(result) = timeout_at(report_at, task).await {
                    results.push(result.map_err(Failure::error)?);
                    continue;
                }
                let pending = tasks.iter().filter(|(_, task)| !task.is_finished());
                let pending = list(pending.map(|(endpoint, _)| endpoint.clone()));
                // Progress is optional, so a closed standard error is not a failure.
                let _ = writeln!(std::io::stderr(), "waiting for {what} from {pending}");
                report_at = Instant::now() + NEXT_REPORT;
            }
            Ok(results)
        })
    }
}

/// Returns the endpoints of the next round, each with the member that must respond, or 0 for any.
fn remaining(visits: &Visits, tried: &[(String, u64)]) -> Vec<(String, u64)> {
    let mut new = Vec::new();
    let mut again = Vec::new();
    for member in visits.members() {
        let urls = match visits.of(member.id) {
            None => member.client_urls.clone(),
            Some(visit) if is_shared(visits, &visit.endpoint) => own_urls(member, visits.members()),
            Some(_) => continue,
        };
        for url in urls {
            // Another member has responded there, so it may be a load balancer.
            match visits.reached.iter().any(|(reached, _)| *reached == url) {
                true => again.push((url, member.id)),
                false => new.push((url, 0)),
            }
        }
    }
    new.retain(|target| !tried.contains(target));
    again.retain(|target| !tried.contains(target));
    if new.is_empty() { again } else { new }
}

fn is_shared(visits: &Visits, url: &str) -> bool {
    visits.members().iter().flat_map(|it| &it.client_urls).filter(|it| *it == url).count() > 1
}

async fn connect_and_visit(
    endpoint: String,
    member: u64,
    config: Config,
    limit: Duration,
) -> Result<(Visit, Client), FailedVisit> {
    let attempt = async {
        let client = Client::new(config.clone()).await?.pinned_to(member);
        let visit = visit(endpoint.clone(), &client, limit).await?;
        let client = client.pinned_to(visit.id);
        Ok((visit, client))
    };
    let error: Error = match attempt.await {
        Ok(visited) => return Ok(visited),
        Err(error) => error,
    };

    let obstacle = match error.etcd().is_some() && !error.is_unanswered() {
        true => None,
        false => Some(client::diagnose(&config, &Endpoint::parse(&endpoint)).await),
    };
    let obstacle = obstacle.filter(|it| *it != client::Obstacle::Slow || error.is_unanswered());
    Err(FailedVisit { endpoint, error, obstacle })
}

async fn visit(endpoint: String, client: &Client, limit: Duration) -> Result<Visit, Error> {
    let mut visit = describe(&endpoint, client, limit).await?;
    let client = &client.pinned_to(visit.id);
    // A read would block one of the member's threads on its stalled disk.
    if visit.status.is_learner || visit.error_for(Condition::DiskStalled).is_some() {
        return Ok(visit);
    }
    visit.serves = confirm_read(&client.with_timeout(limit)).await.is_ok();
    if visit.serves || !visit.is_inspected() {
        return Ok(visit);
    }
    // By now the member may know why the read failed.
    describe(&endpoint, client, limit).await.or_else(|error| match visit.inspection.stalled_ms {
        0 => Err(error),
        _ => Ok(visit),
    })
}

/// Makes a linearizable read, and succeeds if consensus has confirmed it, even if the member then
/// refuses it.
pub async fn confirm_read(client: &Client) -> Result<(), Error> {
    let request = RangeRequest { count_only: true, ..kv::get("health") };
    let Err(error) = client.range(request).await else { return Ok(()) };
    match error.etcd() {
        // These errors are returned after consensus has confirmed the read.
        Some(Etcd::PermissionDenied | Etcd::UserEmpty | Etcd::Corrupt) => Ok(()),
        _ => Err(error),
    }
}

async fn describe(endpoint: &str, client: &Client, limit: Duration) -> Result<Visit, Error> {
    let call = || client.with_timeout(limit);
    let sent_ms = unix_ms();
    let (inspection, round_trip) = match call().inspect().await {
        Ok(inspection) => (inspection, Some((sent_ms, unix_ms()))),
        Err(error) if error.is_unimplemented() || error.is(Etcd::NotSupportedForLearner) => {
            let status = call().status(StatusRequest {}).await?;
            let members = match status.is_learner {
                true => Vec::new(),
                false => call().member_list(MemberListRequest::default()).await?.members,
            };
            (InspectResponse { status: Some(status), members, ..Default::default() }, None)
        }
        Err(error) => return Err(error),
    };
    Ok(Visit::new(endpoint.to_owned(), inspection, round_trip))
}

pub fn unix_ms() -> i64 {
    SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |since| since.as_millis() as i64)
}
