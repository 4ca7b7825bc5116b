//! etcd's credentials as the ledger's: the user is a key's name, the password is the key, and so is the token.
//!
//! They are moved into `X-API-Key` before the guard sees the request. A wrong password is therefore limited and audited
//! like any wrong key, and a token is good on every member for as long as its key is.

use std::time::Duration;

use base::access::Scope;
use hyper::{
    Request, StatusCode,
    header::{AUTHORIZATION, HeaderValue},
};
use types::error::Code;

use super::{current_header, gateway, pb};
use crate::api::{
    grpc::{
        Call, Dialect, Result,
        etcd_status::{BAD_PASSWORD, NO_TOKEN},
        messages::{Messages, Room, decode},
        response::Answer,
        status::Failure,
    },
    request::body::{Incoming, RequestBody},
    response::problem::Problem,
};

pub const AUTHENTICATE: &str = "/etcdserverpb.Auth/Authenticate";
pub const AUTHENTICATE_JSON: &str = "/v3/auth/authenticate";
const X_API_KEY: &str = "x-api-key";
const LOGIN_BYTES_MAX: usize = 16 << 10;

/// What a request has shown.
#[derive(Clone, Copy)]
pub enum Credentials {
    None,
    Token,
    Password,
}

impl Credentials {
    /// Puts a request's token or password where the guard looks for a key.
    pub(in crate::api) async fn present(
        request: &mut Request<impl Incoming>,
        dialect: Dialect,
        read_timeout: Duration,
    ) -> Self {
        if matches!(request.uri().path(), AUTHENTICATE | AUTHENTICATE_JSON) {
            // A login that cannot be read goes on as one with a wrong password.
            let login = read_login(request, dialect, read_timeout).await.unwrap_or_default();
            let key =
                HeaderValue::from_bytes(login.password.as_bytes()).unwrap_or(HeaderValue::from_static(""));
            request.headers_mut().insert(X_API_KEY, key);
            request.extensions_mut().insert(login);
            return Self::Password;
        }
        let headers = request.headers_mut();
        let without_scheme = headers.get(AUTHORIZATION).filter(|value| !value.as_bytes().contains(&b' '));
        if let Some(token) =
            headers.get("token").or(without_scheme).filter(|token| !token.is_empty()).cloned()
        {
            headers.insert(X_API_KEY, token);
        }
        if headers.contains_key(X_API_KEY) || headers.contains_key(AUTHORIZATION) {
            Self::Token
        } else {
            Self::None
        }
    }

    /// Tells the kinds of 401 apart: clients log in again after some of them.
    pub fn explain(self, failure: &mut Failure) {
        match self {
            _ if failure.status != StatusCode::UNAUTHORIZED => {}
            Self::None => failure.slug = NO_TOKEN.into(),
            Self::Password => failure.slug = BAD_PASSWORD.into(),
            Self::Token => {}
        }
    }
}

async fn read_login(
    request: &mut Request<impl Incoming>,
    dialect: Dialect,
    read_timeout: Duration,
) -> Result<pb::AuthenticateRequest> {
    let headers = request.headers().clone();
    let mut body = RequestBody::new(request.body_mut(), &headers, read_timeout)
        .collect(LOGIN_BYTES_MAX, |_| Ok(()))
        .await?;
    if dialect == Dialect::Gateway {
        body = gateway::to_frames(AUTHENTICATE, &body)?;
    }
    decode(
        Messages::new(body.into(), &headers, read_timeout, LOGIN_BYTES_MAX)
            .only(&mut Room::default())
            .await?,
    )
}

pub(in crate::api) async fn authenticate(call: Call, _: Messages) -> Result<Answer> {
    match (&call.scope, call.parts.extensions.get::<pb::AuthenticateRequest>()) {
        _ if !call.app.guard.asks() => {
            Err(Problem::new(Code::PreconditionFailed, "authentication is not enabled"))
        }
        (Scope::Of(identity), Some(login)) if *identity.name == *login.name => {
            Ok(Answer::one(&pb::AuthenticateResponse {
                header: current_header(&call.app),
                token: login.password.clone(),
            }))
        }
        _ => Err(Problem::new(Code::Unauthorized, "the user name does not match the API key's name")),
    }
}

pub(in crate::api) async fn status(call: &Call, _: pb::AuthStatusRequest) -> Result<pb::AuthStatusResponse> {
    Ok(pb::AuthStatusResponse { header: current_header(&call.app), enabled: call.app.guard.asks() })
}
