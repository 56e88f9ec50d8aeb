//! The kinds of users that type commands.

/// Who types the commands of a test.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Identity {
    /// Root, with the secret of the cluster if it has one.
    Root,
    /// An ordinary user with a copy of the secret.
    User,
    /// A member of the team `shop`, with an access token.
    Token,
    /// A member of the team `shop`, with the ID token of a login provider.
    IdToken,
}
