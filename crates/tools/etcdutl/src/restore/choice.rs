//! Which history of a bucket a state is taken from.

use api::ids::ClusterId;
use backup::{
    catalog::Catalog,
    names::History,
    plan::{Plan, Target},
};
use go_flags::exit::Failure;

use super::Fetch;

/// The way to a target, in the history of this name if one is given. Refuses to guess which of several
/// clusters is meant.
pub fn plan(
    fetch: &Fetch,
    catalog: &Catalog,
    target: Target,
    history: Option<&str>,
) -> Result<Plan, Failure> {
    let named = history.map(|name| {
        let unknown = || Failure::bad_args(format!("{name:?} is not a valid timeline name"));
        History::parse(name).ok_or_else(unknown)
    });
    let plan = catalog.plan(target, named.transpose()?);
    let plan = plan.map_err(|error| Failure::error(format!("{}: {error}", fetch.place())))?;
    match history {
        Some(_) => Ok(plan),
        None => one_cluster(catalog, plan),
    }
}

fn one_cluster(catalog: &Catalog, plan: Plan) -> Result<Plan, Failure> {
    let mut clusters: Vec<ClusterId> = catalog.histories.keys().map(|of| of.cluster).collect();
    clusters.sort_unstable();
    clusters.dedup();
    if clusters.len() <= 1 {
        return Ok(plan);
    }
    let newest = |cluster: &ClusterId| {
        let mut histories = catalog.histories.keys().filter(|of| of.cluster == *cluster);
        histories.next_back().map(|history| format!("  --timeline {history}  (cluster {cluster})"))
    };
    let lines: Vec<String> = clusters.iter().filter_map(newest).collect();
    Err(Failure::bad_args(format!(
        "this URL contains backups of several clusters, and the target falls in cluster {}. \
         Select a timeline with one of:\n\
         {}",
        plan.history.cluster,
        lines.join("\n")
    )))
}
