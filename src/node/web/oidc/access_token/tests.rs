//! Tokens with the claims that each provider documents.

use serde_json::json;
use strongroom_config::Config;

use super::*;

const ENTRA: &str = "https://login.microsoftonline.com/tenant/v2.0";
const OTHER: &str = "https://login.corp.example";
const ADFS: &str = "https://fs.corp.example/adfs";
const ADFS_ACCESS: &str = "http://fs.corp.example/adfs/services/trust";
const ADFS_SETTINGS: &str = "name_claim = 'upn'\nsubject_claim = 'account_sid'";
const ID_TOKEN: &str = "the bearer token is an ID token. Send the access token instead";

fn settings(issuer: &str, more: &str) -> (ClusterName, OidcSettings) {
    let config = format!(
        r#"{}
        [web.oidc]
        issuer = "{issuer}"
        client_id = "portal"
        api_audience = "escrow"
        domains = ["corp.example"]
        default_domain = "corp.example"
        roles = {{ helpdesk = "Desk", officer = "Desk", auditor = "Audit", agent = "Devices", self_service = "*" }}
        {more}"#,
        include_str!("../../../../../cluster/local/node1.toml")
    );
    let Config { cluster, web, .. } = Config::parse(&config, "".as_ref()).unwrap();
    (cluster, web.unwrap().oidc.unwrap())
}

/// The first identity as `role/name` and the bound account, all roles of a service, or the error.
fn read(issuer: &str, more: &str, claims: Value) -> String {
    let (cluster, settings) = settings(issuer, more);
    let tokens = AccessTokens { settings: &settings, own_issuer: (issuer == ADFS).then_some(ADFS_ACCESS) };
    match tokens.account(&cluster, claims) {
        Ok(Account { first, sign_in: Some(sign_in), .. }) => {
            let subject = sign_in.subject.to_string();
            format!("{}/{} {}", first.role, first.name, subject.strip_prefix(issuer).unwrap())
        }
        Ok(account) => {
            account.identities().map(|own| format!("{}/{}", own.role, own.name)).collect::<Vec<_>>().join(" ")
        }
        Err(error) => error.to_string(),
    }
}

fn with_roles(mut claims: Value, roles: &[&str]) -> Value {
    claims["roles"] = json!(roles);
    claims
}

#[test]
fn only_the_issuers_of_the_own_tenant_count() {
    let accepted = |issuer: &str, own_issuer| {
        let tokens = AccessTokens { settings: &settings(issuer, "").1, own_issuer };
        [tokens.issuers(), tokens.audiences()].concat()
    };
    assert_eq!(accepted(ENTRA, None), [ENTRA, "https://sts.windows.net/tenant/", "escrow", "api://escrow"]);
    assert_eq!(accepted(OTHER, None), [OTHER, "escrow"]);
    // The ID tokens of AD FS can have all claims of an access token, but not its issuer.
    assert_eq!(accepted(ADFS, Some(ADFS_ACCESS)), [ADFS_ACCESS, "escrow"]);
}

#[test]
fn a_user_has_the_account_of_the_sign_in() {
    let name = "user1@corp.example";
    for (issuer, more, claims) in [
        (ENTRA, "", json!({"appid": "app", "sub": "pairwise", "oid": "1", "upn": name, "scp": "use"})),
        (
            ENTRA,
            "",
            json!({"azp": "app", "sub": "pairwise", "oid": "1", "preferred_username": name, "scp": "use"}),
        ),
        (ADFS, ADFS_SETTINGS, json!({"appid": "app", "account_sid": "1", "upn": name, "scp": "openid use"})),
        (OTHER, "", json!({"jti": "AT.x", "cid": "app", "uid": "1", "sub": name, "scp": ["openid", "use"]})),
        (
            OTHER,
            "",
            json!({"typ": "Bearer", "azp": "app", "sub": "1", "preferred_username": "user1", "nonce": "n", "scope": "use"}),
        ),
    ] {
        let claims = with_roles(claims, &["Desk"]);
        assert_eq!(read(issuer, &format!("{more}\napi_scope = 'use'"), claims.clone()), "helpdesk/user1 #1");
        assert_eq!(
            read(issuer, &format!("{more}\napi_scope = 'us'"), claims),
            "the token lacks the scope us. Request a token with that scope from the identity provider"
        );
    }
}

#[test]
fn a_service_gets_no_role_that_reveals_or_approves() {
    for (issuer, more, claims) in [
        (ENTRA, "", json!({"appid": "app", "sub": "1", "oid": "1"})),
        (ENTRA, "", json!({"azp": "app", "sub": "1", "oid": "1"})),
        (ADFS, ADFS_SETTINGS, json!({"appid": "app", "apptype": "Confidential"})),
        (OTHER, "", json!({"jti": "AT.x", "cid": "app", "sub": "app"})),
        (OTHER, "name_claim = 'sub'", json!({"jti": "AT.x", "cid": "app", "sub": "app"})),
        (
            OTHER,
            "",
            json!({"typ": "Bearer", "azp": "app", "sub": "1", "preferred_username": "service-account-app"}),
        ),
    ] {
        let read = |roles: &[&str]| read(issuer, more, with_roles(claims.clone(), roles));
        assert_eq!(read(&["Desk", "Audit"]), "auditor/service.app", "{claims}");
        assert!(read(&["Desk"]).starts_with("the service app has no role"), "{claims}");
    }
    let device = json!({"appid": "PC-1", "roles": ["Devices", "Audit"]});
    assert_eq!(read(ADFS, "machine_claim = 'appid'", device), "agent/PC-1");
}

#[test]
fn a_user_without_a_name_or_an_account_is_not_taken_for_a_service() {
    for (issuer, more, claims) in [
        (ENTRA, "", json!({"azp": "app", "sub": "pairwise", "oid": "1", "scp": "use"})),
        (
            ENTRA,
            "",
            json!({"appid": "app", "sub": "s", "oid": "1", "unique_name": "user1@corp.example", "scp": "use"}),
        ),
        (ADFS, ADFS_SETTINGS, json!({"appid": "app", "account_sid": "1"})),
        (ADFS, ADFS_SETTINGS, json!({"appid": "app", "upn": "user1@corp.example"})),
        (OTHER, "", json!({"azp": "app", "sub": "user1@corp.example", "uid": "1"})),
    ] {
        let outcome = read(issuer, more, with_roles(claims, &["Audit"]));
        assert!(
            outcome.contains("is missing") || outcome.contains("does not contain the account's ID"),
            "{outcome}"
        );
    }
}

#[test]
fn an_id_token_is_refused_whatever_its_audience() {
    for (issuer, mark) in [
        (ENTRA, json!({"oid": "1"})),
        (OTHER, json!({"typ": "ID"})),
        (OTHER, json!({"jti": "ID.x"})),
        (OTHER, json!({"nonce": "n"})),
        (OTHER, json!({"at_hash": "h"})),
    ] {
        for role in ["Desk", "Devices"] {
            let mut claims = with_roles(mark.clone(), &[role]);
            (claims["sub"], claims["preferred_username"]) = ("s".into(), "user1@corp.example".into());
            assert_eq!(read(issuer, "", claims), ID_TOKEN, "{mark}");
        }
    }
}
