//! Reads and checks the flags that isolate clients from each other.

use std::net::IpAddr;

use go_text::quote::quote;

use crate::settings::Config;

/// The smallest `--client-memory-bytes`, which holds a few requests of the default maximum size.
const CLIENT_MEMORY_MIN: u64 = 16 << 20;

impl Config {
    /// Returns the clients in `--client-weights` with their weights.
    pub fn client_weights(&self) -> impl Iterator<Item = (String, u32)> {
        self.client_weights.iter().filter_map(|text| weight(text))
    }
}

/// Parses `CLIENT=WEIGHT`. An address is returned in the form in which a member names it.
fn weight(text: &str) -> Option<(String, u32)> {
    let (client, weight) = text.trim().rsplit_once('=')?;
    let weight = weight.parse().ok().filter(|weight| (1..=1000).contains(weight))?;
    let client = match client.split_once(':')? {
        ("user" | "cert", name) if !name.is_empty() => client.to_owned(),
        ("addr", "local") => client.to_owned(),
        ("addr", ip) => format!("addr:{}", ip.parse::<IpAddr>().ok()?.to_canonical()),
        _ => return None,
    };
    Some((client, weight))
}

pub(crate) fn check(config: &Config) -> Result<(), String> {
    let mut weights = config.client_weights.iter();
    if let Some(text) = weights.find(|text| !text.is_empty() && weight(text).is_none()) {
        return Err(format!(
            "invalid entry {} in --client-weights: expected user:NAME=WEIGHT, cert:NAME=WEIGHT or \
             addr:IP=WEIGHT, with a weight from 1 to 1000",
            quote(text)
        ));
    }
    let bytes = config.client_memory_bytes;
    if (1..CLIENT_MEMORY_MIN).contains(&bytes) {
        return Err(format!(
            "--client-memory-bytes must be 0 or at least {CLIENT_MEMORY_MIN} (set to {bytes})"
        ));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn weights_name_a_kind_of_client_and_a_bounded_number() {
        assert_eq!(weight("cert:a=b:c=4"), Some(("cert:a=b:c".into(), 4)));
        assert_eq!(weight("addr:0:0::1=1000"), Some(("addr:::1".into(), 1000)));
        for text in ["alice=2", "user:=2", "user:a", "user:a=0", "user:a=1001", "addr:host=2"] {
            let config = Config { client_weights: vec![text.into()], ..Config::default() };
            assert!(check(&config).unwrap_err().contains(text), "{text}");
        }
        assert!(check(&Config { client_memory_bytes: 512, ..Config::default() }).is_err());
    }
}
