//! Authentication: which endpoints need it, and who the client is.

use std::sync::Arc;

use api::access::{EVERYONE, Grant};
use api::access::{Jws, Mode, Object, OidcIssuer, Permission, Rules, TokenEnded, TokenLifetime};
use api::authentication::{Authentication, Principal, Realm, Token};
use api::authority::{Grants, Requester};
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use libproc::env::unix_ms;
use libproc::http::{
    Admission, ClientIp, Guard, HeaderMap, Method, Parts, Request, Respond as _, Response,
    StatusCode, Target, credentials, header,
};

use super::api_error::ApiError;
use super::console;
use crate::Options;
use crate::audit::{Action, Change};
use crate::process::MasterProcess;

/// Returns the check for all HTTP requests to the node of a master. Only the files of the console
/// are public.
pub(crate) fn guard(options: &Options) -> Guard {
    let (authentication, read_only) = (options.authentication.clone(), options.console_read_only);
    let (grants, oidc) = (options.grants.clone(), options.oidc.clone());
    Arc::new(move |parts, target| {
        if read_only && would_change(&parts.method, &parts.headers) {
            let text = "The console of this master is read-only.\n";
            return Admission::Refused(Response::error(StatusCode::FORBIDDEN, text));
        }
        if console::is_public(&parts.method, parts.uri.path(), &parts.headers) {
            return Admission::Public;
        }
        let has_token = match identify(parts, &authentication, &grants, oidc.as_deref()) {
            Ok(has_token) => has_token,
            // The reason only reveals to unauthenticated clients that the cluster uses access tokens.
            Err(refused) => return Admission::RefusedOpenly(Response::from(refused)),
        };
        let known = parts.extensions.get::<Principal>().is_some();
        let realm = Realm::MasterReadOnly;
        if target == Target::Page && authentication.requires(realm) && !known {
            return Admission::Refused(Response::from(ApiError::challenge(realm)));
        }
        if target == Target::Page
            && let Err(refused) =
                check_page(&Requester::of_request(&parts.extensions, &grants), parts.uri.path())
        {
            // The node would ask a client with a token for other credentials.
            let admission = if has_token { Admission::RefusedOpenly } else { Admission::Refused };
            return admission(Response::from(refused));
        }
        match has_token {
            true => Admission::Shown,
            false if is_for_browsers(parts.uri.path()) => Admission::OpenOr(sign_in()),
            false => Admission::Open,
        }
    })
}

/// Returns whether a path has data of the console, or of the page of a program.
fn is_for_browsers(path: &str) -> bool {
    path.starts_with("/console/") || path.starts_with("/programs/")
}

/// Returns the response that makes a page ask for a token. A node with TLS would only ask for a certificate.
fn sign_in() -> Response {
    let text = "Access denied: send `Authorization: Bearer TOKEN`, with a token of `tepui admin token`, or that of \
        the cluster's secret.\n";
    ApiError::unauthorized("Bearer".to_owned(), text).into()
}

/// Adds the name of the client to a request, if it proves one. Returns whether it does so with a token.
///
/// # Errors
/// The token is invalid. Ignoring it would make the client an unnamed one.
fn identify(
    parts: &mut Parts,
    authentication: &Authentication,
    grants: &Grants,
    oidc: Option<&OidcIssuer>,
) -> Result<bool, ApiError> {
    let rules = grants.rules();
    if let Some((principal, token)) = by_token(parts, &rules, oidc)? {
        parts.extensions.insert(principal);
        parts.extensions.insert(token);
        return Ok(true);
    }
    let needed = !authentication.realms.is_empty() || rules.mode != Mode::Off;
    let mut shown = credentials(&parts.headers).filter(|_| needed);
    if let Some(principal) = shown.find_map(|shown| authentication.credentials.principal(shown)) {
        parts.extensions.insert(principal);
    }
    Ok(false)
}

/// Returns the name that a token proves. `None`: there is no token.
fn by_token(
    parts: &Parts,
    rules: &Rules,
    oidc: Option<&OidcIssuer>,
) -> Result<Option<(Principal, Token)>, ApiError> {
    let refuse = |who: &str, ended: TokenEnded| {
        if ended == TokenEnded::Revoked {
            let ip = parts.extensions.get().map(|ClientIp(ip)| *ip);
            crate::audit::revoked_token_used(who, ip, parts.uri.path());
        }
        invalid_token(&ended.to_string())
    };
    for shown in credentials(&parts.headers) {
        if shown.strip_prefix("Bearer ").is_some_and(|token| token.len() > Jws::BYTES_MAX) {
            return Err(invalid_token(Jws::TOO_LARGE));
        }
        match rules.tokens.client(shown, unix_ms()) {
            Some(Ok((who, lifetime))) => {
                let groups = Vec::new();
                return Ok(Some((Principal(who), Token { groups, lifetime })));
            }
            Some(Err(ended)) => {
                // The signature has been verified.
                let who = Jws::of_header(shown).and_then(|token| token.unverified("sub"));
                return Err(refuse(&who.unwrap_or_default(), ended));
            }
            None => {}
        }
        match oidc.and_then(|issuer| issuer.identify(shown, unix_ms())) {
            Some(Ok(user)) => {
                let lifetime = TokenLifetime { issued: Some(user.issued), expires: user.expires };
                let checked = rules.tokens.check(&user.name, lifetime, unix_ms());
                checked.map_err(|ended| refuse(&user.name, ended))?;
                // Without a grant that could apply, refusals would advise a wider grant in place of naming the cause.
                let may_apply = |grant: &Grant| grant.who == user.name || grant.who == EVERYONE;
                if let Some(claim) = oidc.map(|issuer| &issuer.settings().groups)
                    && user.groups.is_empty()
                    && rules.mode == Mode::Enforce
                    && rules.acls.is_none()
                    && omits_claim(shown, claim)
                    && !rules.grants.iter().any(may_apply)
                {
                    return Err(invalid_token(&format!(
                        "its groups are missing, as with Entra ID for users in more than 200, and {} has no grant. An \
                         operator can set `groups` to `roles` in --oidc, or grant this user access to a role",
                        user.name
                    )));
                }
                let groups = user.groups;
                return Ok(Some((Principal(user.name), Token { groups, lifetime })));
            }
            Some(Err(refusal)) if refusal.lacks_key => {
                return Err(invalid_token(&refusal.why).with_code(api::error_code::UNKNOWN_KEY));
            }
            Some(Err(refusal)) => return Err(invalid_token(&refusal.why)),
            None => {}
        }
        if let Some((oidc, token)) = oidc.zip(Jws::of_header(shown))
            && let Some(named) = token.unverified("iss")
        {
            let trusted = &oidc.settings().issuer;
            return Err(invalid_token(&format!("its issuer is {named:.200}, not {trusted}")));
        }
        if rules.tokens.could_issue(shown) {
            return Err(invalid_token("it is from another cluster"));
        }
    }
    Ok(None)
}

/// Returns whether a verified token only refers to a claim in `_claim_names`, in place of containing it.
fn omits_claim(authorization: &str, claim: &str) -> bool {
    let payload = authorization.split('.').nth(1).and_then(|it| URL_SAFE_NO_PAD.decode(it).ok());
    let claims = payload.and_then(|it| serde_json::from_slice::<serde_json::Value>(&it).ok());
    claims.is_some_and(|claims| claims["_claim_names"].get(claim).is_some())
}

fn invalid_token(why: &str) -> ApiError {
    let text = format!("The access token is not valid: {why}.\n");
    let error = ApiError::unauthorized(r#"Bearer error="invalid_token""#.to_owned(), text);
    error.with_code(api::error_code::INVALID_TOKEN)
}

/// Checks that a client may read a page about the whole cluster, such as `/metrics/snapshot`.
pub(super) fn check_page(client: &Requester, path: &str) -> Result<(), ApiError> {
    let object = Object { path: Some(path), ..Object::default() };
    Ok(client.may(Permission::GetEndpoints, &object)?)
}

/// Returns whether a web page sends a request that changes something. Browsers add the header
/// `Origin`, other programs do not.
fn would_change(method: &Method, headers: &HeaderMap) -> bool {
    let reads = matches!(*method, Method::GET | Method::HEAD | Method::OPTIONS);
    headers.contains_key(header::ORIGIN) && (!reads || headers.contains_key(header::UPGRADE))
}

impl MasterProcess {
    /// Returns the user who sends a request, and the users that it may run tasks as.
    pub(crate) fn client(&self, request: &Request) -> Requester {
        Requester::of_request(request.extensions(), &self.options.grants)
    }

    /// Checks that the client of a request may carry out an action.
    pub(super) fn change(&self, request: &Request, action: Action) -> Result<Change, ApiError> {
        Ok(self.permit(&self.client(request), action)?)
    }

    /// Returns the principal of a request. `None`: the realm needs no authentication.
    pub(crate) fn admit_client(
        &self,
        request: &Request,
        realm: Realm,
    ) -> Result<Option<Principal>, ApiError> {
        let has_token = request.extensions().get::<Token>().is_some();
        if !self.options.authentication.requires(realm) && !has_token {
            return Ok(None);
        }
        let principal = request.extensions().get::<Principal>();
        principal.cloned().map(Some).ok_or_else(|| ApiError::challenge(realm))
    }

    /// Serves a request if its client is authenticated for the realm.
    pub(crate) fn gated(
        &mut self,
        request: Request,
        realm: Realm,
        serve: impl FnOnce(&mut Self, Request) -> Response,
    ) -> Response {
        match self.admit_client(&request, realm) {
            Ok(_) => serve(self, request),
            Err(error) => error.into(),
        }
    }
}

/// Returns the error for a framework that belongs to another principal, in the words of Apache
/// Mesos.
pub(crate) fn not_yours(shown: &Principal, named: &str) -> String {
    format!(
        "Authenticated principal '{shown}' does not match principal '{named}' set in `FrameworkInfo`"
    )
}
