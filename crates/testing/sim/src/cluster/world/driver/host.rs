//! The actions that are possible at any time.

use ::repair::{
    life::{Event, Flags, Host, LeaderResponse, Query, Reply, Standing},
    reports::{Activity, MemberReport, Peer},
    rules::{
        admission::Route,
        founding::LISTEN_MS,
        healing::Request,
        survey::{Caller, Seen},
    },
};
use api::ids::ClusterId;

use super::{Driver, Site, has_quorum, locate};

/// The time for which either side waits for a request to a leader.
const CALL_MS: u64 = 3_000;

fn ask(site: &dyn Site, from: usize, url: &str, query: Query) -> Option<MemberReport> {
    let to = locate(site, from, url)?;
    let report = site.report(to);
    match query == Query::Quorum && has_quorum(site, to) {
        true => Some(MemberReport { activity: Activity::InQuorum, ..report }),
        false => Some(report),
    }
}

impl Driver {
    /// Asks at these URLs, each of which responds at its own time.
    async fn collect(&self, urls: Vec<String>, query: Query) -> Vec<Option<MemberReport>> {
        let mut reports = vec![None; urls.len()];
        let mut pending: Option<Vec<(usize, u64)>> = None;
        self.until(move |site, at| {
            let draw = || (0..urls.len()).map(|index| (index, site.due_ms(at, true))).collect();
            let pending = pending.get_or_insert_with(draw);
            for (index, _) in pending.extract_if(.., |(_, due_ms)| *due_ms <= site.now_ms()) {
                reports[index] = ask(site, at, &urls[index], query);
            }
            Ok(pending.is_empty().then(|| std::mem::take(&mut reports)))
        })
        .await
    }
}

impl Host for Driver {
    fn flags(&self) -> &Flags {
        &self.flags
    }

    fn log(&self, _: Event) {}

    async fn now_ms(&self) -> u64 {
        self.until(|site, _| Ok(Some(site.now_ms()))).await
    }

    async fn sleep(&self, ms: u64) {
        let end_ms = self.now_ms().await + ms;
        self.until(move |site, _| Ok((site.now_ms() >= end_ms).then_some(()))).await;
    }

    async fn ask(&self, urls: &[String], query: Query) -> Vec<Reply> {
        let reports = self.collect(urls.to_vec(), query).await;
        reports
            .into_iter()
            .map(|it| it.map(Box::new).map_or(Reply::Silent, Reply::Report))
            .collect()
    }

    async fn survey(&self, peers: Vec<Peer>) -> (Vec<Seen>, Vec<String>) {
        let own = self.until(|site, at| Ok(Some(site.report(at)))).await;
        let urls = peers.iter().map(|peer| peer.urls[0].clone()).collect();
        let reports = self.collect(urls, Query::Plain).await;
        let seen: Vec<Seen> =
            peers.into_iter().zip(reports).map(|(peer, report)| Seen { peer, report }).collect();
        let silent = seen.iter().filter(|it| it.report.is_none());
        let errors = silent.map(|it| it.peer.name.clone()).collect();
        let survey = (own, seen.clone());
        self.local(|server| server.process.survey = Some(survey)).await;
        (seen, errors)
    }

    /// Every simulated member sends a report.
    async fn probe_etcd(&self, _: &str, _: ClusterId) -> Option<ClusterId> {
        None
    }

    async fn request(&self, _: &[String], route: Route, request: &Request) -> LeaderResponse {
        let no_leader = LeaderResponse::NoLeader { is_removed: false };
        let request = request.clone();
        let sent = self.once(false, move |site, at| site.send(at, route, request)).await;
        let Some(call) = sent else { return no_leader };
        let limit_ms = self.now_ms().await + CALL_MS;
        let response = self.until(move |site, at| {
            let now_ms = site.now_ms();
            let responses = &mut site.server_mut(at).process.responses;
            let is_over = responses.get(&call).map_or(limit_ms, |it| it.1) <= now_ms;
            Ok(is_over.then(|| responses.remove(&call).and_then(|it| it.0)))
        });
        response.await.map_or(no_leader, LeaderResponse::Leader)
    }

    async fn listen(&self) {
        self.until(|site, at| {
            Ok((site.now_ms() >= site.server(at).process.began_ms + LISTEN_MS).then_some(()))
        })
        .await;
    }

    async fn callers(&self) -> Vec<Caller> {
        self.once(false, |site, at| Ok(site.callers(at))).await
    }

    async fn roster(&self) -> Vec<Peer> {
        self.local(|server| server.volume.iter().flat_map(|it| it.roster.clone()).collect()).await
    }

    async fn store(&self, standing: &Standing) -> Result<(), String> {
        let standing = standing.clone();
        self.local(|server| {
            server.volume().notes.standing = standing;
            server.process.has_changed = true;
        })
        .await;
        Ok(())
    }
}
