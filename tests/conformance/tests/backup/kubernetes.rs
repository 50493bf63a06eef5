//! What `restore-namespace` and `restore-keys` check before they write, and how they write
//! Kubernetes objects. The tests follow the advice of each message as it is printed.

use std::collections::BTreeSet;

use anyhow::{Context, Result, ensure};
use api::etcdserverpb::{AlarmRequest, AlarmType, alarm_request::AlarmAction};
use cluster::advice::Shell;
use conformance::tool::etcdctl;
use serde_json::{Value, json};

use super::{Shipped, add_gap, client_of};

const SHOP: &str = "namespaces/shop";
const CLAIM: &str = "persistentvolumeclaims/shop/data";
const SECRET: &str = "secrets/shop/db";

fn marked() -> Value {
    json!({"metadata": {"deletionTimestamp": "2026-01-31T14:02:11Z"}})
}

/// Returns the rest of the first line that contains `before`, without a final colon.
fn after<'a>(message: &'a str, before: &str) -> Result<&'a str> {
    let (_, rest) = message.split_once(before).with_context(|| format!("{before}: {message}"))?;
    Ok(rest.lines().next().unwrap_or_default().trim_end_matches(':'))
}

impl Shipped {
    /// Starts a member that has the namespaces `default` and `shop`.
    async fn with_shop(flags: &[&str]) -> Result<Shipped> {
        let shipped = Shipped::with(&[flags, &["--backup-upload-interval=100ms"]].concat()).await?;
        shipped.store("namespaces/default", "0", json!({}))?;
        shipped.store(SHOP, "original", json!({}))?;
        Ok(shipped)
    }

    /// Stores a Kubernetes object, and returns the revision.
    fn store(&self, path: &str, uid: &str, mut object: Value) -> Result<i64> {
        object["apiVersion"] = "v1".into();
        object["kind"] = "Any".into();
        object["metadata"]["name"] = path.rsplit('/').next().into();
        object["metadata"]["uid"] = uid.into();
        let words = ["put", &format!("/registry/{path}"), "-w", "json"];
        let output = etcdctl(&self.member, &words, object.to_string().as_bytes())?;
        let response: Value = serde_json::from_slice(&output.stdout)?;
        response["header"]["revision"].as_i64().context("no revision")
    }

    /// Deletes the objects with these prefixes, and waits for the backup.
    async fn delete(&self, paths: &[&str]) -> Result<()> {
        for path in paths {
            self.run(&["del", "--prefix", &format!("/registry/{path}")])?;
        }
        self.shipped().await.map(drop)
    }

    fn value(&self, path: &str) -> Result<String> {
        self.run(&["get", "--print-value-only", &format!("/registry/{path}")])
    }

    /// Returns what `etcdctl backup` prints for a command line without quotes.
    fn backup(&self, line: &str) -> Result<String> {
        let words = ["backup", "--from", &self.url];
        self.any(&[&words[..1], &Vec::from_iter(line.split(' ')), &words[1..]].concat())
    }

    /// Returns the number of different revisions among the keys with a prefix.
    fn revisions(&self, prefix: &str) -> Result<usize> {
        let response = self.json(&["get", "--prefix", prefix])?;
        let kvs = response["kvs"].as_array().context("no keys")?.iter();
        Ok(BTreeSet::from_iter(kvs.map(|kv| kv["mod_revision"].as_i64())).len())
    }
}

#[tokio::test]
async fn objects_of_one_resource_never_share_a_revision() -> Result<()> {
    let shipped = Shipped::with_shop(&[]).await?;
    let mut revision = 0;
    for name in ["a", "b", "c"] {
        shipped.run(&["put", &format!("/registry/plain/{name}"), name])?;
        shipped.run(&[
            "put",
            &format!("/registry/secrets/shop/{name}"),
            "k8s:enc:aescbc:v1:k:x",
        ])?;
        revision = shipped.store(&format!("pods/shop/{name}"), name, json!({}))?;
    }
    let keys = format!("restore-keys /registry/ --prefix --revision {revision} --yes");
    for line in ["restore-namespace shop --yes", &keys] {
        shipped.delete(&[SHOP, "pods", "secrets", "plain"]).await?;
        let restored = shipped.backup(line)?;
        ensure!(restored.contains("could not be checked"), "{restored}");
        assert_eq!(shipped.revisions("/registry/pods/")?, 3, "{restored}");
        assert_eq!(shipped.revisions("/registry/secrets/")?, 3, "{restored}");
    }
    assert_eq!(shipped.revisions("/registry/plain/")?, 1);
    Ok(())
}

#[tokio::test]
async fn suggested_revisions_precede_marks_and_earlier_deletions() -> Result<()> {
    let shipped = Shipped::with_shop(&[]).await?;
    shipped.store(CLAIM, "claim", json!({}))?;
    shipped.store(SECRET, "secret", json!({}))?;
    let mark = shipped.store(CLAIM, "claim", marked())?;
    shipped.run(&["backup", "now"])?;
    shipped.store(CLAIM, "claim", marked())?;
    shipped.delete(&[SECRET]).await?;
    shipped.store(SHOP, "original", marked())?;
    shipped.delete(&[CLAIM, SHOP]).await?;

    for (flags, before) in [(String::new(), ", add "), (format!(" --revision {mark}"), "select ")] {
        let plan = shipped.backup(&format!("restore-namespace shop --dry-run{flags}"))?;
        let advice = after(&plan, before)?;
        let plan = shipped.backup(&format!("restore-namespace shop --dry-run {advice}"))?;
        ensure!(plan.ends_with("Objects to restore: 3\n"), "{plan}");
    }

    // A tool creates the namespace again, and the operator deletes that copy.
    shipped.run(&["backup", "now"])?;
    shipped.store(SHOP, "copy", json!({}))?;
    shipped.store(SHOP, "copy", marked())?;
    shipped.delete(&[SHOP]).await?;
    let plan = shipped.backup("restore-namespace shop --dry-run")?;
    ensure!(plan.contains("last one, with UID copy") && !plan.contains("in the minute"), "{plan}");
    let advice = after(after(&plan, "UID original")?, ": ")?;
    let restored = shipped.backup(&format!("restore-namespace shop --yes {advice}"))?;
    ensure!(restored.contains("Objects restored: 3"), "{restored}");
    ensure!(shipped.value(SHOP)?.contains("original"));
    Ok(())
}

#[tokio::test]
async fn a_deleted_definition_is_restored_from_before_its_mark() -> Result<()> {
    let shipped = Shipped::with_shop(&[]).await?;
    let definition = "apiextensions.k8s.io/customresourcedefinitions/orders.example.com";
    shipped.store(definition, "definition", json!({}))?;
    shipped.store("example.com/orders/shop/o-1", "order", json!({}))?;
    let mark = shipped.store(definition, "definition", marked())?;
    shipped.delete(&["example.com/", definition]).await?;

    let line = format!(
        "restore-keys /registry/{definition} /registry/example.com/orders/ --prefix --missing-only --yes"
    );
    let refused = shipped.backup(&format!("{line} --revision {mark}"))?;
    ensure!(refused.contains("marked for deletion") && refused.ends_with("exit 1\n"), "{refused}");
    assert_eq!(shipped.value("example.com/orders/shop/o-1")?, "");
    let restored = shipped.backup(&format!("{line} {}", after(&refused, "and select ")?))?;
    ensure!(restored.ends_with("Keys restored: 2\n"), "{restored}");
    ensure!(!shipped.value(definition)?.contains("deletionTimestamp"));
    Ok(())
}

#[tokio::test]
async fn quotas_and_alarms_are_named_before_the_first_write() -> Result<()> {
    let flags = ["--quota-prefixes=/registry/secrets/*/=3kB", "--quota-backend-bytes=1500000"];
    let shipped = Shipped::with_shop(&flags).await?;
    let shell = Shell::new()?;
    shipped.store("configmaps/shop/large", "large", json!({"data": "x".repeat(900_000)}))?;
    let revision = shipped.store(SECRET, "secret", json!({"data": "x".repeat(2000)}))?;
    shipped.delete(&[SHOP, SECRET, "configmaps"]).await?;

    let mut refused = String::new();
    let keys = format!("restore-keys /registry/ --prefix --revision {revision} --dry-run");
    for line in [&keys, "restore-namespace shop --dry-run", "restore-namespace shop --yes"] {
        refused = shipped.backup(line)?;
        for text in ["The prefix /registry/secrets/shop/ uses", "The backend uses", "exit 1\n"] {
            ensure!(refused.contains(text), "{refused}");
        }
    }
    assert_eq!(shipped.value(SHOP)?, "");
    ensure!(shell.follow(&refused, "quota set").await?.succeeded);

    let client = client_of(&shipped.member).await?;
    let member_id = client.status(Default::default()).await?.header.context("no header")?.member_id;
    let action = AlarmAction::Activate as i32;
    let alarm = AlarmType::Nospace as i32;
    client.alarm(AlarmRequest { action, member_id, alarm }).await?;
    let line = "restore-namespace shop --exclude /registry/configmaps";
    let refused = shipped.backup(&format!("{line} --dry-run"))?;
    ensure!(refused.contains("alarm:NOSPACE") && refused.ends_with("exit 1\n"), "{refused}");
    ensure!(shell.follow(&refused, "doctor").await?.stdout.contains("alarm disarm"));
    shipped.run(&["alarm", "disarm"])?;

    let restored = shipped.backup(&format!("{line} --yes"))?;
    ensure!(restored.contains("Objects restored: 2"), "{restored}");
    Ok(())
}

#[tokio::test]
async fn a_missing_permission_is_found_before_the_first_write() -> Result<()> {
    let shipped = Shipped::with_shop(&["--bcrypt-cost=4"]).await?;
    shipped.store("pods/shop/a", "a", json!({}))?;
    shipped.store(SECRET, "secret", json!({}))?;
    shipped.delete(&[SHOP, "pods", SECRET]).await?;
    for line in [
        "user add root:root",
        "user grant-role root root",
        "user add ann:ann",
        "role add some",
        "role grant-permission some read /registry/ --prefix",
        "role grant-permission some readwrite /registry/namespaces/ /registry/q",
        "user grant-role ann some",
        "auth enable",
    ] {
        shipped.run(&Vec::from_iter(line.split(' ')))?;
    }
    let line = "restore-namespace shop --yes --max-txn-ops 1 --user ann:ann";
    let refused = shipped.backup(line)?;
    for text in ["Prefix quotas could not be checked", "permission denied; nothing was written"] {
        ensure!(refused.contains(text), "{refused}");
    }
    let restored = shipped.backup(&format!("{line} --exclude /registry/secrets"))?;
    ensure!(restored.contains("Objects restored: 2"), "{restored}");
    Ok(())
}

#[tokio::test]
async fn a_deletion_that_cannot_be_located_has_advice_that_works() -> Result<()> {
    let mut shipped = Shipped::with_shop(&[]).await?;
    shipped.run(&["put", "/registry/namespaces/encrypted", "k8s:enc:aescbc:v1:k:x"])?;
    shipped.shipped().await?;
    let without_deletion = shipped.copy()?;
    shipped.delete(&[SHOP, "namespaces/encrypted"]).await?;

    let refused = shipped.backup("restore-namespace encrypted --dry-run")?;
    ensure!(Shell::new()?.follow(&refused, "history").await?.stdout.contains("deleted"));

    let with_gap = shipped.copy()?;
    add_gap(with_gap.path())?;

    for (directory, text) in [(&without_deletion, "not contain"), (&with_gap, "was the last one")] {
        shipped.url = format!("file://{}", directory.path().display());
        let refused = shipped.backup("restore-namespace shop --dry-run")?;
        ensure!(refused.contains(text) && refused.ends_with("exit 1\n"), "{refused}");
        let advice = after(&refused, ", add ")?;
        let plan = shipped.backup(&format!("restore-namespace shop --dry-run {advice}"))?;
        ensure!(plan.ends_with("Objects to restore: 1\n"), "{plan}");
    }
    Ok(())
}

#[tokio::test]
async fn a_device_or_address_that_was_allocated_again_is_not_restored() -> Result<()> {
    let shipped = Shipped::with_shop(&[]).await?;
    let results = json!([{"driver": "gpu.example.com", "pool": "n", "device": "gpu0"}]);
    let claim = json!({"status": {"allocation": {"devices": {"results": results}}}});
    let pod = json!({"status": {"podIP": "10.1.0.1"}});
    let endpoints = json!([{"addresses": ["10.1.0.1"], "targetRef": {"uid": "shop"}}]);
    shipped.store("endpointslices/shop/web", "slice", json!({"endpoints": endpoints}))?;
    for namespace in ["shop", "default"] {
        shipped.store(&format!("resourceclaims/{namespace}/c"), namespace, claim.clone())?;
        shipped.store(&format!("pods/{namespace}/web"), namespace, pod.clone())?;
    }
    shipped.delete(&[SHOP, "resourceclaims/shop", "pods/shop", "endpointslices"]).await?;

    let refused = shipped.backup("restore-namespace shop --yes")?;
    ensure!(refused.contains("device gpu.example.com/n/gpu0 now belongs"), "{refused}");
    let skip = after(&refused, "or add ")?.split(' ').next().unwrap_or_default();
    let exclude = after(&refused, "the pods with ")?;
    let restored = shipped.backup(&format!("restore-namespace shop --yes {skip} {exclude}"))?;
    ensure!(restored.contains("Objects restored: 1"), "{restored}");
    Ok(())
}
