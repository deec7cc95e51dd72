//! The ID token of OpenID Connect, in which the provider states who has signed in.
//!
//! The token comes directly from the provider's token endpoint. For this case OpenID Connect Core 1.0, section 3.1.3.7,
//! point 6, lets the server's TLS certificate replace the check of the token's signature. This module makes the other
//! checks of that section.

use api::is_person_name;
use base::UnixMs;
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use serde_json::{Map, Value};

/// How far the clock of the provider may be off, s.
const CLOCK_SECONDS: u64 = 60;
const SUBJECT_BYTES_MAX: usize = 255;
const EMAIL: &str = "email";
const EMAIL_VERIFIED: &str = "email_verified";

/// The values that the token must contain.
#[derive(Clone, Copy, Debug)]
pub(super) struct Expected<'a> {
    pub(super) issuer: &'a str,
    pub(super) client_id: &'a str,
    pub(super) nonce: &'a str,
    pub(super) now: UnixMs,
}

/// Who signs in.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct Identity {
    pub(super) name: String,
    /// The provider's permanent id of the user. Names and addresses can change.
    pub(super) subject: String,
}

/// The provider's claims about the user who signs in.
#[derive(Debug)]
pub(super) struct Claims(Map<String, Value>);

impl Claims {
    /// The claims of a token that passes all checks. All errors of this module are texts for the user.
    pub(super) fn read(token: &str, expected: &Expected<'_>) -> Result<Claims, String> {
        let claims = parse(token).ok_or("the ID token of the provider cannot be read")?;
        check(&claims, expected)?;
        Ok(Claims(claims))
    }

    fn text(&self, name: &str) -> Option<&str> {
        self.0.get(name).and_then(Value::as_str).filter(|text| !text.is_empty())
    }

    /// `None`: the claim is missing. Some providers send the boolean as a string.
    fn is_email_verified(&self) -> Option<bool> {
        match self.0.get(EMAIL_VERIFIED)? {
            Value::Bool(is_verified) => Some(*is_verified),
            Value::String(word) => Some(word == "true"),
            _ => None,
        }
    }

    /// Whether a claim is missing that is needed to name the user by `claim`.
    pub(super) fn is_thin(&self, claim: &str) -> bool {
        self.text(claim).is_none() || (claim == EMAIL && self.is_email_verified().is_none())
    }

    /// Fills in what is missing from the answer of the UserInfo endpoint (OpenID Connect Core 1.0, sections 5.3.2 and 5.4).
    pub(super) fn complete(&mut self, info: Map<String, Value>, claim: &str) -> Result<(), String> {
        let mut info = Claims(info);
        if info.text("sub") != self.text("sub") {
            return Err("the provider's UserInfo is about another user than its ID token".into());
        }
        // `email_verified` counts only for the address that came with it.
        let address = |claims: &Claims| claims.text(EMAIL).map(str::to_ascii_lowercase);
        let taken = match self.text(claim) {
            None => vec![claim, EMAIL_VERIFIED],
            Some(_) if address(self) == address(&info) => vec![EMAIL_VERIFIED],
            Some(_) => Vec::new(),
        };
        for name in taken {
            self.0.insert(name.to_owned(), info.0.remove(name).unwrap_or_default());
        }
        Ok(())
    }

    /// The user, named by `claim`.
    pub(super) fn identity(&self, claim: &str) -> Result<Identity, String> {
        let subject = self.text("sub").filter(|subject| subject.len() <= SUBJECT_BYTES_MAX);
        let subject = subject.ok_or("the provider does not say who you are (claim sub)")?;
        let name = self.text(claim);
        let name = name.ok_or_else(|| format!("the provider does not tell your {claim}"))?;
        if claim == EMAIL && self.is_email_verified() != Some(true) {
            let remedy = match self.is_email_verified() {
                Some(_) => "",
                None => ". It sends no email_verified: an administrator can choose another claim",
            };
            return Err(format!(
                "the provider has not verified that {name} is your address{remedy}"
            ));
        }
        let name = name.to_ascii_lowercase();
        match is_person_name(&name) {
            true => Ok(Identity { name, subject: subject.to_owned() }),
            false => Err(format!("{name:?} cannot be the name of a user here")),
        }
    }
}

fn parse(token: &str) -> Option<Map<String, Value>> {
    let [_, claims, _] = token.split('.').collect::<Vec<_>>()[..] else { return None };
    serde_json::from_slice(&URL_SAFE_NO_PAD.decode(claims.trim_end_matches('=')).ok()?).ok()
}

fn check(claims: &Map<String, Value>, expected: &Expected<'_>) -> Result<(), String> {
    let text = |name: &str| claims.get(name).and_then(Value::as_str);
    if text("iss") != Some(expected.issuer) {
        return Err("the ID token is of another provider".to_owned());
    }
    let audience: Vec<&str> = match claims.get("aud") {
        Some(Value::String(only)) => vec![only.as_str()],
        Some(Value::Array(all)) => all.iter().filter_map(Value::as_str).collect(),
        _ => Vec::new(),
    };
    let party = text("azp");
    let is_ours = audience.contains(&expected.client_id)
        && (audience.len() == 1 || party.is_some())
        && party.is_none_or(|party| party == expected.client_id);
    if !is_ours {
        return Err("the ID token was made for another program".to_owned());
    }
    // Some providers write `exp` with a fraction.
    let ends = claims.get("exp").and_then(Value::as_f64).unwrap_or_default();
    if ends + CLOCK_SECONDS as f64 <= expected.now.seconds() as f64 {
        return Err("the ID token has expired; is the clock of this server right?".to_owned());
    }
    if text("nonce") != Some(expected.nonce) {
        return Err("the ID token belongs to another sign-in".to_owned());
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    const EXPECTED: Expected<'_> = Expected {
        issuer: "https://p.example",
        client_id: "pollux",
        nonce: "n",
        now: UnixMs(1_000_000_000),
    };

    fn token(changes: &Value) -> String {
        let mut claims = json!({
            "iss": "https://p.example", "aud": "pollux", "exp": 1_000_300, "nonce": "n",
            "sub": "17", "email": "Ann@Example.com", "email_verified": true,
        });
        for (name, value) in changes.as_object().expect("an object") {
            claims[name] = value.clone();
        }
        let part = |text: String| URL_SAFE_NO_PAD.encode(text);
        format!("{}.{}.{}", part("{}".into()), part(claims.to_string()), part("s".into()))
    }

    fn read(token: &str, expected: &Expected<'_>, claim: &str) -> Result<Identity, String> {
        Claims::read(token, expected)?.identity(claim)
    }

    #[test]
    fn user_info_completes_a_thin_token() {
        let info = |email: &str, verified: Value| json!({"sub": "17", "email": email, "email_verified": verified});
        let (ann, yes) = ("ann@example.com", || json!(true));
        for (missing, claim, info, expect) in [
            (EMAIL_VERIFIED, EMAIL, info(ann, yes()), Ok(ann)),
            (EMAIL, EMAIL, info(ann, yes()), Ok(ann)),
            ("nickname", "nickname", json!({"sub": "17", "nickname": "ann"}), Ok("ann")),
            (EMAIL_VERIFIED, EMAIL, info(ann, json!(false)), Err("not verified")),
            (EMAIL_VERIFIED, EMAIL, info("eve@example.com", yes()), Err("not verified")),
            (EMAIL, EMAIL, info(ann, Value::Null), Err("another claim")),
            (EMAIL, EMAIL, json!({"sub": "18", "email": ann}), Err("another user")),
            (EMAIL, EMAIL, json!({"email": ann}), Err("another user")),
        ] {
            let mut claims =
                Claims::read(&token(&json!({missing: null})), &EXPECTED).expect("good");
            assert!(claims.is_thin(claim), "{missing}");
            let fields = info.as_object().expect("an object").clone();
            match (claims.complete(fields, claim).and_then(|()| claims.identity(claim)), expect) {
                (Ok(found), Ok(name)) => assert_eq!(found.name, name),
                (Err(why), Err(part)) => assert!(why.contains(part), "{why}"),
                (found, _) => panic!("{missing} {info}: {found:?}"),
            }
        }
        let unverified = Claims::read(&token(&json!({"email_verified": false})), &EXPECTED);
        assert!(!unverified.expect("good").is_thin(EMAIL), "what the token says stands");
    }

    #[test]
    fn a_good_token_names_the_user() {
        let ann = Identity { name: "ann@example.com".into(), subject: "17".into() };
        for changes in [
            json!({}),
            json!({"aud": ["pollux"]}),
            json!({"aud": ["pollux", "other"], "azp": "pollux"}),
            json!({"exp": 999_970.5}),
            json!({"email_verified": "true"}),
        ] {
            let found = read(&token(&changes), &EXPECTED, "email");
            assert_eq!(found, Ok(ann.clone()), "{changes}");
        }
        let named = token(&json!({"nickname": "ann", "email_verified": false}));
        assert_eq!(read(&named, &EXPECTED, "nickname").map(|it| it.name), Ok("ann".to_owned()));
    }

    #[test]
    fn other_tokens_are_refused() {
        for (changes, why) in [
            (json!({"iss": "https://q.example"}), "another provider"),
            (json!({"aud": "other"}), "another program"),
            (json!({"aud": ["pollux", "other"]}), "another program"),
            (json!({"azp": "other"}), "another program"),
            (json!({"exp": 999_940}), "expired"),
            (json!({"exp": null}), "expired"),
            (json!({"nonce": "m"}), "another sign-in"),
            (json!({"nonce": null}), "another sign-in"),
            (json!({"sub": ""}), "who you are"),
            (json!({"email": null}), "your email"),
            (json!({"email_verified": false}), "not verified"),
            (json!({"email_verified": null}), "not verified"),
            (json!({"email": "<b>"}), "cannot be the name"),
        ] {
            let refused = read(&token(&changes), &EXPECTED, "email").expect_err(why);
            assert!(refused.contains(why), "{changes}: {refused}");
        }
        for text in ["", "a.b", "a.b.c", "..", "a.b.c.d"] {
            assert!(read(text, &EXPECTED, "email").is_err(), "{text}");
        }
    }
}
