//! Limits failed logins, by the client's address and by the user name.

use std::{
    collections::HashMap,
    hash::{BuildHasher, RandomState},
    net::IpAddr,
    time::{Duration, Instant},
};

/// The period within which failures are counted.
const WINDOW: Duration = Duration::from_secs(60);
const OF_ADDRESS_MAX: u32 = 5;
/// Higher than the limit per address, so that one address cannot lock a user out.
const OF_USER_MAX: u32 = 20;
/// While this many addresses and names have failures, further ones are refused.
const TRACKED_MAX: usize = 4096;

#[derive(Clone, Copy, PartialEq, Eq, Hash)]
enum Source {
    Address(Option<IpAddr>),
    /// The hash of a name, which may be long.
    User(u64),
}

/// The recent attempts of each source, and when the first of them was made.
#[derive(Default)]
pub(crate) struct Attempts {
    recent: HashMap<Source, (Instant, u32)>,
    hasher: RandomState,
}

impl Attempts {
    /// Counts an attempt before its password is checked, so that concurrent ones are limited too.
    /// Fails with the time until the next attempt is allowed.
    pub(crate) fn begin(
        &mut self,
        address: Option<IpAddr>,
        user: &str,
        now: Instant,
    ) -> Result<(), Duration> {
        self.recent.retain(|_, (first, count)| *count > 0 && now.duration_since(*first) < WINDOW);
        let sources = self.sources(address, user);
        for (source, limit) in sources.iter().zip([OF_ADDRESS_MAX, OF_USER_MAX]) {
            match self.recent.get(source) {
                Some((first, count)) if *count >= limit => {
                    return Err(WINDOW - now.duration_since(*first));
                }
                None if self.recent.len() >= TRACKED_MAX => return Err(WINDOW),
                _ => {}
            }
        }
        for source in sources {
            self.recent.entry(source).or_insert((now, 0)).1 += 1;
        }
        Ok(())
    }

    /// Removes an attempt from the counts, because it did not fail with a wrong password.
    pub(crate) fn cancel(&mut self, address: Option<IpAddr>, user: &str) {
        for source in self.sources(address, user) {
            self.recent.entry(source).and_modify(|(_, count)| *count = count.saturating_sub(1));
        }
    }

    fn sources(&self, address: Option<IpAddr>, user: &str) -> [Source; 2] {
        // One machine often has a whole IPv6 /64.
        let network = address.map(|address| match address.to_canonical() {
            IpAddr::V6(address) => IpAddr::V6((address.to_bits() >> 64 << 64).into()),
            address => address,
        });
        [Source::Address(network), Source::User(self.hasher.hash_one(user))]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn failures_are_limited_by_network_and_by_user_until_the_window_ends() {
        let mut attempts = Attempts::default();
        let now = Instant::now();
        let mut allowed = |address: String, user: String, now| {
            attempts.begin(address.parse().ok(), &user, now).is_ok()
        };
        let by_network = (0..99).filter(|n| allowed(format!("2001:db8::{n}"), n.to_string(), now));
        assert_eq!(by_network.count(), OF_ADDRESS_MAX as usize);
        let by_user = (0..99).filter(|n| allowed(format!("192.0.2.{n}"), "root".to_owned(), now));
        assert_eq!(by_user.count(), OF_USER_MAX as usize);
        assert!(allowed("2001:db8::1".to_owned(), "root".to_owned(), now + WINDOW));
    }

    #[test]
    fn a_successful_login_is_not_counted_and_erases_no_failure() {
        let mut attempts = Attempts::default();
        let now = Instant::now();
        for _ in 0..OF_ADDRESS_MAX {
            attempts.begin(None, "own", now).unwrap();
            attempts.cancel(None, "own");
            attempts.begin(None, "root", now).unwrap();
        }
        assert_eq!(attempts.begin(None, "root", now), Err(WINDOW));
    }
}
