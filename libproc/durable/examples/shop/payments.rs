//! The client of the payment provider.
//!
//! The provider receives `POST` with `{"order": ID}` and an `Idempotency-Key`. It answers 200 if it has charged the customer, and 402
//! if it declines. Later it calls the webhook in `routes.rs`.

use std::pin::Pin;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use ureq::tls::TlsConfig;

/// The provider's decision. It is final, so both variants are an `Ok` of the step.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
pub enum Charge {
    Accepted,
    Declined,
}

/// The reason why the decision is unknown. The step is then repeated.
pub type ProviderError = Box<dyn std::error::Error + Send + Sync>;

pub type Answer = Pin<Box<dyn Future<Output = Result<Charge, ProviderError>> + Send>>;

/// A trait, so that tests can replace the provider.
pub trait Provider: Send + Sync + 'static {
    fn charge(&self, order: String, idempotency_key: String) -> Answer;
}

/// The value that steps get with `step.get::<Payments>()`.
pub struct Payments(Box<dyn Provider>);

impl Payments {
    pub fn new(provider: impl Provider) -> Payments {
        Payments(Box::new(provider))
    }

    pub fn charge(&self, order: String, idempotency_key: String) -> Answer {
        self.0.charge(order, idempotency_key)
    }
}

pub struct HttpProvider {
    agent: ureq::Agent,
    url: String,
    api_key: String,
}

impl HttpProvider {
    pub fn new(url: String, api_key: String) -> HttpProvider {
        // With ureq's default features, you need not choose the library for cryptography.
        #[expect(deprecated, reason = "ring compiles much faster than AWS-LC")]
        let provider = rustls::crypto::ring::default_provider();
        let tls = TlsConfig::builder().unversioned_rustls_crypto_provider(provider.into());
        let config = ureq::Agent::config_builder()
            .tls_config(tls.build())
            .timeout_global(Some(Duration::from_secs(25))); // an attempt of a step has 30 seconds
        HttpProvider { agent: config.build().into(), url, api_key }
    }
}

impl Provider for HttpProvider {
    fn charge(&self, order: String, idempotency_key: String) -> Answer {
        let request = (self.agent.post(&self.url))
            .header("Authorization", format!("Bearer {}", self.api_key))
            .header("Idempotency-Key", idempotency_key)
            .content_type("application/json");
        let send = move || match request.send(serde_json::json!({"order": order}).to_string()) {
            Ok(_) => Ok(Charge::Accepted),
            Err(ureq::Error::StatusCode(402)) => Ok(Charge::Declined),
            Err(error) => Err(error.into()),
        };
        // A step must not block its thread. An asynchronous client such as reqwest is simply awaited.
        Box::pin(async { tokio::task::spawn_blocking(send).await? })
    }
}
