//! Access tokens for the JSON API, as the common providers shape them.
//!
//! | provider | issuer | account and name of a user | mark of a service |
//! |---|---|---|---|
//! | Entra, version 2 | as in ID tokens | `oid`, `preferred_username` | `sub` is `oid` |
//! | Entra, version 1 | another host | `oid`, `upn` | `sub` is `oid` |
//! | AD FS | `access_token_issuer` | only what its claim rules add | no account |
//! | Okta | as in ID tokens | `uid`, `sub` | `sub` is the client |
//! | Keycloak | as in ID tokens | as in ID tokens | a user `service-account-CLIENT` |

use serde_json::Value;
use strongroom_config::OidcSettings;
use strongroom_values::ids::ClusterName;

use super::OidcError;
use super::claims::{self, claim};
use crate::web::account::Account;

/// The claims that name the application which asked for a token.
const CLIENT_CLAIMS: [&str; 4] = ["client_id", "azp", "cid", "appid"];
/// The claims that OpenID Connect defines for ID tokens alone.
const ID_TOKEN_CLAIMS: [&str; 3] = ["nonce", "at_hash", "c_hash"];
/// Claims by which AD FS names a user, even if the settings look for others.
const AD_FS_USER_CLAIMS: [&str; 3] = ["upn", "unique_name", "email"];
/// The start of the user name that Keycloak makes up for a client.
const KEYCLOAK_SERVICE: &str = "service-account-";

/// The rules for the access tokens of one provider.
pub(super) struct AccessTokens<'a> {
    pub settings: &'a OidcSettings,
    /// The issuer that the provider publishes for them, if it is not that of ID tokens. AD FS has one.
    pub own_issuer: Option<&'a str>,
}

impl AccessTokens<'_> {
    pub fn issuers(&self) -> Vec<String> {
        if let Some(own) = self.own_issuer {
            return vec![own.to_owned()];
        }
        [self.settings.issuer.clone()].into_iter().chain(self.settings.entra_v1_issuer()).collect()
    }

    /// Empty if the node takes no access tokens.
    pub fn audiences(&self) -> Vec<String> {
        let Some(audience) = &self.settings.api_audience else { return Vec::new() };
        // Version 1 has the API's id in the form in which the client asked for it.
        let as_uri = self.settings.is_entra().then(|| format!("api://{audience}"));
        [audience.clone()].into_iter().chain(as_uri).collect()
    }

    /// The account of a token whose signature, issuer, audience and time are verified.
    pub fn account(&self, cluster: &ClusterName, mut claims: Value) -> Result<Account, OidcError> {
        if self.is_id_token(&claims) {
            return Err(OidcError::Refused(
                "the bearer token is an ID token. Send the access token instead".to_owned(),
            ));
        }
        if let Some(machine) = claims::machine(self.settings, cluster, &claims) {
            return machine;
        }
        if let Some(client) = self.service(&claims) {
            return claims::service(self.settings, cluster, &claims, client);
        }
        if let Some(scope) = self.settings.api_scope.as_ref().filter(|scope| !has_scope(&claims, scope)) {
            return Err(OidcError::Refused(format!(
                "the token lacks the scope {scope}. Request a token with that scope from the identity \
                 provider"
            )));
        }
        self.rename_claims(&mut claims);
        claims::account(self.settings, cluster, &claims)
    }

    /// Any application that signs a person in gets an ID token, without a grant for this API.
    fn is_id_token(&self, claims: &Value) -> bool {
        if self.settings.is_entra() && claims["scp"].is_null() && !self.is_entra_application(claims) {
            return true;
        }
        match claims["typ"].as_str() {
            // Before version 25, Keycloak also put the nonce into access tokens.
            Some("Bearer") => false,
            Some("ID") => true,
            _ => has_okta_id(claims, "ID.") || ID_TOKEN_CLAIMS.iter().any(|name| !claims[name].is_null()),
        }
    }

    fn is_entra_application(&self, claims: &Value) -> bool {
        self.settings.is_entra() && claims["oid"].is_string() && claims["oid"] == claims["sub"]
    }

    /// The client, if it acts for itself. A missing user name does not prove that: a person could then leave it out,
    /// and act under the name of an application.
    fn service<'c>(&self, claims: &'c Value) -> Option<&'c str> {
        let client = CLIENT_CLAIMS.iter().find_map(|name| claims[name].as_str())?;
        let is_made_up = |name: &str| {
            name.strip_prefix(KEYCLOAK_SERVICE)
                .is_some_and(|rest| rest.eq_ignore_ascii_case(client) || claims["clientHost"].is_string())
        };
        // An administrator can give a program a user name. It is then bound and limited as a person is.
        let name = claim(claims, &self.settings.name_claim).as_str();
        if name.is_some_and(|name| name != client && !is_made_up(name)) {
            return None;
        }
        let is_marked = self.is_entra_application(claims)
            || claims["sub"] == client
            || claims["preferred_username"].as_str().is_some_and(is_made_up)
            || (self.own_issuer.is_some()
                && claims::account_id(self.settings, claims).is_none()
                && AD_FS_USER_CLAIMS.iter().all(|name| claims[name].is_null()));
        is_marked.then_some(client)
    }

    /// Puts the account and the name of a user where an ID token has them, so that both bind to the same person.
    fn rename_claims(&self, claims: &mut Value) {
        // With this setting, the login in Okta's `sub` is both the name and the account.
        if self.settings.name_claim == "sub" {
            return;
        }
        let name = if has_okta_id(claims, "AT.") && claims["uid"].is_string() {
            let account = claims["uid"].clone();
            std::mem::replace(&mut claims["sub"], account)
        } else if self.settings.is_entra() {
            claims["upn"].clone()
        } else {
            return;
        };
        if claims["preferred_username"].is_null() {
            claims["preferred_username"] = name;
        }
    }
}

/// Okta begins the id of a token with its kind.
fn has_okta_id(claims: &Value, kind: &str) -> bool {
    claims["jti"].as_str().is_some_and(|id| id.starts_with(kind))
}

/// Scopes come as one text with spaces, or as a list.
fn has_scope(claims: &Value, scope: &str) -> bool {
    let values = ["scope", "scp"].into_iter().flat_map(|name| claims::values(claims, name));
    values.filter_map(Value::as_str).flat_map(str::split_whitespace).any(|granted| granted == scope)
}

#[cfg(test)]
mod tests;
