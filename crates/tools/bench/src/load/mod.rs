//! Runs a load: [`pace`] schedules its requests, [`payload`] generates keys and values, [`run`] and
//! [`unary`] drive its clients, and [`record`] collects the results.

mod pace;
mod payload;
mod pod;
mod record;
mod run;
mod timer;
mod unary;

pub(crate) use pace::Limit;
pub(crate) use payload::{KeyPicker, KeySpace, Order, STAMP_BYTES, Source, Values, stamp_of};
pub(crate) use pod::Pods;
pub(crate) use record::{ErrorCount, Outcome, Recorder, Summary, ratio};
pub(crate) use run::{Fleet, Load, Run, drive};
pub(crate) use timer::Timer;
pub(crate) use unary::{Call, Filling, Requests, UnaryLoad};
