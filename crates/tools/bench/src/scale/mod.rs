//! `scale`: measures the costs of one server as its key space grows from one size to the next.

mod store;

use crate::{
    args::compare::ScaleArgs,
    launch::Program,
    report::{comparison::RunResult, emit, table},
};
use anyhow::{Result, ensure};
use store::Store;

/// Runs the command. Returns `false` if a server failed, after printing the figures up to that
/// point.
pub(crate) async fn run(args: &ScaleArgs) -> Result<bool> {
    let rises = args.keys.first() > Some(&0) && args.keys.is_sorted_by(|a, b| a < b);
    ensure!(rises, "--keys must be positive numbers in ascending order");
    let servers = Program::both(args.oxetcd.as_deref(), args.etcd.as_deref(), &args.host)?;
    let mut runs = Vec::new();
    for program in &servers {
        let most = args.etcd_max_keys.filter(|_| program.name == "etcd").unwrap_or(u64::MAX);
        let mut store = Store::start(program, args).await?;
        for &keys in args.keys.iter().filter(|&&keys| keys <= most) {
            eprintln!("{keys} keys on {}", program.name);
            let mut run = RunResult::new(&keys.to_string(), &program.name, 0);
            let outcome = store.measure(keys, &mut run.figures).await;
            run.error = outcome.as_ref().err().map(|error| format!("{error:#}"));
            runs.push(run);
            if outcome.is_err() {
                break;
            }
        }
    }
    let names: Vec<_> = servers.iter().map(|server| server.name.clone()).collect();
    emit(&runs, &table::scale(&names, &args.keys, &runs), args.json.as_deref())?;
    Ok(runs.iter().all(|run| run.error.is_none()))
}
