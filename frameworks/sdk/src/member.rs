//! Programs of members: users who have an access token in place of the secret or a certificate of the cluster.

use std::env;
use std::time::Duration;

use api::access::AccessSummary;
use api::master::GetAccess;
use election::{Detector, Masters};
use libproc::security::{Authorities, Authority, Identity, Keys, Names, from_now};
use libproc::{AskError, Security, SecurityError};
use rand::RngCore as _;
use tokio::time::timeout;
use types::{FrameworkInfo, Role};

use crate::address::MasterAddress;
use crate::error::{Error, Result};
use crate::http::HttpMaster;
use crate::run::Options;
use crate::security::{SecurityFiles, SecurityFilesError, TOKEN_FILE};

/// Variable with the role for tasks.
const ROLE: &str = "TEPUI_ROLE";
/// Pause before the masters are asked again, because none leads.
const ELECTION: Duration = Duration::from_millis(200);
/// Time limit for one attempt to find the leader and to ask it.
const ATTEMPT: Duration = Duration::from_secs(5);
/// Validity of the certificate of a member's node. Longer than any program runs.
const LIFE: Duration = Duration::from_secs(365 * 24 * 60 * 60);

impl Options {
    /// Applies `TEPUI_ROLE` and `TEPUI_TOKEN_FILE`, as the commands of `tepui` do.
    ///
    /// A framework in the role `*` gets the role in `TEPUI_ROLE`. The token is used unless a secret or a certificate is
    /// set. The framework then uses the HTTP API, and the master chooses the user of its tasks. If the grants of the
    /// client allow only one role, that is the default.
    ///
    /// # Errors
    /// The token cannot be read, the master does not answer or refuses it, or the role is invalid or ambiguous.
    pub async fn for_user(mut self, mut info: FrameworkInfo) -> Result<(Options, FrameworkInfo)> {
        if self.request.is_some() {
            return Ok((self, info));
        }
        let set = |name| env::var_os(name).filter(|value| !value.is_empty());
        let mut has_role = info.roles != [Role::any()];
        if let Some(role) = set(ROLE).filter(|_| !has_role) {
            let role = Role::new(&*role.to_string_lossy());
            info = info.role(role.map_err(|why| Error::Failed(format!("invalid {ROLE}: {why}")))?);
            has_role = true;
        }
        let files = SecurityFiles::from_env();
        let is_node = self.security.is_some() || files.admit_a_node();
        let Some(file) = set(TOKEN_FILE).filter(|_| !is_node) else {
            return Ok((self, info));
        };
        let security = files.load_for_token()?;
        let reached = Box::pin(async {
            let master = connection(&self.master, &security).await?;
            let master = master.token_file(file.as_ref())?;
            Ok::<_, Error>((access(&master).await?, master))
        });
        let within = self.patience().unwrap_or(Duration::MAX);
        let Ok(reached) = timeout(within, reached).await else {
            return Err(unanswered(&self.master).await);
        };
        let (access, master) = reached?;
        if let Some(rights) = access.client {
            if !has_role && !access.has_acls {
                let role = rights.default_role(&rights.roles());
                let role =
                    role.map_err(|why| Error::Failed(format!("{why}: choose one with {ROLE}")))?;
                info = info.role(role.unwrap_or_else(Role::any));
            }
            info.principal = info.principal.or(rights.who);
        }
        self.security = Some(like(&security).map_err(SecurityFilesError::from)?);
        self.http = true;
        self.with_token = Some(master);
        Ok((self, info))
    }
}

/// Returns the reason why no master has answered.
async fn unanswered(masters: &str) -> Error {
    let addresses = masters.split(',').filter_map(|it| MasterAddress::parse(it).ok());
    let mut unresolved = None;
    for address in addresses.filter(|_| !matches!(masters.parse(), Ok(Masters::ZooKeeper(_)))) {
        unresolved = timeout(ATTEMPT, address.look_up()).await.ok().and_then(Result::err);
        if unresolved.is_none() {
            break;
        }
    }
    unresolved.unwrap_or_else(|| {
        Error::Failed(format!(
            "no master at {masters} answers a client with an access token: check TEPUI_MASTER. If the cluster has TLS, set \
             TEPUI_TLS_CA, and start the masters with --http-access=pages"
        ))
    })
}

/// Returns the connection to the masters for a client that cannot send messages to their election.
async fn connection(masters: &str, security: &Security) -> Result<HttpMaster> {
    match masters.parse() {
        Ok(Masters::ZooKeeper(url)) => {
            let mut detector = Detector::of_zookeeper(&url);
            let leader = detector.found().await.pid.upid().address();
            Ok(HttpMaster::secured(&leader.to_string(), security)?.following(detector))
        }
        _ => {
            let mut addresses = masters.split(',').filter(|it| !it.trim().is_empty());
            let first = HttpMaster::secured(addresses.next().unwrap_or(masters), security)?;
            let others = addresses.map(MasterAddress::parse);
            Ok(first.or_others(others.collect::<Result<_>>()?))
        }
    }
}

/// Asks for the name and the grants of the client, until a master leads.
async fn access(master: &HttpMaster) -> Result<AccessSummary> {
    loop {
        match master.ask("", GetAccess {}, ATTEMPT).await.map_err(AskError::from) {
            Ok(access) => return Ok(access),
            Err(AskError::Unreachable | AskError::Lost | AskError::Timeout) => {
                tokio::time::sleep(ELECTION).await
            }
            Err(_) => {
                return Err(Error::Failed(format!(
                    "the master at {master} does not accept the access token in {TOKEN_FILE}: `tepui status` says why, and \
                     `tepui admin token` issues a new one"
                )));
            }
        }
    }
}

/// Returns new credentials for the node of a member, as strong as those of the cluster. Without any, its port would be
/// open to everyone.
fn like(cluster: &Security) -> std::result::Result<Security, SecurityError> {
    if !cluster.is_tls() {
        let mut key = [0; 32];
        rand::rng().fill_bytes(&mut key);
        return Ok(Security::secret(Keys::from_bytes(&[key])?));
    }
    let authority = Authority::new("one program")?;
    let names = Names { common_name: "a program of a member".to_owned(), ..Names::default() };
    let issued = authority.issue(&names, from_now(LIFE))?;
    let identity = Identity::from_pem(issued.certificate_pem.as_bytes(), issued.key_pem.as_bytes());
    let authorities = Authorities::from_pem(authority.certificate_pem().as_bytes());
    Security::tls(identity?, authorities?)
}
