//! Findings about the client URLs that a member advertises.

use api::etcdserverpb::Member;
use client::{Endpoint, endpoint::Security};

use super::{
    finding::{Finding, Level::Note},
    visits::Visits,
};

/// Finds a client URL whose address has just worked with the other scheme. That is only a note,
/// because a member can listen with both on one port.
pub(super) fn other_scheme(visits: &Visits, member: &Member) -> Option<Finding> {
    let visit = visits.of(member.id).filter(|_| !visits.is_from_peers)?;
    let used = Endpoint::parse(&visit.endpoint);
    let has_tls = match used.security {
        Security::Optional => has_tls_flags(visits),
        security => security == Security::Required,
    };
    let (works, other) = if has_tls { ("https", "http") } else { ("http", "https") };
    let [working, url] = [works, other].map(|scheme| format!("{scheme}://{}", used.authority));
    let is_reached = visits.reached.iter().any(|(at, _)| *at == url);
    if !member.client_urls.contains(&url) || member.client_urls.contains(&working) || is_reached {
        return None;
    }

    let problem = format!("{} advertises {url}, but responds at {working}", visits.name(member.id));
    let remedy = format!(
        "unless its --listen-client-urls has both schemes, put {working} in its \
         --advertise-client-urls, because clients that use the member list cannot connect"
    );
    Some(Note.of("client-url", problem, &remedy))
}

/// Reports a client URL that leads every client to its own host. With one member, that is common
/// and mostly harmless.
pub(super) fn any_address(visits: &Visits, member: &Member) -> Option<Finding> {
    let is_any = |url: &&String| ["://0.0.0.0:", "://[::]:"].iter().any(|host| url.contains(host));
    let url = member.client_urls.iter().find(is_any).filter(|_| visits.members().len() > 1)?;
    let problem = format!(
        "{} advertises {url}, at which clients that use the member list reach only their own host",
        visits.name(member.id)
    );
    let remedy = "put the member's own name or address in its --advertise-client-urls";
    Some(Note.of("client-url", problem, remedy))
}

/// Returns whether the doctor uses TLS for an endpoint without a scheme.
fn has_tls_flags(visits: &Visits) -> bool {
    visits.commands.flags.iter().any(|(name, value)| match *name {
        "insecure-skip-tls-verify" => value == "true",
        "insecure-transport" => value == "false",
        name => name == "cacert" || name == "cert",
    })
}

/// Returns whether `--endpoints` has a client URL of a member.
pub(super) fn is_given(visits: &Visits, member: &Member) -> bool {
    let address = |url: &String| Endpoint::parse(url).authority;
    let given: Vec<_> = visits.commands.endpoints.iter().map(address).collect();
    member.client_urls.iter().any(|url| given.contains(&address(url)))
}
