//! Creates the HTTP clients for WebHDFS and for the output of maps.

use std::time::Duration;

use ureq::Agent;
use ureq::config::ConfigBuilder;
use ureq::tls::TlsConfig;
use ureq::typestate::AgentScope;

/// Returns the settings of a client, with its timeouts for a connection and for a response.
pub(crate) fn settings(connect: Duration, response: Duration) -> ConfigBuilder<AgentScope> {
    #[expect(deprecated, reason = "ring compiles much faster than AWS-LC")]
    let provider = rustls::crypto::ring::default_provider();
    // A server can redirect to HTTPS.
    let tls = TlsConfig::builder().unversioned_rustls_crypto_provider(provider.into());
    Agent::config_builder()
        .proxy(None) // the servers are in the network of the cluster
        .timeout_connect(Some(connect))
        .timeout_recv_response(Some(response))
        .tls_config(tls.build())
}

#[cfg(test)]
mod tests {
    use std::io::Read as _;
    use std::net::{TcpListener, TcpStream};
    use std::thread;

    use super::*;

    /// The first byte of a TLS connection.
    const HANDSHAKE: u8 = 22;

    #[test]
    fn client_begins_a_handshake_with_an_https_server() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap();
        let server = thread::spawn(move || {
            let mut first = [0];
            listener.accept().unwrap().0.read_exact(&mut first).map(|()| first[0])
        });
        let timeout = Duration::from_secs(60);
        let client = settings(timeout, timeout).build().new_agent();
        let error = client.get(format!("https://{address}/")).call().unwrap_err();
        _ = TcpStream::connect(address); // ends the server if the client has not connected
        assert_eq!(server.join().unwrap().ok(), Some(HANDSHAKE), "{error}");
    }
}
