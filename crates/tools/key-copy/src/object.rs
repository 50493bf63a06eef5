//! The fields of a stored Kubernetes object that restores and imports use.

use api::kv::KeyValue;
use key_view::decode::{self, Decoded, Show, Style, paint::Paint};
use serde_json::Value;

/// Decodes a value as `etcdctl get --decode=json` does.
pub fn decode(kv: &KeyValue, show: Show) -> Value {
    json(&decode::decode(&kv.value, show))
}

fn json(decoded: &Decoded) -> Value {
    serde_json::from_str(&decoded.render(Style::Json, Paint::OFF)).unwrap_or_default()
}

/// A decoded object. An unreadable value, such as an encrypted one, has no fields.
#[derive(Clone, Debug)]
pub struct Object {
    fields: Value,
    is_known_kind: bool,
}

impl Object {
    pub fn of(kv: &KeyValue) -> Object {
        let decoded = decode::decode(&kv.value, Show::default());
        Object { fields: json(&decoded), is_known_kind: decoded.note().is_none() }
    }

    /// Returns whether the other fields could be decoded as well as the metadata.
    pub fn is_complete(&self) -> bool {
        self.is_known_kind && self.is_readable()
    }

    /// Returns whether the metadata could be decoded.
    pub fn is_readable(&self) -> bool {
        self.text("/metadata/name").is_some()
    }

    /// Returns whether the object is marked for deletion.
    pub fn is_terminating(&self) -> bool {
        self.text("/metadata/deletionTimestamp").is_some()
    }

    pub fn uid(&self) -> Option<&str> {
        self.text("/metadata/uid")
    }

    /// Returns the string at a JSON pointer.
    pub fn text(&self, pointer: &str) -> Option<&str> {
        self.fields.pointer(pointer)?.as_str()
    }

    /// Returns whether the value at a JSON pointer is `true`.
    pub fn is_true(&self, pointer: &str) -> bool {
        self.fields.pointer(pointer) == Some(&Value::Bool(true))
    }

    /// Returns the elements of the list at a JSON pointer.
    pub fn list(&self, pointer: &str) -> &[Value] {
        self.fields.pointer(pointer).and_then(Value::as_array).map_or(&[], Vec::as_slice)
    }

    /// Describes the node ports and cluster IPs that a Service has to itself.
    pub fn service_allocations(&self) -> Vec<String> {
        let ports = self.node_ports().into_iter().map(|port| format!("node port {port}"));
        let ips = self.cluster_ips().into_iter().map(|ip| format!("cluster IP {ip}"));
        ports.chain(ips).collect()
    }

    pub fn node_ports(&self) -> Vec<i64> {
        let ports = self.list("/spec/ports").iter().map(|port| &port["nodePort"]);
        let ports = ports.chain(self.fields.pointer("/spec/healthCheckNodePort"));
        ports.filter_map(Value::as_i64).filter(|port| *port != 0).collect()
    }

    pub fn cluster_ips(&self) -> Vec<&str> {
        let ips = self.list("/spec/clusterIPs").iter().filter_map(Value::as_str);
        ips.chain(self.text("/spec/clusterIP")).filter(|ip| !["", "None"].contains(ip)).collect()
    }

    /// Returns the addresses of an EndpointSlice or Endpoints that belong to pods, each with the
    /// pod's UID.
    pub fn endpoints(&self) -> Vec<(&str, &str)> {
        let subsets = self.list("/subsets").iter();
        let lists = subsets.flat_map(|subset| [&subset["addresses"], &subset["notReadyAddresses"]]);
        let mut found = Vec::new();
        for endpoint in lists.filter_map(Value::as_array).flatten().chain(self.list("/endpoints")) {
            let ips =
                endpoint["addresses"].as_array().into_iter().flatten().chain([&endpoint["ip"]]);
            let uid = endpoint["targetRef"]["uid"].as_str();
            found.extend(ips.filter_map(|ip| ip.as_str().zip(uid)));
        }
        found
    }
}
