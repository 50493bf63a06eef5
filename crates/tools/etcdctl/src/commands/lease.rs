//! `lease`: grants, renews, inspects and revokes leases.

use api::etcdserverpb::{
    LeaseGrantRequest, LeaseLeasesRequest, LeaseRevokeRequest, LeaseTimeToLiveRequest,
};
use client::error::Error;
use go_flags::{
    Command, Group, Invocation,
    exit::{Code, Failure, Outcome},
    flag::{Flag, Kind},
    format::Format,
};
use go_text::number;

use super::arguments::{self, only};
use crate::session::{Session, print_line};
use printer::Output;

pub(crate) static COMMAND: Command = Command::parent(
    "lease <subcommand>",
    "Manages leases: `etcdctl lease --help` lists subcommands",
    &[
        &Command::new("grant <ttl>", "Creates a lease with a time to live (TTL) in seconds", grant)
            .example("  etcdctl lease grant 600"),
        &Command::new(
            "revoke <leaseID>",
            "Revokes a lease and deletes the keys attached to it",
            revoke,
        )
        .example("  etcdctl lease revoke 694d77aa9e38260f"),
        &Command::new(
            "timetolive <leaseID> [options]",
            "Shows the remaining time to live of a lease",
            time_to_live,
        )
        .example("  etcdctl lease timetolive 694d77aa9e38260f --keys")
        .flags(&[Flag::new("keys", Kind::Bool, "show the keys attached to the lease")]),
        &Command::new("list", "Lists all leases", list).example("  etcdctl lease list"),
        &Command::new(
            "keep-alive [options] <leaseID>",
            "Keeps a lease alive by renewing it until interrupted",
            keep_alive,
        )
        .example("  etcdctl lease keep-alive 694d77aa9e38260f")
        .flags(&[Flag::new("once", Kind::Bool, "renew the lease once and exit")]),
    ],
)
.long("Manages leases")
.group(Group::KeyValue);

fn grant(invocation: &Invocation) -> Outcome {
    let ttl = only(invocation, "lease grant command needs TTL argument")?;
    let ttl =
        number::parse_int(&ttl, 10).map_err(|why| Failure::bad_args(format!("bad TTL ({why})")))?;
    let session = Session::open(invocation)?;
    let request = LeaseGrantRequest { ttl, id: 0 };
    let response = session.run(session.timed_client()?.lease_grant(request));
    let response =
        response.map_err(|error| Failure::error(format!("failed to grant lease ({error})")))?;
    session.print(&Output::Grant(&response))
}

fn revoke(invocation: &Invocation) -> Outcome {
    let id = id(invocation, "lease revoke command needs 1 argument")?;
    let session = Session::open(invocation)?;
    let response = session.run(session.timed_client()?.lease_revoke(LeaseRevokeRequest { id }));
    let response =
        response.map_err(|error| Failure::error(format!("failed to revoke lease ({error})")))?;
    session.print(&Output::Revoke { id, response: &response })
}

fn time_to_live(invocation: &Invocation) -> Outcome {
    only(invocation, "lease timetolive command needs lease ID as argument")?;
    let session = Session::open(invocation)?;
    let client = session.patient_client()?;
    let id = id(invocation, "")?;
    let keys = session.flags.bool("keys");
    let response = session
        .run(client.lease_time_to_live(LeaseTimeToLiveRequest { id, keys }))
        .map_err(connection_failure)?;
    session.print(&Output::TimeToLive { response: &response, keys })
}

fn list(invocation: &Invocation) -> Outcome {
    let session = Session::open(invocation)?;
    let response = session.run(session.patient_client()?.lease_leases(LeaseLeasesRequest {}));
    session.print(&Output::Leases(&response.map_err(connection_failure)?))
}

fn keep_alive(invocation: &Invocation) -> Outcome {
    let id = id(invocation, "lease keep-alive command needs lease ID as argument")?;
    let session = Session::open(invocation)?;
    let client = session.patient_client()?;
    if session.flags.bool("once") {
        let response = session.run(client.keep_alive_once(id)).map_err(connection_failure)?;
        return session.print(&Output::KeepAlive(&response));
    }

    // Failover scripts stop their service when this command exits, so no probe may delay that.
    session.runtime.block_on(session.watchdog.alongside(async {
        let mut renewals = client.keep_alive(id);
        while let Some(response) = renewals.next().await {
            session.print(&Output::KeepAlive(&response))?;
        }

        let Some(error) = renewals.failure() else { return Ok(()) };
        if error.is_unanswered() {
            session.watchdog.print_withheld(client.config());
        }
        let text = format!("failed to renew lease {id:016x}, which may still exist ({error})");
        Err(Failure::new(Code::BadConnection, text))
    }))?;
    if session.format == Format::Simple {
        print_line(format_args!("lease {id:016x} expired or revoked."))?;
    }
    Ok(())
}

/// As in etcd, lease commands without a timeout report every error as a connection failure.
fn connection_failure(error: Error) -> Failure {
    Failure::new(Code::BadConnection, error)
}

/// Parses the only argument as a lease ID in hexadecimal.
fn id(invocation: &Invocation, usage: &str) -> Result<i64, Failure> {
    arguments::lease(&only(invocation, usage)?)
        .map_err(|why| Failure::bad_args(format!("bad lease ID arg ({why}), expecting ID in Hex")))
}
