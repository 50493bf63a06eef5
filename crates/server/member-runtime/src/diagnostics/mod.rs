//! Diagnostics of a running member: OpenTelemetry traces and pprof profiles.

pub mod profile;
pub mod trace;
