//! The v2 `member` command.

use go_text::quote::quote;

use super::no_arguments;
use crate::v2::{
    Context,
    error::{Exit, Outcome},
    members, print_line,
    settings::cluster,
};

pub(crate) fn list(context: &Context) -> Outcome {
    no_arguments(context)?;
    let cluster = cluster(context)?;
    let deadline = cluster.deadline();
    let members = members::list(&cluster, deadline).map_err(Exit::line)?;
    let leader = members::leader(&cluster, deadline);
    let leader =
        leader.map_err(|error| Exit::line(format_args!("Failed to get leader:  {error}")))?;
    for member in members {
        let id = &member.id;
        let peers = member.peer_urls.join(",");
        if member.name.is_empty() {
            print_line(format!("{id}[unstarted]: peerURLs={peers}"))?;
            continue;
        }
        let name = &member.name;
        let clients = member.client_urls.join(",");
        let leads = *id == leader.id;
        print_line(format!(
            "{id}: name={name} peerURLs={peers} clientURLs={clients} isLeader={leads}"
        ))?;
    }
    Ok(())
}

pub(crate) fn add(context: &Context) -> Outcome {
    if context.args.len() != 2 {
        return Err(Exit::line("Provide a name and a single member peerURL"));
    }
    let cluster = cluster(context)?;
    let deadline = cluster.deadline();
    let name = context.arg(0);
    let url = context.arg(1);
    let added = members::add(&cluster, &url, deadline).map_err(Exit::line)?;
    print_line(format!("Added member named {name} with ID {} to cluster", added.id))?;
    let members = members::list(&cluster, deadline).map_err(Exit::line)?;
    let initial = members.iter().flat_map(|member| {
        let name = if member.id == added.id { &name } else { &member.name };
        member.peer_urls.iter().map(move |url| format!("{name}={url}"))
    });
    let initial = initial.collect::<Vec<_>>().join(",");
    print_line(format!("\nETCD_NAME={}", quote(&name)))?;
    print_line(format!("ETCD_INITIAL_CLUSTER={}", quote(initial)))?;
    print_line("ETCD_INITIAL_CLUSTER_STATE=\"existing\"")
}

pub(crate) fn remove(context: &Context) -> Outcome {
    if context.args.len() != 1 {
        return Err(Exit::line("Provide a single member ID"));
    }
    let id = context.arg(0);
    let cluster = cluster(context)?;
    let deadline = cluster.deadline();
    let members = members::list(&cluster, deadline).map_err(|error| {
        Exit::line(format_args!("Error while verifying ID against known members: {error}"))
    })?;
    for member in members.iter().filter(|member| member.name == id) {
        eprintln!(
            "Found a member named {}; if this is correct, please use its ID, eg:\n\tetcdctl member \
             remove {}",
            member.name, member.id
        );
        eprintln!(
            "For more details, read the documentation at https://github.com/etcd-io/etcd/blob/\
             master/Documentation/runtime-configuration.md#remove-a-member\n"
        );
    }
    if !members.iter().any(|member| member.id == id) {
        let text = format!("Couldn't find a member in the cluster with an ID of {id}.");
        return Err(Exit::line(text));
    }
    members::remove(&cluster, &id, deadline).map_err(|error| {
        Exit::new(1, format!("Received an error trying to remove member {id}: {error}"))
    })?;
    print_line(format!("Removed member {id} from cluster"))
}

pub(crate) fn update(context: &Context) -> Outcome {
    if context.args.len() != 2 {
        return Err(Exit::line(
            "Provide an ID and a list of comma separated peerURL (0xabcd \
             http://example.com,http://example1.com)",
        ));
    }
    let cluster = cluster(context)?;
    let id = context.arg(0);
    let urls = context.arg(1);
    let urls: Vec<&str> = urls.split(',').collect();
    members::update(&cluster, &id, &urls, cluster.deadline()).map_err(Exit::line)?;
    print_line(format!("Updated member with ID {id} in cluster"))
}
