//! Checks the certificate policies of a path (RFC 5280, section 6.1).
//!
//! etcd asks for no particular policy, so it only matters whether any policy holds down to the leaf
//! when a certificate demands one. The last level of the RFC's policy tree is enough to tell.

use std::collections::BTreeSet;

use crate::x509::Certificate;

/// 2.5.29.32.0, which stands for every policy.
const ANY: &[u8] = &[0x55, 0x1d, 0x20, 0x00];

/// Checks a path that starts with the leaf. The extensions of the trusted CA do not count.
pub(super) fn are_satisfied(path: &[&Certificate<'_>]) -> bool {
    let [leaf, intermediates @ .., _trusted] = path else { return true };
    let mut held = BTreeSet::from([ANY]);
    // How many more certificates may go without a policy, map policies, and use `ANY`.
    let mut optional = usize::MAX;
    let mut mapping = usize::MAX;
    let mut any = usize::MAX;
    let mut all_state_policies = true;
    for ca in intermediates.iter().rev() {
        let policies = &ca.policies;
        let is_self_issued = ca.subject == ca.issuer;
        held = narrow(&held, &policies.stated, any > 0 || is_self_issued);
        all_state_policies &= !policies.stated.is_empty();

        let mut mapped = Vec::new();
        if mapping > 0 && all_state_policies {
            for &(from, to) in &policies.mappings {
                if from == ANY || to == ANY {
                    return false;
                }
                if held.contains(from) || held.contains(ANY) {
                    mapped.push(to);
                }
            }
        }
        for &(from, _) in &policies.mappings {
            held.remove(from);
        }
        held.extend(mapped);

        let count = |left: usize, limit: Option<usize>| {
            left.saturating_sub(usize::from(!is_self_issued)).min(limit.unwrap_or(usize::MAX))
        };
        optional = count(optional, policies.required_after);
        mapping = count(mapping, policies.no_mapping_after);
        any = count(any, policies.no_any_after);
    }
    let is_optional = optional > 1 && leaf.policies.required_after != Some(0);
    is_optional || !narrow(&held, &leaf.policies.stated, any > 0).is_empty()
}

/// Returns the policies that still hold after a certificate that states these.
fn narrow<'a>(
    held: &BTreeSet<&'a [u8]>,
    stated: &BTreeSet<&'a [u8]>,
    allows_any: bool,
) -> BTreeSet<&'a [u8]> {
    let mut next = if allows_any && stated.contains(ANY) { held.clone() } else { BTreeSet::new() };
    for &policy in stated {
        if policy != ANY && (held.contains(policy) || held.contains(ANY)) {
            next.insert(policy);
        }
    }
    next
}
