//! Runs a load: [`pace`] schedules its requests, [`payload`] generates keys and values, [`run`] and
//! [`unary`] drive its clients, and [`record`] collects the results.

pub(crate) mod fill;
pub(crate) mod fleet;
pub(crate) mod pace;
pub(crate) mod payload;
pub(crate) mod pod;
pub(crate) mod record;
pub(crate) mod run;
pub(crate) mod timer;
pub(crate) mod unary;
