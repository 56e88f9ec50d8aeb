//! Finds the master or agent: at a fixed address, by redirects from several masters, or through
//! ZooKeeper.

use election::{Detector, HostPort, Leader, Masters};
use sdk::Security;
use sdk::http::Endpoint;

/// Creates the endpoint of an address, with the credentials for it.
type ToEndpoint = Box<dyn Fn(&HostPort) -> Endpoint + Send>;

enum Target {
    /// Masters that are not the leader redirect clients, so every reachable one works.
    Addresses {
        addresses: Vec<HostPort>,
        next: usize,
    },
    Elected(Detector, Option<Leader>),
}

/// Determines the address for each connection attempt.
pub(crate) struct Route {
    target: Target,
    to_endpoint: ToEndpoint,
}

impl Route {
    /// Creates a route to the leading master. Must be called within an async runtime.
    pub(crate) fn to_master(
        masters: Masters,
        security: Security,
        authorization: Option<String>,
    ) -> Route {
        let target = match masters {
            Masters::One(address) => Target::Addresses { addresses: vec![address], next: 0 },
            Masters::List(addresses) => Target::Addresses { addresses, next: 0 },
            Masters::ZooKeeper(url) => Target::Elected(Detector::of_zookeeper(&url), None),
        };
        let to_endpoint = Box::new(move |address: &HostPort| {
            let endpoint = Endpoint::scheduler(address, &security);
            match &authorization {
                Some(authorization) => endpoint.authorization(authorization.clone()),
                None => endpoint,
            }
        });
        Route { target, to_endpoint }
    }

    /// Creates a route to an executor's agent.
    pub(crate) fn to_agent(agent: HostPort, security: Security, token: Option<String>) -> Route {
        let to_endpoint = Box::new(move |address: &HostPort| {
            let endpoint = Endpoint::executor(address, &security);
            match &token {
                Some(token) => endpoint.authorization(format!("Bearer {token}")),
                None => endpoint,
            }
        });
        Route { target: Target::Addresses { addresses: vec![agent], next: 0 }, to_endpoint }
    }

    /// Returns the endpoint for the next attempt. Waits until there is a leader.
    pub(super) async fn find(&mut self) -> Endpoint {
        let address = match &mut self.target {
            Target::Addresses { addresses, next } => addresses[*next % addresses.len()].clone(),
            Target::Elected(detector, followed) => {
                let leader = detector.found().await;
                let address = leader.pid.upid().address();
                *followed = Some(leader);
                HostPort { host: address.ip().to_string(), port: address.port() }
            }
        };
        (self.to_endpoint)(&address)
    }

    /// Reports that the last attempt has failed, or that its connection has ended.
    pub(super) fn miss(&mut self) {
        match &mut self.target {
            Target::Addresses { next, .. } => *next = next.wrapping_add(1),
            Target::Elected(detector, _) => detector.miss(),
        }
    }

    /// Completes when another master becomes the leader. Otherwise never.
    pub(super) async fn moved(&mut self) {
        let Target::Elected(detector, followed) = &mut self.target else {
            return std::future::pending().await;
        };
        let mut known = followed.clone();
        loop {
            // A moment without a leader does not end the subscription.
            known = detector.other_than(known.as_ref()).await;
            if known.is_some() && known != *followed {
                return;
            }
        }
    }
}
