//! The binary as users, clients, scripts and supervisors meet it.

mod advice;
mod cli;
mod ctl;
mod http;
mod kubeadm;
mod offline;
mod process;
mod proxy;
mod reference;
mod repair;
mod reversible;
mod secrets;
mod sh;
mod systemd;
mod tls;
mod way_back;
