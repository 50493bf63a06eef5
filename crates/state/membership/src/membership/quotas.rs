//! The prefix quotas that an operator has set at run time. They are replicated and stored, but only
//! decide what a member proposes, never the effect of an entry.

use std::sync::Arc;

use api::{
    oxetcdpb::{Quota, QuotaSettings, SetQuotaRequest},
    prefix,
};
use backend::{Op, schema};
use prost::Message;

use crate::Membership;

impl Membership {
    /// Returns the quotas that were set at run time, ordered by pattern. Every change allocates a
    /// new list.
    pub fn quotas(&self) -> &Arc<[Quota]> {
        &self.quotas
    }

    fn quotas_after(&self, request: &SetQuotaRequest) -> Vec<Quota> {
        let quota = request.quota.clone().unwrap_or_default();
        let mut quotas = self.quotas.to_vec();
        quotas.retain(|old| old.pattern != quota.pattern);
        quotas.extend((!request.remove).then_some(quota));
        quotas.sort_by(|one, other| one.pattern.cmp(&other.pattern));
        quotas
    }

    /// Checks that a request does not add a quota beyond the limits. Stored data may already exceed
    /// them, so existing quotas can always be changed and removed.
    pub fn check_quota(&self, request: &SetQuotaRequest) -> Result<(), String> {
        let quotas = self.quotas_after(request);
        if quotas.len() > self.quotas.len() { prefix::check_quotas(&quotas) } else { Ok(()) }
    }

    /// Sets or removes a quota. The limits are checked again here, because concurrent requests have
    /// all passed the check before their proposal.
    pub fn set_quota(
        &mut self,
        request: &SetQuotaRequest,
        ops: &mut Vec<Op>,
    ) -> Result<(), String> {
        self.check_quota(request)?;
        let settings = QuotaSettings { quotas: self.quotas_after(request) };
        ops.push(schema::cluster::set_quotas(settings.encode_to_vec().into()));
        self.quotas = settings.quotas.into();
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use api::ids::ClusterId;

    use super::*;

    #[test]
    fn quotas_beyond_the_limit_can_be_changed_and_removed() {
        let quota = |number| Quota { pattern: format!("/{number}/*/").into(), limit: 1 };
        let mut cluster = Membership::new(ClusterId(7), 1);
        cluster.quotas = (0..10).map(quota).collect();
        let mut set = |number, remove| {
            let request = SetQuotaRequest { quota: Some(quota(number)), remove };
            cluster.set_quota(&request, &mut Vec::new()).is_ok()
        };
        assert!(set(0, false) && set(0, true));
        assert!(!set(0, false));
        assert_eq!(cluster.quotas.len(), 9);
    }
}
