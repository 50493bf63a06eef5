//! Tests the steps that an import of users and roles takes.

use key_view::decode::Style;
use restore::Accounts;

use super::*;
use crate::file::{Content, read, write_accounts};

fn wanted(file: &str) -> Wanted {
    match read(file.into()).unwrap() {
        Content::Accounts(wanted) => wanted,
        other => panic!("{other:?}"),
    }
}

/// Returns the accounts of a cluster that agrees with a file.
fn cluster(file: &str) -> Accounts {
    let Wanted { roles, users } = wanted(file);
    let role = |role: Role| (role.name, role.permissions.into_iter().map(|it| it.0).collect());
    Accounts {
        roles: roles.into_iter().map(role).collect(),
        users: users.into_iter().map(|user| (user.name, user.roles)).collect(),
    }
}

fn steps(now: &Accounts, file: &str, prunes: bool) -> Result<Vec<String>, String> {
    let line = |step: &Step| {
        let (mark, account, detail) = step.describe();
        format!("{mark} {account} {}", detail.unwrap_or_default())
    };
    let plan = Plan::new(now, &wanted(file), prunes, "ann")?;
    Ok(plan.steps.iter().map(|step| line(step).trim_end().to_owned()).collect())
}

const NOW: &str = r#"
roles:
- name: root
- name: old
- name: app
  permissions:
  - {access: read, prefix: ""}
  - {access: readwrite, prefix: /app/}
  - {access: write, key: {base64: /w==}, range_end: "\0"}
  - {access: read, key: a, range_end: c}
users:
- {name: root, roles: [root]}
- {name: ann, roles: [root]}
- {name: zoe, roles: [root]}
- {name: web, roles: [old]}
"#;

#[test]
fn an_export_asks_for_no_change() {
    let now = cluster(NOW);
    for style in [Style::Yaml, Style::Json] {
        let file = write_accounts(style, &now);
        assert_eq!(steps(&now, &file, true).unwrap(), [""; 0]);
        assert_eq!(write_accounts(style, &cluster(&file)), file);
    }
}

#[test]
fn access_is_granted_first_and_the_importing_user_loses_it_last_but_root_never() {
    let file = "
roles:
- {name: app, permissions: [{access: read, prefix: /app/}, {access: read, key: k}]}
users:
- {name: root}
- {name: web, roles: [app]}
- {name: new, password_env: NEW}
";
    let kept = [
        "+ role app read on key k",
        "+ user web role app",
        "+ user new password from NEW",
        "~ role app read on prefix /app/, instead of readwrite",
        "- role app read on prefix \"\"",
        "- role app read on key a range_end c",
        "- role app write on prefix \"\\xff\"",
        "- user web role old",
    ];
    assert_eq!(steps(&cluster(NOW), file, false).unwrap(), kept);
    let pruned = [&kept[..], &["- role old", "- user zoe", "- user ann"]].concat();
    assert_eq!(steps(&cluster(NOW), file, true).unwrap(), pruned);
}

#[test]
fn a_permission_that_a_grant_would_not_replace_is_revoked_first() {
    let file = |access: &str| {
        format!(
            "roles: [{{name: r, permissions: [{{access: read, key: a}}, {{access: {access}, prefix: a}}]}}]"
        )
    };
    let expected = ["- role r readwrite on prefix a", "+ role r read on prefix a"];
    assert_eq!(steps(&cluster(&file("readwrite")), &file("read"), false).unwrap(), expected);
}

#[test]
fn access_that_moves_between_roles_is_never_missing() {
    let file = |a: &str, b: &str| {
        let role = |name, access| {
            format!("- {{name: {name}, permissions: [{{access: {access}, key: k}}]}}")
        };
        format!("roles:\n{}\n{}", role("a", a), role("b", b))
    };
    let expected = [
        "~ role a readwrite on key k, instead of write",
        "~ role b readwrite on key k, instead of read",
        "~ role a read on key k, instead of readwrite",
        "~ role b write on key k, instead of readwrite",
    ];
    let now = cluster(&file("write", "read"));
    assert_eq!(steps(&now, &file("read", "write"), false).unwrap(), expected);
}

#[test]
fn only_the_kinds_that_a_file_has_are_pruned() {
    let now = cluster(NOW);
    assert_eq!(steps(&now, "roles: [{name: old}]\nusers: []", true).unwrap(), ["- role app"]);
    let only_app = steps(
        &cluster("roles: [{name: a}]\nusers: [{name: u, roles: [a]}]"),
        "roles: [{name: root}]",
        true,
    );
    assert_eq!(only_app.unwrap(), ["+ role root", "- user u role a", "- role a"]);
    assert!(steps(&now, "roles: []\nusers: []", true).unwrap_err().contains("--prune is refused"));
}

#[test]
fn a_plan_that_would_fail_halfway_is_refused() {
    for (file, cause) in [
        ("users: [{name: a, roles: [none]}]", "which `roles` lacks"),
        ("users: [{name: a, roles: [old]}]\nroles: [{name: app}]", "which `roles` lacks"),
        ("roles: [{name: root, permissions: [{access: read, key: a}]}]", "all permissions"),
        ("users: [{name: a, password_env: A, password_file: a}]", "has both"),
        ("roles: [{name: r, permissions: [{access: read, key: b, range_end: a}]}]", "no key"),
        ("roles: [{name: r, permissions: [{access: read, key: ''}]}]", "no key"),
    ] {
        let why = steps(&cluster(NOW), file, true).unwrap_err();
        assert!(why.contains(cause), "{file}: {why}");
    }
    let why = steps(&Accounts::default(), NOW, false).unwrap_err();
    assert!(why.contains("root would be created without a password"), "{why}");
    for permission in ["{access: all, key: a}", "{access: read}", "{access: read, prefix: }"] {
        let file = format!("roles:\n- name: r\n  permissions:\n  - {permission}");
        assert!(read(file.into()).unwrap_err().ends_with("at line 4"), "{permission}");
    }
}
