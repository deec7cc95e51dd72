//! Routes for users of the console and the API, their sessions, and tokens.

use super::declaration::Rule::Newcomer;
use super::declaration::{
    ADMINISTRATOR, Call, Retry, Scope, Untyped, VIEWER, delete, get, post, put,
};
use super::query;
use crate::{
    ApiToken, Approval, ChangePerson, CreateLink, CreateToken, Link, OpenId, OpenSession, Person,
    SessionStatus, SignIn, SignInWays, TokenCreated,
};

pub const USERS: Call<(), Vec<Person>> =
    get("/v1/people", ADMINISTRATOR, "Users of the console and the API");
pub const USER: Call<(), Person> = get("/v1/people/{name}", ADMINISTRATOR, "One user");
pub const SET_USER: Call<ChangePerson, Person> = put(
    "/v1/people/{name}",
    VIEWER,
    "Add or change a user; every user may change their own password",
)
.scope(Scope::Unlimited);
pub const DELETE_USER: Call<(), Person> =
    delete("/v1/people/{name}", ADMINISTRATOR, "Remove a user, and end the user's sessions");
pub const CREATE_LINK: Call<CreateLink, Link> =
    post("/v1/links", ADMINISTRATOR, "Make a link with which a user signs in once")
        .retry(Retry::Idempotent);
pub const SESSION: Call<(), SessionStatus> =
    get("/v1/session", VIEWER, "Who is signed in here").scope(Scope::Unlimited);
pub const SIGN_IN: Call<SignIn, SessionStatus> =
    post("/v1/session", Newcomer, "Sign in with a password or a link; the answer sets a cookie")
        .scope(Scope::Unlimited);
pub const APPROVE_SIGN_IN: Call<Approval, ()> = post(
    "/v1/session/approvals",
    VIEWER,
    "Let the command line that shows this code sign in as the caller",
)
.scope(Scope::Unlimited)
.retry(Retry::Idempotent);
pub const SIGN_OUT: Call<(), ()> =
    delete("/v1/session", VIEWER, "Sign out").scope(Scope::Unlimited);
pub const SIGN_IN_WAYS: Call<(), SignInWays> =
    get("/v1/session/ways", Newcomer, "How users can sign in").local();
pub const OPENID_START: Untyped =
    get("/v1/session/openid", Newcomer, "Redirect the browser to the provider of OpenID Connect")
        .local();
pub const OPENID_RETURN: Untyped = get(
    "/v1/session/openid/return",
    Newcomer,
    "The provider redirects the browser back to this address",
)
.query(&[query::CODE, query::STATE, query::ERROR, query::ERROR_DESCRIPTION]);
pub const SESSIONS: Call<(), Vec<OpenSession>> =
    get("/v1/sessions", VIEWER, "Open sessions; only administrators see those of other users")
        .scope(Scope::Unlimited);
pub const END_SESSION: Call<(), Vec<OpenSession>> =
    delete("/v1/sessions/{id}", VIEWER, "End a session").scope(Scope::Unlimited);
pub const TOKENS: Call<(), Vec<ApiToken>> = get("/v1/tokens", ADMINISTRATOR, "Tokens of programs");
pub const CREATE_TOKEN: Call<CreateToken, TokenCreated> =
    post("/v1/tokens", ADMINISTRATOR, "Make a token; it is shown once");
pub const DELETE_TOKEN: Call<(), Vec<ApiToken>> =
    delete("/v1/tokens/{id}", ADMINISTRATOR, "Withdraw a token");
pub const OPENID: Call<(), OpenId> =
    get("/v1/openid", ADMINISTRATOR, "The provider of OpenID Connect");
pub const SET_OPENID: Call<OpenId, OpenId> =
    put("/v1/openid", ADMINISTRATOR, "Let users sign in with a provider");
pub const REMOVE_OPENID: Call<(), ()> = delete("/v1/openid", ADMINISTRATOR, "Remove the provider");
