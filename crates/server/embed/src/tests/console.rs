//! The web console's security and JSON API, over HTTP. `tests/console` tests its pages in a
//! browser.

mod access;
mod browser;
mod keys;
mod members;
