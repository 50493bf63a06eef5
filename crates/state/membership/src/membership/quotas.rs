//! The prefix quotas that an operator has set at run time. They are replicated and stored, but only
//! decide what a member proposes, never the effect of an entry.

use std::sync::Arc;

use api::oxetcdpb::{Quota, QuotaSettings, SetQuotaRequest};
use backend::{Op, schema};
use prost::Message;

use crate::Membership;

impl Membership {
    /// Returns the quotas that were set at run time, ordered by pattern. Every change allocates a new list.
    pub fn quotas(&self) -> &Arc<[Quota]> {
        &self.quotas
    }

    /// Returns the quotas as they would be after a request.
    pub fn quotas_after(&self, request: &SetQuotaRequest) -> Vec<Quota> {
        let quota = request.quota.clone().unwrap_or_default();
        let mut quotas = self.quotas.to_vec();
        quotas.retain(|old| old.pattern != quota.pattern);
        quotas.extend((!request.remove).then_some(quota));
        quotas.sort_by(|one, other| one.pattern.cmp(&other.pattern));
        quotas
    }

    /// Sets or removes a quota.
    pub fn set_quota(&mut self, request: &SetQuotaRequest, ops: &mut Vec<Op>) {
        let settings = QuotaSettings { quotas: self.quotas_after(request) };
        ops.push(schema::cluster::set_quotas(settings.encode_to_vec().into()));
        self.quotas = settings.quotas.into();
    }
}
