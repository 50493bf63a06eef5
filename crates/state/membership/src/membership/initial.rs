//! Parses and validates `--initial-cluster`.

use std::collections::{BTreeMap, BTreeSet};

use go_text::quote::quote;

use crate::{Member, Membership, cluster_id, member_id, urls};

/// The peer URLs of each member name, from `name=url,name=url`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct InitialCluster(BTreeMap<String, Vec<String>>);

/// Why the initial cluster is invalid. The messages are etcd's.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BootstrapError {
    #[error("{0}")]
    Url(String),
    #[error("couldn't find local name {} in the initial cluster configuration", quote(.0))]
    NoLocalName(String),
    /// The list has URLs for this member that it does not advertise.
    #[error(
        "--initial-cluster has {missing} but missing from --initial-advertise-peer-urls={advertised} ({reason})"
    )]
    NotAdvertised {
        /// `name=url` pairs.
        missing: String,
        advertised: String,
        reason: String,
    },
    /// The member advertises URLs that the list does not have.
    #[error(
        "--initial-advertise-peer-urls has {missing} but missing from --initial-cluster={listed}"
    )]
    NotListed {
        missing: String,
        /// The `name=url` pairs that would be correct.
        listed: String,
    },
    #[error("failed to resolve {advertised} to match --initial-cluster={listed} ({reason})")]
    Unresolved { advertised: String, listed: String, reason: String },
    #[error("initial cluster {0} has duplicate url")]
    DuplicateUrl(String),
    #[error("member exists with identical ID {0}")]
    IdenticalId(api::ids::MemberId),
    #[error("member count is unequal")]
    CountUnequal,
    /// No listed member has the URLs of a member of the running cluster.
    #[error(
        "PeerURLs: no match found for existing member ({id}, [{urls}]), last resolver error ({reason})"
    )]
    NoMatch {
        id: api::ids::MemberId,
        urls: String,
        /// How the last comparison failed.
        reason: String,
    },
}

impl InitialCluster {
    /// Parses `name=url,...`. A name may occur several times.
    pub fn parse(text: &str) -> Result<InitialCluster, BootstrapError> {
        let mut listed: BTreeMap<String, Vec<&str>> = BTreeMap::new();
        for pair in text.split(',').filter(|pair| !pair.is_empty()) {
            let (name, url) = pair.split_once('=').unwrap_or((pair, ""));
            listed.entry(name.to_owned()).or_default().push(url);
        }
        let parsed = listed.into_iter().map(|(name, texts)| Ok((name, urls::parse(texts)?)));
        Ok(InitialCluster(parsed.collect::<Result<_, String>>().map_err(BootstrapError::Url)?))
    }

    /// Returns each name with its URLs, ordered by name.
    pub fn iter(&self) -> impl Iterator<Item = (&str, &[String])> {
        self.0.iter().map(|(name, urls)| (name.as_str(), urls.as_slice()))
    }

    pub fn urls_of(&self, name: &str) -> Option<&[String]> {
        self.0.get(name).map(Vec::as_slice)
    }

    /// Checks that a member with this name and these advertised peer URLs can start a new cluster.
    /// `same` compares two sorted lists of URLs, and returns the difference as an error.
    pub fn verify_bootstrap(
        &self,
        name: &str,
        advertised: &[String],
        same: impl Fn(&[String], &[String]) -> Result<(), String>,
    ) -> Result<(), BootstrapError> {
        let own = self.own_urls(name)?;
        let advertised = sorted(advertised);
        same(&advertised, own).map_err(|reason| mismatch(name, own, &advertised, reason))?;
        self.verify_unique_urls()
    }

    /// Checks that a member of this name can join with this list.
    pub fn verify_join(&self, name: &str) -> Result<(), BootstrapError> {
        self.own_urls(name)?;
        self.verify_unique_urls()
    }

    fn own_urls(&self, name: &str) -> Result<&[String], BootstrapError> {
        self.urls_of(name).ok_or_else(|| BootstrapError::NoLocalName(name.to_owned()))
    }

    pub fn verify_unique_urls(&self) -> Result<(), BootstrapError> {
        let mut seen = BTreeSet::new();
        if self.0.values().flatten().all(|url| seen.insert(url)) {
            return Ok(());
        }
        Err(BootstrapError::DuplicateUrl(self.to_string()))
    }

    /// Returns the members of a new cluster. Every member computes the same IDs.
    pub fn members(&self, token: &str) -> Result<Vec<Member>, BootstrapError> {
        let mut members: BTreeMap<_, Member> = BTreeMap::new();
        for (name, peer_urls) in &self.0 {
            let id = member_id(peer_urls, token, None);
            let name = name.clone();
            let peer_urls = peer_urls.clone();
            let member = Member { id, peer_urls, name, ..Member::default() };
            if members.insert(id, member).is_some() {
                return Err(BootstrapError::IdenticalId(id));
            }
        }
        Ok(members.into_values().collect())
    }
}

impl std::fmt::Display for InitialCluster {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let pairs = self.iter().flat_map(|(name, urls)| pairs(name, urls));
        let mut sorted: Vec<String> = pairs.collect();
        sorted.sort_unstable();
        f.write_str(&sorted.join(","))
    }
}

impl Membership {
    pub fn from_initial_cluster(
        text: &str,
        token: &str,
        max_learners: usize,
    ) -> Result<Membership, BootstrapError> {
        let members = InitialCluster::parse(text)?.members(token)?;
        let id = cluster_id(members.iter().map(|member| member.id));
        Ok(Membership::from_members(id, max_learners, members))
    }

    /// Returns this cluster with the IDs that the running cluster has for the same URLs. `same`
    /// compares two sorted lists of URLs by their resolved addresses, and returns the difference as
    /// an error.
    pub fn with_ids_of(
        &self,
        existing: &Membership,
        same: impl Fn(&[String], &[String]) -> Result<(), String>,
    ) -> Result<Membership, BootstrapError> {
        if self.members.len() != existing.members.len() {
            return Err(BootstrapError::CountUnequal);
        }

        let mut matched = Vec::new();
        for member in existing.members() {
            let theirs = sorted(&member.peer_urls);
            let mut reason = String::new();
            // Equal URLs need no lookup, which would wait for the name of a dead member.
            let equal = self.members().find(|ours| sorted(&ours.peer_urls) == theirs);
            let ours = equal.or_else(|| {
                self.members().find(|ours| {
                    let compared = same(&theirs, &sorted(&ours.peer_urls));
                    compared.map_err(|difference| reason = difference).is_ok()
                })
            });

            let Some(ours) = ours else {
                let urls = member.peer_urls.join(" ");
                return Err(BootstrapError::NoMatch { id: member.id, urls, reason });
            };
            matched.push(Member { id: member.id, ..ours.clone() });
        }

        Ok(Membership::from_members(existing.cluster_id, self.max_learners, matched))
    }
}

/// Returns the error for a member whose `own` URLs in the list are not those that it advertises.
fn mismatch(name: &str, own: &[String], advertised: &[String], reason: String) -> BootstrapError {
    let not_in = |these: &[String], those: &[String]| -> Vec<String> {
        these.iter().filter(|url| !those.contains(url)).cloned().collect()
    };
    let as_list = |urls: &[String]| pairs(name, urls).collect::<Vec<_>>().join(",");

    let missing = not_in(own, advertised);
    if !missing.is_empty() {
        let missing = as_list(&missing);
        return BootstrapError::NotAdvertised { missing, advertised: advertised.join(","), reason };
    }

    let missing = not_in(advertised, own);
    let listed = as_list(advertised);
    if !missing.is_empty() {
        return BootstrapError::NotListed { missing: missing.join(","), listed };
    }
    BootstrapError::Unresolved { advertised: advertised.join(","), listed, reason }
}

fn pairs<'a>(name: &'a str, urls: &'a [String]) -> impl Iterator<Item = String> + 'a {
    urls.iter().map(move |url| format!("{name}={url}"))
}

fn sorted(urls: &[String]) -> Vec<String> {
    let mut urls = urls.to_vec();
    urls.sort_unstable();
    urls
}

#[cfg(test)]
mod tests;
