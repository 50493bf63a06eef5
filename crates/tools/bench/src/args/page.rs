//! The options of `plot` and `page`, which process the results of earlier runs.

use clap::Args;
use std::path::PathBuf;

/// Options of `plot`.
#[derive(Args, Clone, Debug)]
pub(crate) struct PlotArgs {
    /// JSON files written by a benchmark or by `compare`.
    #[arg(required = true)]
    pub(crate) files: Vec<PathBuf>,
    /// Output directory for the charts.
    #[arg(long, default_value = ".")]
    pub(crate) dir: PathBuf,
}

/// Options of `page`.
#[derive(Args, Clone, Debug)]
pub(crate) struct PageArgs {
    /// JSON files written by `compare`; their workloads are combined on one page.
    #[arg(required = true)]
    pub(crate) files: Vec<PathBuf>,
    /// Markdown file to update; text outside its generated section is preserved. With -, the tables
    /// are printed instead.
    #[arg(long, default_value = "docs/reference/performance.md")]
    pub(crate) out: PathBuf,
    /// File for the bar chart [default: next to the Markdown file].
    #[arg(long)]
    pub(crate) chart: Option<PathBuf>,
}
