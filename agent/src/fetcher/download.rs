//! Downloads over HTTP and HTTPS.

use std::io::Read;
use std::path::Path;

use images::https;

use super::FetchError;

/// Starts a download. Follows redirections.
pub(super) fn open(url: &str, ca_file: Option<&Path>) -> Result<impl Read + use<>, FetchError> {
    let client = https::client(ca_file)?;
    let answer = client.get(url).call();
    let response = answer.map_err(|error| FetchError::Download(error.to_string()))?;
    match response.status().is_success() {
        true => Ok(response.into_body().into_reader()),
        false => {
            Err(FetchError::Download(format!("the server returned status {}", response.status())))
        }
    }
}
