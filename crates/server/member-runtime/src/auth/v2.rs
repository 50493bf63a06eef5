//! Passwords of v2 users. They are separate from v3 users, but share the same concurrency limits.

use base64::{Engine as _, engine::general_purpose::STANDARD};
use bytes::Bytes;

use super::Authenticator;
use crate::common::Failure;

impl Authenticator {
    /// Returns whether `password` matches `hash`, which is the stored hash of a v2 user.
    pub async fn v2_matches(
        &self,
        user: &str,
        hash: String,
        password: String,
    ) -> Result<bool, Failure> {
        self.passwords.matches(&format!("v2 {user}"), Bytes::from(hash), password).await
    }

    /// Hashes a new password in the form that the v2 store keeps.
    pub async fn v2_hash(&self, password: String) -> Result<String, Failure> {
        let encoded = self.passwords.hash(password).await?;
        let hash = STANDARD.decode(encoded).expect("a hash is encoded as requests carry it");
        Ok(String::from_utf8(hash).expect("a hash of bcrypt is text"))
    }
}
