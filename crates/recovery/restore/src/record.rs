//! Records of restores, which `etcdutl restore` keeps alongside the backup when it may write there.
//!
//! ```text
//! restores/<number>           JSON: what is restored, and where its revisions start
//! restores/<number>-<member>  empty: a member of that cluster was restored
//! ```
//!
//! They let the members of one restore agree on the start revision when each is given the same
//! command, and keep a later restore above an earlier one whatever the clocks show. Without them, a
//! restore relies on the clock and on `--start-revision`.

use std::{collections::BTreeSet, fmt};

use backup::{
    plan::Moment,
    revisions::{Earlier, SHARED_MS},
    succession::{Installation, Recorded},
};
use object_storage::Put;
use serde_json::{Value, json};

use crate::{Error, Fetch};

const PREFIX: &str = "restores/";

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Record {
    pub(crate) number: u32,
    /// Its start revision and its time.
    pub(crate) start: Earlier,
    /// The flags that select its state.
    pub(crate) state: String,
    /// Its initial cluster and token or, if a server made it, what `--restore-from` selected.
    pub(crate) cluster: String,
    /// It is unknown in a record without `peer_addresses`.
    pub(crate) installation: Installation,
    /// The member that wrote the record.
    pub(crate) first: String,
    pub(crate) bump: u64,
    /// The members whose data dirs were completed.
    pub(crate) members: Vec<String>,
}

impl Fetch {
    /// Returns the start of the newest restore that the backup has a record of.
    pub fn last_restore(&self) -> Result<Option<Earlier>, Error> {
        Ok(Record::newest(self)?.map(|record| record.start))
    }
}

impl Record {
    pub(crate) fn newest(fetch: &Fetch) -> Result<Option<Record>, Error> {
        let names = fetch.list(PREFIX)?;
        numbers(&names).max().map(|number| Record::read(fetch, &names, number)).transpose()
    }

    /// Returns the newest record that is not known to be that of another installation.
    pub(crate) fn newest_of(fetch: &Fetch, own: &Installation) -> Result<Option<Record>, Error> {
        let names = fetch.list(PREFIX)?;
        let newest_first = BTreeSet::from_iter(numbers(&names)).into_iter().rev();
        let mut records = newest_first.map(|number| Record::read(fetch, &names, number));
        records
            .find(|it| !it.as_ref().is_ok_and(|it| it.installation.is_apart_from(own)))
            .transpose()
    }

    pub(crate) fn all(fetch: &Fetch) -> Result<Vec<Recorded>, Error> {
        let names = fetch.list(PREFIX)?;
        let read = |number| {
            let Record { cluster, installation, start, .. } = Record::read(fetch, &names, number)?;
            Ok(Recorded { request: cluster, installation, start })
        };
        numbers(&names).map(read).collect()
    }

    fn read(fetch: &Fetch, names: &[(String, u64)], number: u32) -> Result<Record, Error> {
        let name = format!("{PREFIX}{number:08}");
        let json: Value = serde_json::from_slice(&fetch.get(&name)?).unwrap_or_default();
        let joined = format!("{name}-");
        let joined = names.iter().filter_map(|(name, _)| unhex(name.strip_prefix(&joined)?));
        Record::parse(number, &json, joined)
            .ok_or_else(|| Error::other(format!("{name} is not a valid record")))
    }

    /// `joined` are the members that have an object of their own.
    fn parse(number: u32, json: &Value, joined: impl Iterator<Item = String>) -> Option<Record> {
        let text = |field: &str| json[field].as_str().map(str::to_owned);

        let revision = text("start_revision")?.parse().ok()?;
        let first = text("member")?;
        // A record without `is_pending` has no separate object for the first member.
        let mut members = Vec::from_iter((json["is_pending"] != true).then(|| first.clone()));
        members.extend(joined);

        let start = Earlier { revision, time_ms: json["time_ms"].as_u64()? };
        let addresses = json["peer_addresses"].as_array().into_iter().flatten();
        Some(Record {
            number,
            start,
            state: text("state")?,
            cluster: text("cluster")?,
            installation: Installation::at(addresses.filter_map(Value::as_str)),
            first,
            bump: json["bump_revision"].as_u64().unwrap_or(0),
            members,
        })
    }

    /// Writes the record. Returns false if a concurrent restore has taken its number.
    pub(crate) fn create(&self, fetch: &Fetch) -> Result<bool, Error> {
        let json = json!({
            "start_revision": self.start.revision.to_string(),
            "time_ms": self.start.time_ms,
            "state": self.state,
            "cluster": self.cluster,
            "peer_addresses": self.installation.0,
            "member": self.first,
            "bump_revision": self.bump,
            "is_pending": true,
        });
        let put =
            fetch.put(&format!("{PREFIX}{:08}", self.number), format!("{json:#}\n").into())?;
        Ok(put == Put::Created)
    }

    pub(crate) fn add_member(&self, fetch: &Fetch, member: &str) -> Result<(), Error> {
        let name =
            format!("{PREFIX}{:08}-{}", self.number, go_text::hex::encode(member.as_bytes()));
        fetch.put(&name, Default::default()).map(drop)
    }

    /// Returns whether a member can still join this restore.
    pub(crate) fn awaits(&self, member: &str, now_ms: u64) -> bool {
        !self.has(member) && self.start.time_ms.abs_diff(now_ms) < SHARED_MS
    }

    pub(crate) fn has(&self, member: &str) -> bool {
        self.members.iter().any(|restored| restored == member)
    }
}

impl fmt::Display for Record {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let others = self.members.iter().filter(|member| **member != self.first);
        let others: String = others.map(|member| format!(", {member}")).collect();
        write!(f, "the restore of {}{others} at {}", self.first, Moment(self.start.time_ms))
    }
}

fn numbers(names: &[(String, u64)]) -> impl Iterator<Item = u32> {
    names.iter().filter_map(|(name, _)| name.strip_prefix(PREFIX)?.parse().ok())
}

fn unhex(digits: &str) -> Option<String> {
    String::from_utf8(go_text::hex::decode(digits).ok()?).ok()
}
