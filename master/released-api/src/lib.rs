//! The crate `api` as earlier releases had it, for programs that depend on it.
//!
//! Its modules are now in the crate `cluster-api`, and the v1 API of Apache Mesos is the crate `mesos-api`.

pub use messages::*;

/// The v1 API of Apache Mesos, which is now the crate `mesos-api`.
#[deprecated = "use the crate `mesos-api`"]
pub mod v1 {
    pub use mesos_api::*;
    pub use messages::authentication;
}

/// The record format of streams, which is now in the crate `mesos-api`.
#[deprecated = "use the module `recordio` of the crate `mesos-api`"]
pub mod recordio {
    pub use mesos_api::recordio::*;
}

#[cfg(test)]
mod tests {
    use crate::master::GetAgents;
    use crate::v1::authentication::Credentials;
    use crate::v1::resource_provider::CallType;
    use crate::v1::scheduler::{Call, Event};
    use crate::v1::{HealthCheck, Message as _, convert};

    #[test]
    fn names_of_earlier_releases_exist() {
        assert_eq!(&crate::recordio::encode(b"x")[..], b"1\nx");
        let image = convert::in_image("nginx");
        assert!(convert::container_of_task(&image).is_some());
        assert!(Call::from_json(b"{").is_err());
        assert_eq!(CallType::Subscribe.as_str(), "SUBSCRIBE");
        let names = (HealthCheck::default(), Event::default(), GetAgents {});
        assert!(format!("{names:?}").contains("HealthCheck"));
        assert!("".parse::<Credentials>().is_ok_and(|credentials| credentials.is_empty()));
    }
}
