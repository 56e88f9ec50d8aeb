//! Networks of containers, and the ports and names of services. `agent/networking.rs` and `agent/forwarding.rs` connect
//! these types to the messages and timers of the agent.

pub(crate) mod containers;
pub(crate) mod firewall;
pub(crate) mod forwarder;
pub(crate) mod names;
