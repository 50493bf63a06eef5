//! `export`: prints keys, or users and roles, as a file for `import`.

use std::io::Write;

use api::etcdserverpb::{
    AuthRoleGetRequest, AuthRoleListRequest, AuthUserGetRequest, AuthUserListRequest,
};
use client::client::Client;
use go_flags::{
    Command, Group, Invocation,
    exit::{Failure, Outcome},
    flag::{Flag, Kind},
};
use key_copy::{
    file::{BYTES_MAX, Writer, write_accounts},
    source::prefixed,
};
use key_view::{decode::Style, keyspace::Origin};
use restore::Accounts;

use super::apply::is_json;
use crate::{
    browser::tree::ls::{REV, keys_text},
    progress::Progress,
    session::Session,
    source::{self, with_source},
};

pub(crate) static COMMAND: Command = Command::new(
    "export [options] [prefix]",
    "Prints keys, or users and roles, as YAML or JSON for `etcdctl import`",
    run,
)
.long(
    "Prints the keys with a prefix as YAML, or with -w json as JSON, for `etcdctl import`. They are\n\
     sorted and of one revision, and have their real values, including Kubernetes Secrets.\n\
     To convert a data directory to etcd's format, use `etcdutl export` instead.",
)
.example(
    "  etcdctl export /app/ > app.yaml\n  \
     etcdctl export /app/ --from snapshot.db -w json > app.json\n  \
     etcdctl export --auth > auth.yaml",
)
.group(Group::Own)
.flags(with_source![
    Flag::new("auth", Kind::Bool, "export users, roles and permissions, without passwords"),
    REV,
]);

/// How often users and roles are read before the command gives up.
const READS_MAX: usize = 4;

fn run(invocation: &Invocation) -> Outcome {
    let is_auth = invocation.flags.bool("auth");
    let prefix = match invocation.args.as_slice() {
        [] if !is_auth || !invocation.flags.changed(REV.name) => &[][..],
        // The file of an unset variable would let --prune delete any key.
        [prefix] if prefix.is_empty() => {
            return Err(Failure::bad_args("the prefix is empty; to export all keys, omit it"));
        }
        [prefix] if !is_auth => prefix,
        _ if is_auth => return Err(Failure::bad_args("--auth takes neither a prefix nor --rev")),
        _ => return Err(Failure::bad_args("export expects at most one prefix")),
    };
    let session = Session::open(invocation)?;
    let style = if is_json(&session)? { Style::Json } else { Style::Yaml };
    if is_auth { export_accounts(&session, style) } else { export_keys(&session, style, prefix) }
}

fn export_keys(session: &Session, style: Style, prefix: &[u8]) -> Outcome {
    let range = source::below(prefix);
    let mut keys = source::keyspace(session, &range)?;
    keys.revision = session.flags.int(REV.name).max(0);
    let (source, revision) = source::pinned(session, keys, range.start())?;

    let mut out = printer::buffered_stdout();
    let mut progress = Progress::of_keys(false);
    let mut writer = Writer::new(style, prefix);
    let mut pages = source.range(prefixed(prefix));
    let mut bytes = 0;
    while let page @ [_, ..] = &pages.pop_page()?[..] {
        let text = writer.page(page);
        out.write_all(text.as_bytes())?;
        bytes += text.len() as u64;
        progress.show(writer.count, None);
    }
    drop(progress);

    let count = keys_text(writer.count as i64);
    out.write_all(writer.finish().as_bytes())?;
    out.flush()?;
    eprintln!("Exported {count} at revision {revision}");
    if bytes > BYTES_MAX {
        eprintln!(
            "Warning: this is too large for `etcdctl import`; export longer prefixes instead"
        );
    }
    Ok(())
}

fn export_accounts(session: &Session, style: Style) -> Outcome {
    let no_keys = api::range::KeyRange::Single(Default::default());
    let accounts = match source::keyspace(session, &no_keys)?.origin {
        Origin::Cluster(client) => accounts(session, &client)?,
        Origin::Stored(keys) => keys.accounts()?.clone(),
    };
    let mut out = printer::buffered_stdout();
    out.write_all(write_accounts(style, &accounts).as_bytes())?;
    Ok(out.flush()?)
}

/// Reads the users and roles of a cluster. That takes many requests, so it is repeated until two
/// reads agree.
pub(super) fn accounts(session: &Session, client: &Client) -> Result<Accounts, Failure> {
    let mut last = None;
    for _ in 0..READS_MAX {
        let read = session.run(read_accounts(session, client))?;
        if last.as_ref() == Some(&read) {
            return Ok(read);
        }
        last = Some(read);
    }
    Err(Failure::error("the users and roles keep changing; run the command again"))
}

async fn read_accounts(session: &Session, client: &Client) -> Result<Accounts, client::Error> {
    let call = || client.with_timeout(session.timeout());
    let mut accounts = Accounts::default();
    for role in call().role_list(AuthRoleListRequest {}).await?.roles {
        let response = call().role_get(AuthRoleGetRequest { role: role.clone() }).await?;
        accounts.roles.insert(role, response.perm);
    }
    for name in call().user_list(AuthUserListRequest {}).await?.users {
        let response = call().user_get(AuthUserGetRequest { name: name.clone() }).await?;
        accounts.users.insert(name, response.roles);
    }
    Ok(accounts)
}
