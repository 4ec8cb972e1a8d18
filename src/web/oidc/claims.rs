//! From the claims of a verified token to identities.
//!
//! A person gets the identities that certificates would give: the account name at the desk, and domain and name
//! as an end user. So limits and the rule of two persons hold across both ways in, and the policy's `domains`
//! decide which users of machines are that person.

use serde_json::Value;

use super::OidcError;
use crate::config::OidcSettings;
use crate::domain::ids::{ClusterName, Identity, Role, UserName};
use crate::web::account::{Account, PERSONAL_ROLES};

pub(super) fn account(
    settings: &OidcSettings,
    cluster: &ClusterName,
    claims: &Value,
) -> Result<Account, OidcError> {
    let values = match claim(claims, &settings.roles_claim) {
        Value::Array(values) => values.as_slice(),
        one => std::slice::from_ref(one),
    };
    let has = |role: &Role| {
        let mut wanted = settings.roles.get(role).into_iter().flatten();
        wanted.any(|wanted| wanted == "*" || values.iter().any(|value| value == wanted))
    };
    // A name is never changed to fit: two people could end up with the same one.
    let identity = |role, name: &str| {
        Identity::new(cluster.clone(), role, name).map_err(|why| OidcError::Name(why.expected))
    };
    // Entra names the claim here instead of sending it, beyond 200 groups.
    if claims["_claim_names"].get(&settings.roles_claim).is_some() && values == [Value::Null] {
        return Err(OidcError::TooManyGroups);
    }
    // A device or an importer has no other role, so it can never reveal.
    if let Some(role) = [Role::Agent, Role::Importer].into_iter().find(has) {
        return identity(role, claim(claims, &settings.machine_claim).as_str().unwrap_or_default())
            .map(Account::from);
    }
    let user = user(settings, claims)?;
    let (domain, name) = (user.domain().to_ascii_lowercase(), user.name().to_ascii_lowercase());
    let is_staff = is_among(&settings.staff_domains, &domain);
    let roles =
        PERSONAL_ROLES.into_iter().filter(|role| has(role) && (is_staff || *role == Role::SelfService));
    let mut identities = roles.map(|role| match role {
        Role::SelfService => identity(role, &format!("{domain}/{name}")),
        _ => identity(role, &name),
    });
    let first = identities.next().ok_or_else(|| OidcError::NoRole(user.to_string()))??;
    Ok(Account { first, others: identities.collect::<Result<_, _>>()? })
}

fn user(settings: &OidcSettings, claims: &Value) -> Result<UserName, OidcError> {
    let unusable = |why: &str| OidcError::Name(format!("the claim {} {why}", settings.name_claim));
    let text = claim(claims, &settings.name_claim).as_str().ok_or_else(|| unusable("is missing"))?;
    if settings.name_claim == "email" && claims["email_verified"] != true {
        return Err(unusable("is not verified"));
    }
    // Checked before the name is read as typed text: that drops spaces, and turns the Kelvin sign into a K.
    if !text.bytes().all(|byte| byte.is_ascii_graphic()) {
        return Err(unusable("has spaces or letters outside ASCII"));
    }
    let user = UserName::typed(text, settings.default_domain.as_deref());
    let user = user.map_err(|_| unusable("is no user name with a domain: see web.oidc.default_domain"))?;
    if text == user.name() {
        return Ok(user);
    }
    // One spelling for each domain: at the provider, another spelling may be another account.
    let usual = if user.domain().contains('.') {
        format!("{}@{}", user.name(), user.domain())
    } else {
        user.to_string()
    };
    if text != usual {
        return Err(unusable(r"is neither name@dns.domain nor DOMAIN\name"));
    }
    if !is_among(&settings.domains, user.domain()) {
        return Err(unusable(&format!("has the domain {}, which is not in web.oidc.domains", user.domain())));
    }
    Ok(user)
}

fn is_among(domains: &[String], domain: &str) -> bool {
    domains.iter().any(|known| known.eq_ignore_ascii_case(domain))
}

/// The claim of this name, which may be a URL, or else the one at this path: `realm_access.roles`.
pub(super) fn claim<'a>(claims: &'a Value, name: &str) -> &'a Value {
    claims.get(name).unwrap_or_else(|| name.split('.').fold(claims, |value, part| &value[part]))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::config::Config;

    /// The identities for `claims` as `role/name`, or the error.
    fn read(settings: &str, claims: &Value) -> String {
        let config = format!(
            r#"{}
            [web.oidc]
            issuer = "https://login.corp.example"
            client_id = "portal"
            domains = ["corp.example", "lab.example"]
            roles = {{ helpdesk = "Desk", officer = "Officers", agent = "Devices", self_service = "*" }}
            {settings}"#,
            include_str!("../../../cluster/local/node1.toml")
        );
        let Config { cluster, web, .. } = Config::parse(&config, "".as_ref()).unwrap();
        match account(&web.unwrap().oidc.unwrap(), &cluster, claims) {
            Ok(account) => account
                .identities()
                .map(|own| format!("{}/{}", own.role, own.name))
                .collect::<Vec<_>>()
                .join(" "),
            Err(error) => error.to_string(),
        }
    }

    #[test]
    fn a_person_has_one_name_in_all_roles() {
        let claims =
            json!({"preferred_username": "Desk1@CORP.example", "roles": ["Officers", "Other", "Desk"]});
        assert_eq!(read("", &claims), "helpdesk/desk1 officer/desk1 self-service/corp.example/desk1");
        let claims = json!({"preferred_username": "desk1", "realm_access": {"roles": "Desk"}});
        let settings = "default_domain = 'CORP'\nroles_claim = 'realm_access.roles'";
        assert_eq!(read(settings, &claims), "helpdesk/desk1 self-service/corp/desk1");
    }

    #[test]
    fn a_namesake_in_another_domain_is_not_taken_for_a_member_of_the_staff() {
        let claims = json!({"preferred_username": "desk1@lab.example", "roles": "Desk"});
        assert_eq!(read("", &claims), "self-service/lab.example/desk1");
        assert!(read("staff_domains = 'lab.example'", &claims).starts_with("helpdesk/desk1"));
        let claims = json!({"preferred_username": r"CORP\desk1"});
        assert!(read("default_domain = 'CORP'", &claims).ends_with("not in web.oidc.domains"));
    }

    #[test]
    fn a_device_gets_no_role_of_a_person() {
        let claims =
            json!({"sub": "PC-1", "preferred_username": "pc@corp.example", "roles": ["Desk", "Devices"]});
        assert_eq!(read("", &claims), "agent/PC-1");
    }

    #[test]
    fn a_name_that_could_pass_for_that_of_another_person_is_refused() {
        for name in [
            "desk1",
            "desk1@other.example",
            " desk1@corp.example",
            "des\u{212a}1@corp.example",
            "desk'1@corp.example",
            r"corp.example\desk1@other.example",
            "corp.example/desk1",
            r"corp.example\desk1",
            "desk1_other.example#EXT#@corp.example",
        ] {
            let outcome = read("", &json!({"preferred_username": name}));
            assert!(outcome.starts_with("the name in the token cannot be used"), "{name}: {outcome}");
        }
        assert!(read("", &json!({"sub": "desk1", "roles": "Desk"})).ends_with("is missing"));
        assert!(
            read("name_claim = 'email'", &json!({"email": "desk1@corp.example"}))
                .ends_with("is not verified")
        );
    }
}
