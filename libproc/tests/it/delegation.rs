//! Delegated credentials are valid only for the node that issued them.

use crate::common::certificates::*;
use crate::common::secrets::*;
use crate::common::*;
use libproc::security::{Delegation, SecurityError};
use libproc::{Daemon, Denied, Security};

#[test]
fn delegated_secret_is_valid_for_delegator_only() {
    alone(async {
        let agent = node_with(knowing(&[OLD])).await;
        let master = node_with(knowing(&[OLD])).await;
        let on_agent = agent.spawn("counter", Counter::default());
        let on_master = master.spawn("counter", Counter::default());
        assert_eq!(agent.ask(&on_master, Add { by: 1 }).await, Ok(1));
        let passed = agent.daemon().delegate("executor 1").expect("it has a secret").to_bytes();
        let delegation = || Delegation::from_bytes(&passed).expect("it was made so");
        let security = || Security::delegated(delegation()).expect("it was made so");

        let executor = node_with(security()).await;
        let on_executor = executor.spawn("counter", Counter::default());
        assert_eq!(executor.ask(&on_agent, Add { by: 1 }).await, Ok(1));
        let asked = executor.ask(&on_master, Add { by: 1 }).await;
        assert_eq!(asked, denied(Denied::WrongSecret));
        let asked = master.ask(&on_executor, Add { by: 1 }).await;
        assert_eq!(asked, denied(Denied::WrongSecret));
        let other = node_with(security()).await;
        let asked = other.ask(&on_executor, Add { by: 1 }).await;
        assert_eq!(asked, denied(Denied::NotForDelegates));
        assert!(matches!(executor.daemon().delegate("more"), Err(SecurityError::Delegated)));

        // The agent can also dial the executor after a lost connection.
        executor.shutdown().await;
        let again = node_again(executor.address(), security()).await;
        let on_executor = again.spawn("counter", Counter::default());
        assert_eq!(add_again(&agent, &on_executor, 5).await, Ok(5));

        // It cannot impersonate the master while that is down.
        master.shutdown().await;
        let passes = node_again(master.address(), security()).await;
        passes.spawn("counter", Counter::default());
        let asked = add_again(&agent, &on_master, 1).await;
        assert_eq!(asked, denied(Denied::NotForDelegates));
        let asked = add_again(&passes, &on_agent, 1).await;
        assert_eq!(asked, denied(Denied::NotForDelegates));
        for node in [agent, other, again, passes] {
            node.shutdown().await;
        }
    });
}

#[test]
fn delegated_credentials_outlive_the_settings_of_the_cluster() {
    const OWN: [u8; 32] = [7; 32];
    alone(async {
        let agent = node_with(knowing(&[OLD])).await;
        agent.daemon().delegation_key(&OWN).expect("it is long enough");
        let delegation = agent.daemon().delegate("executor 1").expect("it can be made");
        let executor = Security::delegated(delegation).expect("it was made so");
        let executor = node_with(executor).await;
        let on_executor = executor.spawn("counter", Counter::default());
        let mut total = 0;
        let address = agent.address();
        agent.shutdown().await;
        let authority = authority();
        let certified = tls(&authority, &issued(&authority, &["127.0.0.1"]));
        for settings in [knowing(&[NEW]), certified, Security::none(), knowing(&[OLD])] {
            let agent = node_again(address, settings).await;
            agent.daemon().delegation_key(&OWN).expect("it is long enough");
            let on_agent = agent.spawn("counter", Counter::default());
            assert_eq!(add_again(&executor, &on_agent, 1).await, Ok(1));
            // The agent can also be the first to connect.
            agent.shutdown().await;
            let agent = node_again(address, agent.security().clone()).await;
            agent.daemon().delegation_key(&OWN).expect("it is long enough");
            agent.daemon().expect_delegate(executor.address());
            total += 1;
            assert_eq!(add_again(&agent, &on_executor, 1).await, Ok(total));
            agent.shutdown().await;
        }
        // Without the key, the agent does not recognize its executor.
        let other = node_again(address, knowing(&[OLD])).await;
        let on_other = other.spawn("counter", Counter::default());
        let asked = add_again(&executor, &on_other, 1).await;
        assert_eq!(asked, denied(Denied::WrongSecret));
        other.shutdown().await;
        executor.shutdown().await;
    });
}

/// Credentials as nodes of earlier versions have stored them.
#[derive(serde::Serialize)]
enum Earlier {
    Secret {
        label: String,
        #[serde(with = "serde_bytes")]
        key: Vec<u8>,
    },
}

#[test]
fn credentials_of_earlier_versions_can_outlive_the_secret() {
    alone(async {
        let agent = node_with(knowing(&[OLD])).await;
        let keys = agent.daemon().earlier_delegate_keys("executor 1");
        let earlier = Earlier::Secret { label: "executor 1".to_owned(), key: keys[0].clone() };
        let bytes = rmp_serde::to_vec_named(&earlier).expect("plain data can be encoded");
        let delegation = Delegation::from_bytes(&bytes).expect("it was made so");
        let executor = node_with(Security::delegated(delegation).expect("it was made so")).await;
        let on_agent = agent.spawn("counter", Counter::default());
        assert_eq!(executor.ask(&on_agent, Add { by: 1 }).await, Ok(1));
        agent.shutdown().await;

        let agent = node_again(agent.address(), knowing(&[NEW])).await;
        let on_agent = agent.spawn("counter", Counter::default());
        let asked = add_again(&executor, &on_agent, 1).await;
        assert_eq!(asked, denied(Denied::WrongSecret));
        let accepted = agent.daemon().accept_delegate("executor 1", &keys);
        accepted.expect("the key is long enough");
        assert_eq!(add_again(&executor, &on_agent, 1).await, Ok(1));
        agent.shutdown().await;
        executor.shutdown().await;
    });
}

#[test]
fn credentials_are_valid_at_another_address_until_they_are_revoked() {
    const OWN: [u8; 32] = [7; 32];
    alone(async {
        let before = node_with(knowing(&[OLD])).await;
        before.daemon().delegation_key(&OWN).expect("a key");
        let delegation = before.daemon().delegate("executor 1").expect("credentials");
        let start = || node_with(Security::delegated(delegation.clone()).expect("credentials"));
        let agent = node_with(knowing(&[OLD])).await;
        agent.daemon().delegation_key(&OWN).expect("a key");
        let on_agent = agent.spawn("counter", Counter::default());
        let key = Daemon::delegated_key(&OWN, before.address(), "executor 1").expect("a key");
        for (keys, answer) in [
            (vec![], denied(Denied::WrongSecret)),
            (vec![key], Ok(1)),
            (vec![], denied(Denied::WrongSecret)),
        ] {
            let accepted = agent.daemon().accept_delegate("executor 1", &keys);
            accepted.expect("the key is long enough");
            let executor = start().await;
            assert_eq!(executor.ask(&on_agent, Add { by: 1 }).await, answer);
            executor.shutdown().await;
        }
        agent.shutdown().await;
        before.shutdown().await;
    });
}
