//! A DNS server for the instances of services, with the names of Mesos-DNS.
//!
//! | name | record | content |
//! | --- | --- | --- |
//! | `web-shop.marathon.mesos` | A, AAAA | agents with a ready instance of `/shop/web` |
//! | `_web-shop._tcp.marathon.mesos` | SRV | their host names and ports |
//! | `_http._web-shop._tcp.marathon.mesos` | SRV | the same for the port named `http` |
//! | `17.web-shop.marathon.mesos` | A, AAAA | agent of one instance, the target of SRV records |
//!
//! Names are cut to 63 bytes, the maximum for a part of a domain name. If two apps would have the
//! same name after that, neither gets one.
//!
//! Only instances that are ready for requests are listed.

mod answer;
mod server;
mod zone;

pub use answer::answer;
pub use dns_message::Transport;
pub use server::Server;
pub use zone::{Endpoint, Zone, name_of};
