//! Finds the steps that give a cluster the users and roles of a file.
//!
//! Access is granted before any is taken away, and administrators lose theirs last, so the clients
//! and the import itself keep working meanwhile. The user `root` and the role `root` are never
//! deleted or separated.

use std::collections::BTreeSet;

use api::authpb::permission::Type;
use key_view::decode::text;
use restore::Accounts;

use super::{Permission, ROOT, Role, User, Wanted, merged};

#[derive(Clone, Debug, PartialEq)]
pub enum Step {
    AddRole(String),
    Grant(String, Permission),
    /// Grants the second permission, which has the same range as the first.
    Replace(String, Permission, Permission),
    Revoke(String, Permission),
    DeleteRole(String),
    AddUser(User),
    /// It has the user and then the role.
    GrantRole(String, String),
    RevokeRole(String, String),
    DeleteUser(String),
}

impl Step {
    /// Returns the mark of the step as in a diff, its user or role, and what it does to that.
    pub fn describe(&self) -> (char, String, Option<String>) {
        let named = |kind: &str, name: &str| format!("{kind} {}", text::key(name.as_bytes()));
        let (account, detail) = match self {
            Step::AddRole(role) | Step::DeleteRole(role) => (named("role", role), None),
            Step::Grant(role, permission) | Step::Revoke(role, permission) => {
                (named("role", role), Some(permission.to_string()))
            }
            Step::Replace(role, old, new) => {
                (named("role", role), Some(format!("{new}, instead of {}", old.access_name())))
            }
            Step::AddUser(user) => {
                let from = user.password_file.as_ref().or(user.password_env.as_ref());
                let password = from.map_or("no password".into(), |it| named("password from", it));
                (named("user", &user.name), Some(password))
            }
            Step::DeleteUser(user) => (named("user", user), None),
            Step::GrantRole(user, role) | Step::RevokeRole(user, role) => {
                (named("user", user), Some(named("role", role)))
            }
        };
        let mark = match self {
            Step::AddRole(_) | Step::Grant(..) | Step::AddUser(_) | Step::GrantRole(..) => '+',
            Step::Replace(..) => '~',
            _ => '-',
        };
        (mark, account, detail)
    }
}

#[derive(Debug, Default)]
pub struct Plan {
    pub steps: Vec<Step>,
    /// What stays although the file lacks it, and what needs attention.
    pub notes: Vec<String>,
    /// The steps that take access away, which follow the others.
    removals: Vec<Step>,
    /// The new users without a password.
    passwordless: Vec<String>,
}

impl Plan {
    /// With `prunes`, the users and roles that the file lacks are deleted, unless it has none of
    /// their kind. `own` is the user who imports.
    pub fn new(now: &Accounts, wanted: &Wanted, prunes: bool, own: &str) -> Result<Plan, String> {
        if prunes && wanted.roles.is_empty() && wanted.users.is_empty() {
            return Err("the file has no users or roles, so --prune is refused".to_owned());
        }
        let mut roles = BTreeSet::from_iter(now.roles.keys());
        let mut users = BTreeSet::from_iter(now.users.keys());
        let mut plan = Plan::default();
        for role in &wanted.roles {
            roles.remove(&role.name);
            plan.add_role(now, role)?;
        }
        roles.retain(|name| *name != ROOT);

        let prunes_roles = prunes && !wanted.roles.is_empty();
        let exists = |name: &String| {
            let is_kept = now.roles.contains_key(name) && !prunes_roles;
            name == ROOT || is_kept || wanted.roles.iter().any(|role| role.name == *name)
        };
        for user in &wanted.users {
            if let Some(role) = user.roles.iter().find(|role| !exists(role)) {
                let name = &user.name;
                return Err(format!("user {name:?} has the role {role:?}, which `roles` lacks"));
            }
            users.remove(&user.name);
            plan.add_user(now, user)?;
        }
        plan.check_passwords()?;

        let prunes_users = prunes && !wanted.users.is_empty();
        // Deleting a role would take it from the remaining users too, but unseen.
        for &user in users.iter().filter(|name| prunes_roles && (!prunes_users || **name == ROOT)) {
            let lost = now.users[user].iter().filter(|role| roles.contains(role));
            plan.removals.extend(lost.map(|role| Step::RevokeRole(user.clone(), role.clone())));
        }
        users.retain(|name| *name != ROOT);
        plan.prune("users", users, prunes_users, Step::DeleteUser);
        plan.prune("roles", roles, prunes_roles, Step::DeleteRole);
        plan.removals.sort_by_key(|step| match step {
            Step::RevokeRole(user, role) if role == ROOT => 1 + u8::from(user == own),
            Step::DeleteUser(user) if now.users[user].iter().any(|role| role == ROOT) => {
                1 + u8::from(user == own)
            }
            _ => 0,
        });
        plan.steps.append(&mut plan.removals);
        Ok(plan)
    }

    fn add_role(&mut self, now: &Accounts, role: &Role) -> Result<(), String> {
        let name = &role.name;
        if !now.roles.contains_key(name) {
            self.steps.push(Step::AddRole(name.clone()));
        }
        if name == ROOT {
            let refusal = "the role root has all permissions, so it cannot list any";
            return if role.permissions.is_empty() { Ok(()) } else { Err(refusal.to_owned()) };
        }

        let held = merged(now.roles.get(name).into_iter().flatten());
        let wanted = merged(role.permissions.iter().map(|permission| &permission.0));
        for permission in wanted.iter().filter(|permission| !held.contains(permission)) {
            if !permission.is_valid() {
                return Err(format!("role {name:?} has {permission}, which covers no key"));
            }
            match held.iter().find(|old| old.has_range_of(permission)) {
                Some(old) => {
                    let all = now.roles[name].iter().chain(wanted.iter().map(|it| &it.0));
                    let is_alone = all.filter(|other| other.key == old.0.key).count() <= 2;
                    self.change_access(name, old, permission, is_alone);
                }
                None => self.steps.push(Step::Grant(name.clone(), permission.clone())),
            }
        }

        let surplus = held.into_iter().filter(|old| !wanted.iter().any(|it| it.has_range_of(old)));
        self.removals.extend(surplus.map(|old| Step::Revoke(name.clone(), old)));
        Ok(())
    }

    /// Changes the access to a range by way of both kinds, so that neither is missing meanwhile.
    ///
    /// A grant replaces a permission only if its range `is_alone` with its start. Otherwise it may
    /// add to the old one, which is harmless only if it grants more.
    fn change_access(&mut self, role: &str, old: &Permission, new: &Permission, is_alone: bool) {
        let role = || role.to_owned();
        let mut both = old.clone();
        both.0.set_perm_type(Type::Readwrite);
        if *old != both {
            self.steps.push(Step::Replace(role(), old.clone(), both.clone()));
        }

        if *new != both && is_alone {
            self.removals.push(Step::Replace(role(), both, new.clone()));
        } else if *new != both {
            self.removals.extend([Step::Revoke(role(), both), Step::Grant(role(), new.clone())]);
        }
    }

    fn add_user(&mut self, now: &Accounts, user: &User) -> Result<(), String> {
        let name = &user.name;
        if user.password_file.is_some() && user.password_env.is_some() {
            return Err(format!("user {name:?} has both `password_file` and `password_env`"));
        }
        if !now.users.contains_key(name) {
            self.steps.push(Step::AddUser(user.clone()));
            if user.password_file.is_none() && user.password_env.is_none() {
                self.passwordless.push(name.clone());
            }
        }

        let held = BTreeSet::from_iter(now.users.get(name).into_iter().flatten());
        let wanted = BTreeSet::from_iter(&user.roles);
        for &role in wanted.difference(&held) {
            self.steps.push(Step::GrantRole(name.clone(), role.clone()));
        }
        for &role in held.difference(&wanted) {
            match name == ROOT && role == ROOT {
                true => self.notes.push("The user root keeps the role root.".to_owned()),
                false => self.removals.push(Step::RevokeRole(name.clone(), role.clone())),
            }
        }
        Ok(())
    }

    /// A user who is created without a password can never be given one.
    fn check_passwords(&mut self) -> Result<(), String> {
        if self.passwordless.iter().any(|name| name == ROOT) {
            return Err(
                "the user root would be created without a password: give it `password_file` \
                        or `password_env`, or first run `etcdctl user add root`"
                    .to_owned(),
            );
        }
        if !self.passwordless.is_empty() {
            self.notes.push(format!(
                "Warning: these new users have no `password_file` or `password_env`. They cannot be \
                 given a password later, and need a client certificate:{}",
                crate::list(&self.passwordless)
            ));
        }
        Ok(())
    }

    /// Deletes the users or the roles that the file lacks, or notes that they stay.
    fn prune(
        &mut self,
        kind: &str,
        names: BTreeSet<&String>,
        prunes: bool,
        step: fn(String) -> Step,
    ) {
        if prunes {
            self.removals.extend(names.into_iter().cloned().map(step));
        } else if !names.is_empty() {
            let list = crate::list(&Vec::from_iter(names));
            self.notes.push(format!("These {kind} are not in the file, and are kept:{list}"));
        }
    }
}
