//! Tests of clusters of real processes.

mod backup;
mod chaos;
mod copies;
mod damage;
mod disk;
mod failover;
mod file_systems;
mod founding;
mod large_store;
mod leases;
mod members;
mod memory;
mod metrics;
mod mixed;
mod network;
mod old_restores;
mod operations;
mod planted;
mod returning;
mod same_limit;
mod seed;
mod tls;
mod upgrade;
mod users;
mod v2;
mod volatile;
