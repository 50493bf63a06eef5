//! `member`: lists and changes the members of the cluster.

use api::etcdserverpb::{
    MemberAddRequest, MemberListRequest, MemberListResponse, MemberPromoteRequest,
    MemberRemoveRequest, MemberUpdateRequest,
};
use go_flags::{
    Command, Group, Invocation,
    exit::{Failure, Outcome},
    flag::{Flag, Kind},
    format::Format,
};
use go_text::quote::quote;

use super::{
    arguments::{self, only},
    get::{CONSISTENCY, serializable},
    replication,
};
use crate::session::{Session, print_line};
use printer::Output;

pub(crate) static COMMAND: Command = Command::parent(
    "member <subcommand>",
    "Manages members: `etcdctl member --help` lists subcommands",
    &[
        &Command::new("add <memberName> [options]", "Adds a member to the cluster", add)
            .example("  etcdctl member add m2 --learner --peer-urls=http://10.0.0.2:2380")
            .flags(&[
                Flag::new("peer-urls", Kind::Text, "comma-separated peer URLs of the new member"),
                Flag::new(
                    "learner",
                    Kind::Bool,
                    "add the member as a learner, which does not vote until it is promoted",
                ),
            ]),
        &Command::new("remove <memberID>", "Removes a member from the cluster", remove)
            .example("  etcdctl member remove 8211f1d0f64f3269"),
        &Command::new("update <memberID> [options]", "Changes the peer URLs of a member", update)
            .example("  etcdctl member update 8211f1d0f64f3269 --peer-urls=http://10.0.0.3:2380")
            .flags(&[Flag::new(
                "peer-urls",
                Kind::Text,
                "comma-separated new peer URLs of the member",
            )]),
        &Command::new("list", "Lists the members of the cluster", list)
            .long(
                "Lists the members of the cluster. In the simple format, each line lists: \
                 ID, status, name,\npeer addresses, client addresses, is learner.",
            )
            .example("  etcdctl member list -w table")
            .flags(&[CONSISTENCY, replication::FLAG]),
        &Command::new("promote <memberID>", "Promotes a learner to a voting member", promote)
            .example("  etcdctl member promote 8211f1d0f64f3269"),
    ],
)
.long("Manages the members of the cluster")
.group(Group::Maintenance);

fn add(invocation: &Invocation) -> Outcome {
    let name = match invocation.args.as_slice() {
        [] => return Err(Failure::bad_args("member name not provided")),
        [name] => String::from_utf8_lossy(name),
        names => {
            let mut text = "too many arguments".to_owned();
            for name in names.iter().map(|name| String::from_utf8_lossy(name)) {
                if name.to_lowercase().starts_with("http") {
                    text.push_str(&format!(", did you mean --peer-urls={name}"));
                }
            }
            return Err(Failure::bad_args(text));
        }
    };
    let urls = invocation.flags.text("peer-urls");
    if urls.is_empty() {
        return Err(Failure::bad_args("member peer urls not provided"));
    }
    let session = Session::open(invocation)?;
    let client = session.timed_client()?;
    let is_learner = session.flags.bool("learner");
    let request = MemberAddRequest { peer_urls: parse_peer_urls(urls)?, is_learner };
    let response = session.run(client.member_add(request))?;
    session.print(&Output::MemberAdd(&response))?;
    if session.format != Format::Simple {
        return Ok(());
    }
    let added = response.member.unwrap_or_default().id;
    let mut cluster = Vec::new();
    for member in &response.members {
        let name = if member.id == added { &name } else { member.name.as_str() };
        cluster.extend(member.peer_urls.iter().map(|url| format!("{name}={url}")));
    }
    print_line(format_args!("\nETCD_NAME={}", quote(name.as_bytes())))?;
    print_line(format_args!("ETCD_INITIAL_CLUSTER={}", quote(cluster.join(","))))?;
    print_line(format_args!("ETCD_INITIAL_ADVERTISE_PEER_URLS={}", quote(urls)))?;
    print_line("ETCD_INITIAL_CLUSTER_STATE=\"existing\"")
}

fn remove(invocation: &Invocation) -> Outcome {
    let id = id(invocation)?;
    let session = Session::open(invocation)?;
    let response =
        session.run(session.timed_client()?.member_remove(MemberRemoveRequest { id }))?;
    let list = MemberListResponse { header: response.header, members: response.members };
    session.print(&Output::MemberChanged { id, what: "removed from", list })
}

fn update(invocation: &Invocation) -> Outcome {
    let id = id(invocation)?;
    let urls = invocation.flags.text("peer-urls");
    if urls.is_empty() {
        return Err(Failure::bad_args("member peer urls not provided"));
    }
    let session = Session::open(invocation)?;
    let client = session.timed_client()?;
    let request = MemberUpdateRequest { id, peer_urls: parse_peer_urls(urls)? };
    let response = session.run(client.member_update(request))?;
    let list = MemberListResponse { header: response.header, members: response.members };
    session.print(&Output::MemberChanged { id, what: "updated in", list })
}

fn list(invocation: &Invocation) -> Outcome {
    let linearizable = !serializable(&invocation.flags)?;
    let session = Session::open(invocation)?;
    if session.flags.bool("replication") {
        return replication::of_members(&session);
    }
    let request = MemberListRequest { linearizable };
    let response = session.run(session.timed_client()?.member_list(request))?;
    session.print(&Output::MemberList(&response))
}

fn promote(invocation: &Invocation) -> Outcome {
    let id = id(invocation)?;
    let session = Session::open(invocation)?;
    let response =
        session.run(session.timed_client()?.member_promote(MemberPromoteRequest { id }))?;
    let list = MemberListResponse { header: response.header, members: response.members };
    session.print(&Output::MemberChanged { id, what: "promoted in", list })
}

/// Parses the only argument as a member ID in hexadecimal.
fn id(invocation: &Invocation) -> Result<u64, Failure> {
    let id = only(invocation, "member ID is not provided")?;
    arguments::member(&id).map_err(|why| {
        Failure::bad_args(format!("bad member ID arg ({why}), expecting ID in Hex"))
            .with_hint(arguments::member_hint(&id))
    })
}

/// Validates `--peer-urls`, and returns them as they were typed.
fn parse_peer_urls(list: &str) -> Result<Vec<String>, Failure> {
    go_text::url::parse_addresses(list.split(',')).map_err(Failure::error)?;
    Ok(list.split(',').map(str::to_owned).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn urls_are_checked() {
        let urls = parse_peer_urls("http://a:1,https://[::1]:2, unix://x").unwrap();
        assert_eq!(urls, ["http://a:1", "https://[::1]:2", " unix://x"]);
        for (bad, message) in [
            ("a:1", "URL scheme must be http, https, unix, or unixs: a:1"),
            ("ftp://a:1", "URL scheme must be http, https, unix, or unixs: ftp://a:1"),
            ("http://a", "URL address does not have the form \"host:port\": http://a"),
            ("http://a:x", "parse \"http://a:x\": invalid port \":x\" after host"),
            ("http://a:1/", "URL must not contain a path: http://a:1/"),
        ] {
            assert_eq!(parse_peer_urls(bad).unwrap_err(), Failure::error(message));
        }
    }
}
