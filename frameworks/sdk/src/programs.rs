//! Creates, opens and removes the keys of deployed programs.
//!
//! The processes of a program authenticate each other with its key. Tasks with the role and the user of the program
//! receive it as the secret [`key_secret`]. All functions need the permission to run such tasks.

use std::net::SocketAddr;
use std::time::Duration;

use api::master::{OpenProgram, RemoveProgram};
pub use api::programs::{KEY_VARIABLE, ProgramKey, ProgramRefusal, ProgramTask, key_secret};
use api::secrets::Recipient;
use libproc::AskError;
use types::Role;

use crate::MasterClient;

/// Time limit for the answer of the master, which stores the key first.
const ANSWER: Duration = Duration::from_secs(15);

/// The key and the tasks of a program.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct Opened {
    /// The key.
    pub key: ProgramKey,
    /// User whose tasks receive the key.
    pub user: String,
    /// Up to 64 running tasks that have the key and a port, those with volumes first. A new master learns them within a
    /// few seconds.
    pub tasks: Vec<ProgramTask>,
}

impl Opened {
    /// Returns the first port of each task.
    pub fn seeds(&self) -> Vec<SocketAddr> {
        let first = |task: &ProgramTask| Some(SocketAddr::new(task.ip, *task.ports.first()?));
        self.tasks.iter().filter_map(first).collect()
    }
}

/// The reason why a program was not opened or removed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ProgramError {
    /// The master has refused the request.
    #[error(transparent)]
    Refused(#[from] ProgramRefusal),
    /// The master does not support programs.
    #[error(
        "the master has an earlier version, which does not support deployed programs: upgrade the masters"
    )]
    EarlierMaster,
    /// The master has not answered.
    #[error("the master has not answered the request for the key of the program: {0}")]
    NoAnswer(AskError),
    /// The key could not be decrypted.
    #[error("could not decrypt the key of the program: the answer of the master was changed")]
    Cipher,
}

impl From<AskError> for ProgramError {
    fn from(error: AskError) -> ProgramError {
        match error {
            AskError::NotAccepted => ProgramError::EarlierMaster,
            error => ProgramError::NoAnswer(error),
        }
    }
}

/// Opens a program, and creates its key if it has none. `user`: the user of its tasks. `None`: its present one, or else
/// the default user of the client.
///
/// # Errors
/// The client lacks the permission, the program has another user, or the master does not answer.
pub async fn create(
    master: &MasterClient,
    role: &Role,
    name: &str,
    user: Option<&str>,
) -> Result<Opened, ProgramError> {
    request(master, role, name, true, user).await
}

/// Opens an existing program.
///
/// # Errors
/// The program does not exist ([`ProgramRefusal::NotFound`]), the client lacks the permission, or the master does not
/// answer.
pub async fn open(master: &MasterClient, role: &Role, name: &str) -> Result<Opened, ProgramError> {
    request(master, role, name, false, None).await
}

/// Removes the key of a program. Running tasks keep it. Returns false if the program does not exist.
///
/// # Errors
/// The client lacks the permission, or the master does not answer.
pub async fn remove(master: &MasterClient, role: &Role, name: &str) -> Result<bool, ProgramError> {
    let (role, name) = (role.clone(), name.to_owned());
    match master.ask(RemoveProgram { role, name }, ANSWER).await? {
        Ok(()) => Ok(true),
        Err(ProgramRefusal::NotFound) => Ok(false),
        Err(refusal) => Err(refusal.into()),
    }
}

async fn request(
    master: &MasterClient,
    role: &Role,
    name: &str,
    create: bool,
    user: Option<&str>,
) -> Result<Opened, ProgramError> {
    let recipient = Recipient::new().map_err(|_| ProgramError::Cipher)?;
    let message = OpenProgram {
        role: role.clone(),
        name: name.to_owned(),
        create,
        user: user.map(str::to_owned),
        public_key: recipient.public_key().to_vec(),
    };
    let opened = master.ask(message, ANSWER).await??;
    let key = recipient.open(&opened.key).ok();
    let key = key.and_then(|key| key.as_variable()?.parse().ok());
    Ok(Opened { key: key.ok_or(ProgramError::Cipher)?, user: opened.user, tasks: opened.tasks })
}
