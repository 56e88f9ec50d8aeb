//! Tests of frameworks with simulated masters.

mod full_disk;
mod http;
mod server;
mod session;
mod sketch;
