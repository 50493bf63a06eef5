//! Loads the YAML or JSON configuration file (`--config-file`), which replaces all other flags and
//! the environment.
//!
//! Most keys are flag names, with values of the flag's Go type: a duration is a number of
//! nanoseconds, and a list of URLs is one string. Values of other types are normalized by
//! [`crate::meant`]. Unknown keys, duplicate keys and anything after the first document cause a
//! warning.
//!
//! etcd converts the YAML to JSON and decodes that. Errors therefore have the texts of Go's JSON
//! decoder, keys are processed in byte order, and the first error is reported.

mod decode;
mod fields;
mod node;
mod scalar;
mod text;
mod unknown;

use std::collections::BTreeSet;

use logging::{Concern, Notice};

use crate::{flags::Kind, meant, parse::FlagError, settings::Config, urls::UrlList};
use decode::{Decoder, Text};
use node::{Entry, Node, Value};

pub(crate) use fields::FIELDS;

/// Loads a file into the configuration, and returns its top-level keys.
pub(crate) fn read(
    file: &[u8],
    config: &mut Config,
    notices: &mut Vec<Notice>,
) -> Result<BTreeSet<String>, FlagError> {
    let yaml = |e: String| FlagError::Invalid(format!("error converting YAML to JSON: yaml: {e}"));
    let text = text::decode(file).map_err(yaml)?;
    let root = Node::parse(&text, notices).map_err(yaml)?;

    let mut decoder = Decoder::new(config, notices);
    match &root.value {
        Value::Null => {}
        Value::Map(_) => decoder.map("", &root),
        _ => {
            let kind = root.json_kind();
            let text = "(expected a mapping of keys to values, such as name: m1)";
            decoder.fail(format!(
                "cannot unmarshal {kind} into Go value of type embed.configYAML {text}"
            ));
        }
    }
    let Decoder { error, urls, gates, unknown, .. } = decoder;
    if let Some(error) = error {
        let text = format!("error unmarshaling JSON: while decoding JSON: json: {error}");
        return Err(FlagError::Invalid(text));
    }

    check_peer_section(&root)?;

    if let Some(gates) = gates.filter(|text| !text.is_empty()) {
        config.feature_gates.set(&gates).map_err(FlagError::Invalid)?;
    }
    set_urls(urls, config, notices)?;
    for key in unknown.iter().filter(|key| key.is_missed(config)) {
        notices[key.notice].concern = Concern::Mistake;
    }
    finish(config);
    Ok(root.entries().iter().map(|entry| entry.key.clone()).collect())
}

/// etcd rejects the section `peer-transport-security` if it is empty. oxetcd allows that, unless
/// its keys appear at the top level, because the member would then run without its certificates.
fn check_peer_section(root: &Node) -> Result<(), FlagError> {
    let empty =
        |entry: &Entry| entry.key == "peer-transport-security" && entry.node.value == Value::Null;
    // YAML takes an indentation of non-breaking spaces for a part of the key.
    let misplaced = |entry: &&Entry| unknown::is_of_section(entry.key.trim());
    if root.entries().iter().any(empty)
        && let Some(entry) = root.entries().iter().find(misplaced)
    {
        let key = entry.key.trim();
        let line = entry.line;
        return Err(FlagError::Invalid(format!(
            "invalid peer-transport-security (the section is empty; indent {key} on line {line} \
             and the section's other keys)"
        )));
    }
    Ok(())
}

/// The keys that hold URLs, in etcd's order, each with the name that etcd's error uses for it.
const URL_KEYS: [(&str, &str); 7] = [
    ("listen-peer-urls", "listen-peer-urls"),
    ("listen-client-urls", "listen-client-urls"),
    ("listen-client-http-urls", "listen-client-http-urls"),
    ("initial-advertise-peer-urls", "initial-advertise-peer-urls"),
    ("advertise-client-urls", "advertise-peer-urls"),
    ("listen-metrics-urls", "listen-metrics-urls"),
    ("listen-console-urls", "listen-console-urls"),
];

fn set_urls(
    urls: Vec<Text<UrlList>>,
    config: &mut Config,
    notices: &mut Vec<Notice>,
) -> Result<(), FlagError> {
    let given =
        |key: &'static str| urls.iter().filter(move |url| url.key == key && !url.text.is_empty());

    for (key, name_in_error) in URL_KEYS {
        for url in given(key) {
            // Try etcd's format first, because it keeps duplicate URLs.
            if let Ok(list) = go_text::url::parse_addresses(url.text.split(',')) {
                *(url.field)(config) = UrlList::of(list);
                continue;
            }
            take_urls(url, "", config, notices).map_err(|error| {
                let place = format!("line {}, {key}", url.line);
                let text =
                    format!("unexpected error setting up {name_in_error}: {error} ({place})\n");
                FlagError::Exit(1, text)
            })?;
        }
    }

    for url in given("cors") {
        *(url.field)(config) = UrlList::default();
        take_urls(url, "*", config, notices).map_err(|error| {
            FlagError::Invalid(format!("invalid value of cors in line {}: {error}", url.line))
        })?;
    }
    Ok(())
}

fn take_urls(
    url: &Text<UrlList>,
    allowed: &'static str,
    config: &mut Config,
    notices: &mut Vec<Notice>,
) -> Result<(), String> {
    let meant = meant::set(url.key, Kind::Urls(url.field, allowed), config, &url.text)?;
    if let Some(meant) = meant {
        notices.push(meant::notice("key", url.key, &url.text, &meant).plain("line", url.line));
    }
    Ok(())
}

fn finish(config: &mut Config) {
    let discovered = !config.discovery.srv.is_empty() || !config.discovery.endpoints.is_empty();
    if discovered && config.initial_cluster == Config::default().initial_cluster {
        config.initial_cluster.clear();
    }
    if config.initial_cluster_state.is_empty() {
        config.initial_cluster_state = "new".to_string();
    }
    if config.self_signed_cert_validity == 0 {
        config.self_signed_cert_validity = 1;
    }
}

#[cfg(test)]
mod tests;
