//! Tests of the rules that decide which objects of a namespace are restored.

use api::kv::KeyValue;

use super::*;

const DEFINITION: &str = "apiextensions.k8s.io/customresourcedefinitions/orders.example.com";

fn shop() -> Layout {
    Layout::new("/registry", b"shop").unwrap()
}

fn raw(path: &str, value: String) -> KeyValue {
    KeyValue { key: format!("/registry/{path}").into(), value: value.into(), ..KeyValue::default() }
}

/// An object whose UID is its path, unless `fields` has another.
fn object(path: &str, mut fields: Value) -> KeyValue {
    fields["metadata"]["name"] = path.rsplit('/').next().into();
    if fields["metadata"]["uid"].is_null() {
        fields["metadata"]["uid"] = path.into();
    }
    raw(path, fields.to_string())
}

fn plain(path: &str) -> KeyValue {
    object(path, json!({}))
}

fn owned(path: &str, owner: &str) -> KeyValue {
    let reference = json!({"uid": owner, "name": owner.rsplit('/').next()});
    object(path, json!({"metadata": {"ownerReferences": [reference]}}))
}

fn terminating(path: &str) -> KeyValue {
    object(path, json!({"metadata": {"deletionTimestamp": "2026-01-31T14:02:11Z"}}))
}

fn encrypted(path: &str) -> KeyValue {
    raw(path, "k8s:enc:aescbc:v1:key1:ciphertext".to_owned())
}

/// Plans the restore of `shop`, with all warnings.
fn planned(mut now: Vec<KeyValue>, mut then: Vec<KeyValue>) -> Result<Plan, Failure> {
    now.push(plain("namespaces/default"));
    if !then.iter().any(|kv| kv.key == shop().namespace_key()) {
        then.push(plain("namespaces/shop"));
    }
    let now = Source::of(now);
    let then = Source::of(then);
    let exclusions = Exclusions(vec!["/registry/*/shop/excluded".to_owned()]);
    let mut plan = Plan::new(&shop(), &now, &then, &exclusions)?;
    plan.warnings.extend(outside::warnings(&shop(), &plan, &now, &then)?);
    Ok(plan)
}

fn written(plan: &Plan) -> Vec<String> {
    plan.restored().map(|item| text::key(&item.kv.key).replace("/registry/", "")).collect()
}

#[test]
fn the_key_alone_determines_the_namespace() {
    for (namespace, path, expected) in [
        ("shop", "pods/shop/web", Some("pods")),
        ("shop", "services/specs/shop/web", Some("services")),
        ("shop", "services/endpoints/shop/web", Some("endpoints")),
        ("shop", "example.com/orders/shop/o-1", Some("orders.example.com")),
        ("shop", "example.com/shop/shop/o-1", Some("shop.example.com")),
        ("shop", "pods/shop-2/web", None),
        ("shop", "pods/other/shop", None),
        ("shop", "clusterroles/shop", None),
        ("shop", "example.com/tenants/shop", None),
        ("shop", "example.com/shop/cluster-scoped", None),
        ("shop", "example.com/shop/other/o-1", None),
        ("shop", "second-cluster/pods/shop/web", None),
        ("specs", "services/specs/shop/web", None),
        ("pods", "pods/shop/web", None),
    ] {
        let layout = Layout::new("kube//a/", namespace.as_bytes()).unwrap();
        let resource = layout.resource(format!("/kube/a/{path}").as_bytes());
        assert_eq!(resource.as_deref(), expected, "{path}");
        assert_eq!(layout.resource(format!("/kube/ab/{path}").as_bytes()), None);
    }
    assert_eq!(Layout::new("/", b"shop").unwrap().namespace_key(), "/namespaces/shop");
    assert!(Layout::new("/registry", b"shop/").is_err());
}

#[test]
fn the_namespace_comes_first_and_owners_precede_their_dependents() {
    let then = vec![
        owned("pods/shop/web-1-a", "replicasets/shop/web-1"),
        owned("replicasets/shop/web-1", "deployments/shop/web"),
        owned("deployments/shop/web", "z.example.com/apps/shop/web"),
        plain("z.example.com/apps/shop/web"),
        encrypted("secrets/shop/db"),
        owned("configmaps/shop/of-secret", "secrets/shop/db"),
        owned("roles/shop/cycle", "roles/shop/cycle"),
        plain("events/shop/web.1"),
        KeyValue { lease: 7, ..plain("configmaps/shop/leased") },
        terminating("pods/shop/old"),
        plain("pods/shop/excluded"),
        plain("pods/other/web"),
    ];
    let plan = planned(Vec::new(), then.clone()).unwrap();
    let expected = [
        "namespaces/shop",
        "z.example.com/apps/shop/web",
        "deployments/shop/web",
        "replicasets/shop/web-1",
        "pods/shop/web-1-a",
        "roles/shop/cycle",
        "secrets/shop/db",
        "configmaps/shop/of-secret",
    ];
    assert_eq!(written(&plan), expected);
    assert!(plan.warnings.concat().contains("key1 (aescbc)"));

    // Wherever a run is interrupted, the next one writes exactly the rest.
    for count in 0..=expected.len() {
        let now = plan.restored().take(count).map(|item| item.kv.clone()).collect();
        assert_eq!(written(&planned(now, then.clone()).unwrap()), expected[count..]);
    }
}

#[test]
fn dependents_of_replaced_or_deleted_owners_are_left_out() {
    let now = vec![
        plain("namespaces/shop"),
        object("deployments/shop/web", json!({"metadata": {"uid": "new"}})),
        plain("example.com/tenants/present"),
    ];
    let then = vec![
        plain("deployments/shop/web"),
        owned("replicasets/shop/web-1", "deployments/shop/web"),
        owned("pods/shop/web-1-a", "replicasets/shop/web-1"),
        owned("roles/shop/a", "example.com/tenants/present"),
        owned("roles/shop/b", "example.com/tenants/deleted"),
    ];
    let plan = planned(now, then).unwrap();
    assert_eq!(written(&plan), ["roles/shop/a"]);
    assert!(plan.warnings[0].ends_with("as they are now:\n  /registry/deployments/shop/web"));
}

#[test]
fn a_terminating_namespace_and_a_wrong_prefix_are_refused() {
    let namespace = || vec![terminating("namespaces/shop")];
    let error = planned(namespace(), Vec::new()).unwrap_err();
    assert!(error.message.contains("is still terminating"), "{error}");
    let error = planned(Vec::new(), namespace()).unwrap_err();
    assert!(error.message.contains("was already terminating"), "{error}");
    let error = plan::check_cluster(&shop(), &Source::of(Vec::new())).unwrap_err();
    assert!(error.message.contains("--etcd-prefix"), "{error}");
}

#[test]
fn node_ports_and_cluster_ips_of_other_services_are_conflicts() {
    let service = |path: &str, ip: &str, port: i64| {
        let spec = json!({"clusterIPs": [ip], "ports": [{"nodePort": port}]});
        object(&format!("services/specs/{path}"), json!({"spec": spec}))
    };
    let now = vec![service("other/a", "10.0.0.1", 30001), service("other/b", "None", 0)];
    let then = vec![
        service("shop/port", "10.0.0.2", 30001),
        owned("endpointslices/shop/port-x", "services/specs/shop/port"),
        service("shop/ip", "10.0.0.1", 0),
        service("shop/headless", "None", 0),
        service("shop/free", "10.0.0.3", 30002),
    ];
    let plan = planned(now, then).unwrap();
    let expected = ["namespaces/shop", "services/specs/shop/free", "services/specs/shop/headless"];
    assert_eq!(written(&plan), expected);
    let error = check_conflicts(&plan, false).unwrap_err();
    for taken in ["node port 30001", "cluster IP 10.0.0.1"] {
        assert!(error.message.contains(&format!("{taken} now belongs to Service other/a")));
    }
    assert!(check_conflicts(&plan, true).is_ok());
    assert!(plan.warnings[0].contains("node ports (30002)"));

    let plan = planned(Vec::new(), vec![encrypted("services/specs/shop/web")]).unwrap();
    assert!(plan.warnings[0].contains("could not be checked"));
}

#[test]
fn a_custom_resource_needs_its_definition_and_version() {
    let definition = |name| object(DEFINITION, json!({"spec": {"versions": [{"name": name}]}}));
    let stored = |names: &[&str]| {
        let spec = json!({"versions": [{"name": "v1"}, {"name": "v2"}]});
        object(DEFINITION, json!({"spec": spec, "status": {"storedVersions": names}}))
    };
    let order = object("example.com/orders/shop/o-1", json!({"apiVersion": "example.com/v1"}));
    for (now, expected) in [
        (vec![definition("v1")], None),
        (vec![definition("v2")], Some("no longer has version v1")),
        (vec![stored(&["v1", "v2"])], None),
        (vec![stored(&["v2"])], Some("no longer lists v1 in status.storedVersions")),
        (vec![terminating(DEFINITION)], Some("is being deleted")),
        (Vec::new(), Some("no longer exists")),
    ] {
        let plan = planned(now, vec![definition("v1"), order.clone()]).unwrap();
        match (check_conflicts(&plan, false), expected) {
            (Ok(()), None) => assert_eq!(written(&plan).len(), 2),
            (Err(error), Some(text)) => assert!(error.message.contains(text), "{error}"),
            other => panic!("{other:?}"),
        }
    }
}

#[test]
fn claims_that_will_not_get_their_volumes_are_reported() {
    let claim = object("persistentvolumeclaims/shop/data", json!({"spec": {"volumeName": "pv"}}));
    let volume = |uid: &str, policy: &str| {
        let spec = json!({"claimRef": {"uid": uid}, "persistentVolumeReclaimPolicy": policy});
        vec![object("persistentvolumes/pv", json!({"spec": spec}))]
    };
    let uid = "persistentvolumeclaims/shop/data";
    let warnings = |now| planned(now, vec![claim.clone()]).unwrap().warnings.concat();
    assert_eq!(warnings(volume(uid, "Retain")), "");
    assert!(warnings(volume(uid, "Delete")).contains("about to be deleted"));
    assert!(warnings(volume("other", "Retain")).contains("bound to another claim"));
    assert!(warnings(Vec::new()).contains("no longer exists"));
}

#[test]
fn devices_of_other_claims_are_conflicts_unless_both_may_share_them() {
    let claim = |path: &str, mut result: Value| {
        result["driver"] = "d".into();
        result["pool"] = "p".into();
        result["device"] = "gpu0".into();
        let status = json!({"allocation": {"devices": {"results": [result]}}});
        let owner = json!({"uid": "pods/shop/excluded", "name": "excluded"});
        let owners = Vec::from_iter(path.ends_with("owned").then_some(owner));
        let fields = json!({"metadata": {"ownerReferences": owners}, "status": status});
        object(&format!("resourceclaims/{path}"), fields)
    };
    let whole = json!({});
    let admin = json!({"adminAccess": true});
    let share = json!({"shareID": "1"});
    for (now, then, is_conflict, warnings) in [
        (&whole, &whole, true, 0),
        (&whole, &share, true, 0),
        (&share, &whole, true, 0),
        (&admin, &whole, false, 0),
        (&whole, &admin, false, 0),
        (&share, &share, false, 1),
    ] {
        let plan =
            planned(vec![claim("other/c", now.clone())], vec![claim("shop/c", then.clone())]);
        let plan = plan.unwrap();
        let error =
            check_conflicts(&plan, false).err().map(|of| of.to_string()).unwrap_or_default();
        assert_eq!(
            error.contains("device d/p/gpu0 now belongs to ResourceClaim other/c"),
            is_conflict
        );
        assert_eq!(plan.warnings.len(), warnings, "{now} {then}");
    }

    // Excluding a pod leaves out the claim that it owns.
    let then = vec![claim("shop/owned", json!({})), plain("pods/shop/excluded")];
    let plan = planned(vec![claim("other/c", json!({}))], then).unwrap();
    assert!(check_conflicts(&plan, false).is_ok());
    assert_eq!(written(&plan), ["namespaces/shop"]);
}

#[test]
fn endpoints_that_name_the_address_of_another_pod_are_left_out() {
    let pod = |path: &str, ip: &str, phase: &str, is_on_host: bool| {
        let status = json!({"phase": phase, "podIPs": [{"ip": ip}]});
        object(path, json!({"spec": {"hostNetwork": is_on_host}, "status": status}))
    };
    let target = json!({"uid": "pods/shop/web"});
    let slice = |name: &str, ip: &str| {
        let endpoints = json!([{"addresses": [ip], "targetRef": target}]);
        object(&format!("endpointslices/shop/{name}"), json!({"endpoints": endpoints}))
    };
    let now = vec![
        pod("pods/other/running", "10.1.0.1", "Running", false),
        pod("pods/other/finished", "10.1.0.2", "Succeeded", false),
        pod("pods/other/host", "10.1.0.3", "Running", true),
        pod("pods/shop/web", "10.1.0.4", "Running", false),
    ];
    let subsets = json!([{"notReadyAddresses": [{"ip": "10.1.0.1", "targetRef": target}]}]);
    let mut then = vec![object("services/endpoints/shop/web", json!({"subsets": subsets}))];
    then.extend(["1", "2", "3", "4"].map(|name| slice(name, &format!("10.1.0.{name}"))));
    let plan = planned(now, then).unwrap();
    assert_eq!(written(&plan)[1..], ["2", "3", "4"].map(|of| format!("endpointslices/shop/{of}")));
    let list = "\n  /registry/endpointslices/shop/1\n  /registry/services/endpoints/shop/web";
    assert!(plan.warnings[0].ends_with(list), "{:?}", plan.warnings);
}

/// An object of an unknown API version in protobuf, whose metadata has a name and then `more`.
fn unknown(path: &str, more: &[u8]) -> KeyValue {
    let field = |number: u8, bytes: &[u8]| [&[number << 3 | 2, bytes.len() as u8], bytes].concat();
    let kind = [field(1, b"resource.k8s.io/v9"), field(2, b"ResourceClaim")].concat();
    let metadata = field(1, &[&field(1, b"x"), more].concat());
    let value = [b"k8s\0".to_vec(), field(1, &kind), field(2, &metadata)].concat();
    KeyValue { value: value.into(), ..plain(path) }
}

#[test]
fn the_metadata_of_every_encoding_is_checked() {
    let cbor = b"\xd9\xd9\xf7\xa1\x48metadata\xa2\x44name\x41x\x51deletionTimestamp\x442026";
    let then = vec![
        unknown("podgroups/shop/marked", b"\x4a\x02\x08\x01"),
        unknown("podgroups/shop/x", b""),
        KeyValue { value: cbor[..].into(), ..plain("example.com/orders/shop/marked") },
    ];
    let plan = planned(Vec::new(), then).unwrap();
    assert_eq!(written(&plan), ["namespaces/shop", "podgroups/shop/x"]);
    assert!(plan.warnings.is_empty(), "{:?}", plan.warnings);
}

#[test]
fn what_could_not_be_checked_is_reported() {
    for (now, then, expected) in [
        (None, encrypted("secrets/shop/db"), "could not be checked: secrets (1)."),
        (None, raw("things/shop/x", "?".into()), "could not be checked: things (1)."),
        (None, unknown("resourceclaims/shop/c", b""), "devices could not be checked"),
        (Some("resourceclaims/other/c"), plain("resourceclaims/shop/c"), "devices could not be"),
        (Some("pods/other/web"), plain("endpointslices/shop/web"), "IP addresses could not be"),
        (Some(DEFINITION), plain("example.com/orders/shop/o-1"), "objects could not be checked"),
    ] {
        let plan = planned(Vec::from_iter(now.map(encrypted)), vec![then]).unwrap();
        assert!(plan.warnings.concat().contains(expected), "{:?}", plan.warnings);
    }
}
