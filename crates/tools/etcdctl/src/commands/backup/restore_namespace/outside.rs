//! Warns about what a namespace depends on but does not contain, which the restore does not change,
//! and about objects that cannot be checked.

use std::collections::{BTreeMap, BTreeSet};

use go_flags::exit::Failure;
use key_copy::{object::Object, source::Source};
use key_view::decode::text;

use super::{
    layout::{self, Layout},
    plan::{Action, Plan},
};

pub(super) fn warnings(
    layout: &Layout,
    plan: &Plan,
    now: &Source<'_>,
    then: &Source<'_>,
) -> Result<Vec<String>, Failure> {
    let mut warnings = Vec::new();
    let system = layout.key("namespaces/kube-system");
    let [current, earlier] = [now.get(&system)?, then.get(&system)?]
        .map(|kv| kv.and_then(|kv| Object::of(&kv).uid().map(str::to_owned)));
    if current.zip(earlier).is_some_and(|(current, earlier)| current != earlier) {
        warnings.push(
            "The backup is from another Kubernetes cluster: the UID of namespace kube-system \
             differs. Check --from and --endpoints."
                .to_owned(),
        );
    }
    if plan.items.first().is_some_and(|of| !of.object.is_readable()) {
        warnings.push(
            "The Namespace object is encrypted, so the command cannot tell whether it was or is \
             terminating. Check with `kubectl get namespace`, before and after the restore."
                .to_owned(),
        );
    }
    let replaced = plan.items.iter().filter(|item| item.action == Action::Keep && item.is_replaced);
    let replaced: Vec<_> = replaced.map(|item| &item.kv.key).collect();
    if !replaced.is_empty() {
        warnings.push(format!(
            "These objects have been created again with new UIDs. They are kept as they are now:{}",
            key_copy::list(&replaced)
        ));
    }
    let mut ports = BTreeSet::new();
    let mut encryption_keys = BTreeSet::new();
    let mut unreadable = BTreeMap::new();
    for item in plan.restored() {
        if !item.object.is_readable() {
            *unreadable.entry(text::key(item.resource.as_bytes())).or_insert(0) += 1;
        }
        let name = text::key(layout::name(&item.kv.key));
        encryption_keys.extend(encryption_key(&item.kv.value));
        if item.resource == "services" {
            ports.extend(item.object.node_ports());
            if item.object.text("/spec/type") == Some("LoadBalancer") {
                warnings.push(format!(
                    "Service {name} needs a new load balancer, which may get another address."
                ));
            }
        } else if item.resource == "persistentvolumeclaims" {
            let problem = volume_problem(layout, &item.object, now)?;
            warnings.extend(problem.map(|of| format!("PersistentVolumeClaim {name}: {of}")));
        }
    }
    if !unreadable.is_empty() {
        let counts = unreadable.iter().map(|(resource, count)| format!("{resource} ({count})"));
        warnings.push(format!(
            "Some objects are encrypted or in an unknown format, so their deletion marks, owners \
             and versions could not be checked: {}.",
            Vec::from_iter(counts).join(", ")
        ));
    }
    if !ports.is_empty() {
        let ports: Vec<_> = ports.iter().map(i64::to_string).collect();
        warnings.push(format!(
            "Kubernetes considers the restored node ports ({}) free until kube-apiserver repairs \
             its allocation table, which it does at startup and every 3 minutes. Do not create \
             NodePort or LoadBalancer Services until then.",
            ports.join(", ")
        ));
    }
    if !encryption_keys.is_empty() {
        warnings.push(format!(
            "Encrypted objects are restored as they were stored. The EncryptionConfiguration of \
             kube-apiserver must still have these keys, or it cannot list those resources: {}.",
            Vec::from_iter(encryption_keys).join(", ")
        ));
    }
    Ok(warnings)
}

/// Returns the provider and the name of the key that a value is encrypted with.
fn encryption_key(value: &[u8]) -> Option<String> {
    let mut parts = value.strip_prefix(b"k8s:enc:")?.split(|byte| *byte == b':');
    let provider = parts.next()?;
    let name = parts.nth(1)?;
    Some(format!("{} ({})", text::key(name), text::key(provider)))
}

/// Explains why a restored claim will not get its volume back, if it will not.
fn volume_problem(
    layout: &Layout,
    claim: &Object,
    now: &Source<'_>,
) -> Result<Option<String>, Failure> {
    const UNCHECKED: &str = "its volume could not be checked, because the objects are encrypted.";
    let Some(name) = claim.text("/spec/volumeName").filter(|name| !name.is_empty()) else {
        return Ok((!claim.is_readable()).then(|| UNCHECKED.to_owned()));
    };
    let volume = now.get(layout.key(&format!("persistentvolumes/{name}")))?;
    let problem = match volume.map(|kv| Object::of(&kv)) {
        None => {
            "no longer exists, so the claim will be Lost. This backup does not contain the data of \
             volumes; restore it from a volume backup."
        }
        Some(volume) if !volume.is_readable() => return Ok(Some(UNCHECKED.to_owned())),
        Some(volume)
            if volume.text("/spec/claimRef/uid").is_some_and(|of| Some(of) != claim.uid()) =>
        {
            "is bound to another claim now, so this one will be Lost."
        }
        Some(volume)
            if volume.is_terminating()
                || volume.text("/spec/persistentVolumeReclaimPolicy") == Some("Delete") =>
        {
            "is about to be deleted. Set its reclaim policy to Retain now, and check that its data \
             still exists."
        }
        Some(_) => return Ok(None),
    };
    Ok(Some(format!("its PersistentVolume {} {problem}", text::key(name.as_bytes()))))
}
