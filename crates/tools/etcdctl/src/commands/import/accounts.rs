//! Imports users and roles. etcd has no transactions for them, so each step is one request.

use std::{collections::HashMap, path::Path};

use api::{authpb::UserAddOptions, etcdserverpb as pb};
use client::{client::Client, config::Credentials};
use go_flags::exit::{Failure, Outcome};
use key_copy::accounts::{Plan, Step, User, Wanted};
use serde_json::json;

use super::{
    super::{apply, export::accounts},
    DRY_RUN, EXCLUDE, PREFIX,
};
use crate::{
    confirm::is_confirmed,
    session::{Session, print_line},
};

/// The longest password that bcrypt accepts.
const PASSWORD_BYTES_MAX: usize = 72;

/// `invalid` reports a mistake in the file at `path`.
pub(super) fn import(
    session: &Session,
    asks: bool,
    path: &Path,
    wanted: &Wanted,
    invalid: &dyn Fn(String) -> Failure,
) -> Outcome {
    let flags = &session.flags;
    if flags.changed(PREFIX.name) || flags.changed(EXCLUDE.name) {
        return Err(invalid("--prefix and --exclude do not apply to users and roles".to_owned()));
    }
    let own = match &session.spec.credentials {
        Some(Credentials::Password { name, .. }) => name,
        _ => "",
    };
    let client = session.client()?;
    let now = accounts(session, &client)?;
    let Plan { steps, notes, .. } =
        Plan::new(&now, wanted, flags.bool("prune"), own).map_err(invalid)?;

    let mut passwords = HashMap::new();
    for step in &steps {
        if let Step::AddUser(user) = step {
            let failed = |why| invalid(format!("the password of user {:?}: {why}", user.name));
            passwords.insert(&user.name, password(user, path).map_err(failed)?);
        }
    }

    steps.iter().try_for_each(|step| show(session, step))?;
    eprintln!("Changes to users and roles: {}", steps.len());
    notes.iter().for_each(|note| eprintln!("{note}"));
    if steps.is_empty() || flags.bool(DRY_RUN.name) || asks && !is_confirmed()? {
        return Ok(());
    }
    if asks && accounts(session, &client)? != now {
        return Err(Failure::error(
            "the users or roles have changed since the preview, and nothing was written; run the \
             command again",
        ));
    }

    for (done, step) in steps.iter().enumerate() {
        let client = client.with_timeout(session.timeout());
        session.run(send(&client, step.clone(), &passwords)).map_err(|error| {
            Failure::error(format!(
                "{error}; at least {done} of {} changes were made before the failure; run the \
                 command again to make the rest, as root if it has removed your access",
                steps.len()
            ))
        })?;
    }
    eprintln!("Changes made: {}", steps.len());
    Ok(())
}

/// Reads the password of a new user. A relative path begins at the directory of the imported file.
fn password(user: &User, imported: &Path) -> Result<Option<String>, String> {
    let text = match (&user.password_file, &user.password_env) {
        (Some(path), _) => {
            let path = imported.with_file_name("").join(path);
            let unreadable = |error| go_text::error::file("read", &path, &error);
            go_text::encoding::decode(&std::fs::read(&path).map_err(unreadable)?)?
        }
        (None, Some(name)) => std::env::var(name).map_err(|_| format!("{name} is not set"))?,
        (None, None) => return Ok(None),
    };
    match text.trim_end_matches(['\r', '\n']) {
        "" => Err("it is empty".to_owned()),
        text if text.contains('\n') => Err("it has several lines".to_owned()),
        text if text.len() > PASSWORD_BYTES_MAX => {
            Err(format!("it is longer than {PASSWORD_BYTES_MAX} bytes"))
        }
        text => Ok(Some(text.to_owned())),
    }
}

fn show(session: &Session, step: &Step) -> Outcome {
    let (mark, account, detail) = step.describe();
    if apply::is_json(session)? {
        let change = match mark {
            '+' => "added",
            '-' => "removed",
            _ => "changed",
        };
        return print_line(json!({"change": change, "account": account, "detail": detail}));
    }
    let detail = detail.map_or(String::new(), |detail| format!(": {detail}"));
    print_line(format_args!("{mark} {account}{detail}"))
}

async fn send(
    client: &Client,
    step: Step,
    passwords: &HashMap<&String, Option<String>>,
) -> Result<(), client::Error> {
    match step {
        Step::AddRole(name) => {
            client.role_add(pb::AuthRoleAddRequest { name }).await?;
        }
        Step::Grant(name, permission) | Step::Replace(name, _, permission) => {
            let request = pb::AuthRoleGrantPermissionRequest { name, perm: Some(permission.0) };
            client.role_grant_permission(request).await?;
        }
        Step::Revoke(role, permission) => {
            let api::authpb::Permission { key, range_end, .. } = permission.0;
            let request = pb::AuthRoleRevokePermissionRequest { role, key, range_end };
            client.role_revoke_permission(request).await?;
        }
        Step::DeleteRole(role) => {
            client.role_delete(pb::AuthRoleDeleteRequest { role }).await?;
        }
        Step::AddUser(User { name, .. }) => {
            let password = passwords[&name].clone();
            let options = Some(UserAddOptions { no_password: password.is_none() });
            let password = password.unwrap_or_default();
            let request = pb::AuthUserAddRequest { name, password, options, ..Default::default() };
            client.user_add(request).await?;
        }
        Step::GrantRole(user, role) => {
            client.user_grant_role(pb::AuthUserGrantRoleRequest { user, role }).await?;
        }
        Step::RevokeRole(name, role) => {
            client.user_revoke_role(pb::AuthUserRevokeRoleRequest { name, role }).await?;
        }
        Step::DeleteUser(name) => {
            client.user_delete(pb::AuthUserDeleteRequest { name }).await?;
        }
    }
    Ok(())
}
