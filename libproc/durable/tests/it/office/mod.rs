//! Ticks, options of steps, promises, subscriptions, indexes and clients, with one program.

mod clients;
mod crowds;
mod deletion;
mod hall;
mod indexes;
mod naming;
mod operated;
mod outcomes;
mod overflow;
mod program;
mod promises;
mod simulated;
mod steps;
mod stores;
mod subscriptions;
