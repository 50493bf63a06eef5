//! Serves `MemberList` with the proxies in place of the members, so that clients that discover
//! endpoints find proxies.

use std::sync::Arc;

use api::etcdserverpb::{Member, MemberListResponse};

use super::{
    options::Options,
    register::{self, Proxies, hostname},
    upstream::Upstream,
};

/// The proxies that are listed in place of the members.
#[derive(Clone)]
pub(crate) struct ProxyList {
    advertise: String,
    proxies: Proxies,
}

impl ProxyList {
    /// Registers this proxy and tracks the others, if `--resolver-prefix` is set. Returns `None` if
    /// `MemberList` is to be forwarded to the cluster.
    pub(crate) fn begin(upstream: &Arc<Upstream>, options: &Options) -> Option<ProxyList> {
        let proxies = Proxies::default();
        let (prefix, advertise) = (&options.resolver_prefix, &options.advertise);
        if !prefix.is_empty() {
            let registering = register::register(
                upstream.clone(),
                prefix.clone(),
                advertise.clone(),
                options.resolver_ttl,
            );
            tokio::spawn(registering);
            tokio::spawn(register::follow(upstream.clone(), prefix.clone(), proxies.clone()));
        }
        (!advertise.is_empty()).then(|| ProxyList { advertise: advertise.clone(), proxies })
    }

    /// Lists the registered proxies, or this one if there are none.
    pub(crate) fn members(&self) -> MemberListResponse {
        let member = |name: String, address: String| Member {
            name,
            client_urls: vec![address],
            ..Member::default()
        };
        let proxies = self.proxies.read();
        let mut members: Vec<Member> = proxies
            .values()
            .map(|proxy| member(proxy.name.clone(), proxy.address.clone()))
            .collect();
        if members.is_empty() {
            members.push(member(hostname(), self.advertise.clone()));
        }
        MemberListResponse { header: None, members }
    }
}
