//! The command as people use it: real processes on free ports, whole clusters, exit codes, output.

#![allow(clippy::unwrap_used, reason = "a test may panic")]

mod access;
mod actors;
mod bench;
mod changes;
mod clients;
mod compose;
mod console;
mod credentials;
mod cron;
mod daemons;
mod databases;
mod doors;
mod errors;
mod examples;
mod failover;
mod guards;
mod here;
#[path = "../rig/identity.rs"]
#[allow(dead_code, reason = "the others need several machines")]
mod identity;
mod jobs;
mod lasting;
mod layers;
mod listings;
mod log;
mod masters;
mod monitoring;
mod mpi;
mod ports;
mod printed;
mod published;
mod python;
mod recipes;
mod recovery;
mod relay;
mod released;
mod restarts;
mod run;
mod secrets;
mod security;
mod services;
mod sessions;
mod support;
mod team;
mod top;
mod topology;
mod traces;
mod transcripts;
mod up;
mod users;
mod zookeeper;
