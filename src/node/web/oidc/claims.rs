//! From the claims of a verified token to identities.
//!
//! A person gets the identities that certificates would give: the account name at the desk, and domain and name
//! as an end user. So limits and the rule of two persons hold across both ways in, and the
//! [names of the person](strongroom_domain::people::person) decide which users of machines they are.

use std::collections::BTreeMap;

use serde_json::Value;
use strongroom_config::{GROUP_PLACEHOLDER, OidcSettings};
use strongroom_domain::callers::scope::Scope;
use strongroom_domain::callers::source::Subject;
use strongroom_domain::people::person::STATED_NAMES_MAX;
use strongroom_values::ids::{ClusterName, Identity, Invalid, Role, UserName, with_domain_before};
use strongroom_values::typed::{composed, lower};

use super::OidcError;
use crate::service::bindings::SignIn;
use crate::web::account::{Account, PERSONAL_ROLES};

const GOOGLE_ISSUER: &str = "https://accounts.google.com";
/// The roles of a program that acts for itself. None of them reveals a key, approves a reveal or sets the policy.
const SERVICE_ROLES: [Role; 2] = [Role::Auditor, Role::Operator];
/// The start of a service's name. It keeps a client that is called `ada` apart from the person.
const SERVICE_PREFIX: &str = "service.";

/// The account of a person, a device or an importer.
pub(super) fn account(
    settings: &OidcSettings,
    cluster: &ClusterName,
    claims: &Value,
) -> Result<Account, OidcError> {
    if let Some(machine) = machine(settings, cluster, claims) {
        return machine;
    }
    let user = user(settings, claims)?;
    let is_staff = is_among(&settings.staff_domains, user.domain());
    let roles = PERSONAL_ROLES.into_iter().filter(|role| is_staff || *role == Role::SelfService);
    let mut scopes = BTreeMap::new();
    for role in roles.clone().filter(|role| !has_role(settings, claims, *role)) {
        let scope = Scope::new(groups(settings, claims, role)).map_err(|why| {
            OidcError::Refused(format!(
                "the role {role} can be limited to {}. Remove the user from some of the groups in \
                 web.oidc.roles",
                why.expected
            ))
        })?;
        scopes.extend(scope.is_limited().then_some((role, scope)));
    }
    let roles: Vec<Role> =
        roles.filter(|role| has_role(settings, claims, *role) || scopes.contains_key(role)).collect();
    // Entra names the claim here instead of sending it, beyond 200 groups.
    if claims["_claim_names"].get(&settings.roles_claim).is_some()
        && claim(claims, &settings.roles_claim).is_null()
    {
        if roles.is_empty() {
            return Err(OidcError::TooManyGroups(user.to_string()));
        }
        tracing::warn!(%user, "only self-service is granted: {}", OidcError::TooManyGroups(user.to_string()));
    }
    if roles.is_empty() {
        return Err(OidcError::NoRole(user.to_string()));
    }
    let missing = || {
        OidcError::Refused(
            "the token does not contain the account's ID. Set web.oidc.subject_claim to a claim that the \
             identity provider sends"
                .to_owned(),
        )
    };
    let subject =
        Subject::new(&settings.issuer, account_id(settings, claims).ok_or_else(missing)?).map_err(|why| {
            OidcError::Refused(format!(
                "the account ID or issuer in the token cannot be used (expected {}). Check \
                 web.oidc.subject_claim",
                why.expected
            ))
        })?;
    let sign_in = SignIn { subject, name: user.clone(), claimed: other_names(settings, claims), scopes };
    Account::of_person(cluster, &user, &roles, sign_in).map_err(unusable)
}

/// The account of a device or an importer, if the token has such a role. It gets no other, so it can never reveal.
pub(super) fn machine(
    settings: &OidcSettings,
    cluster: &ClusterName,
    claims: &Value,
) -> Option<Result<Account, OidcError>> {
    let role = [Role::Agent, Role::Importer].into_iter().find(|role| has_role(settings, claims, *role))?;
    let name = claim(claims, &settings.machine_claim).as_str().unwrap_or_default();
    Some(Identity::new(cluster.clone(), role, name).map(Account::from).map_err(unusable))
}

/// The account of the program `client`, which acts for itself.
pub(super) fn service(
    settings: &OidcSettings,
    cluster: &ClusterName,
    claims: &Value,
    client: &str,
) -> Result<Account, OidcError> {
    let roles = SERVICE_ROLES.into_iter().filter(|role| has_role(settings, claims, *role));
    let mut identities = roles.map(|role| {
        Identity::new(cluster.clone(), role, &format!("{SERVICE_PREFIX}{client}")).map_err(unusable)
    });
    let first = identities.next().ok_or_else(|| OidcError::NoServiceRole(client.to_owned()))??;
    Ok(Account { first, others: identities.collect::<Result<_, _>>()?, sign_in: None, profile: None })
}

/// The id that the provider never gives to another account.
pub(super) fn account_id<'a>(settings: &OidcSettings, claims: &'a Value) -> Option<&'a str> {
    match &settings.subject_claim {
        Some(name) => claim(claims, name).as_str(),
        // Entra gives one person another `sub` in each application, and the same `oid` in all.
        None => claims["oid"].as_str().filter(|_| settings.is_entra()).or(claims["sub"].as_str()),
    }
}

/// Whether the provider sends `auth_time` only if an administrator asks for it, against OpenID Connect Core §2.
pub(super) fn omits_auth_time(settings: &OidcSettings) -> bool {
    settings.is_entra() || settings.issuer == GOOGLE_ISSUER
}

/// Whether the claims give `role` for all machines.
fn has_role(settings: &OidcSettings, claims: &Value, role: Role) -> bool {
    let values = values(claims, &settings.roles_claim);
    let mut wanted =
        settings.roles.get(&role).into_iter().flatten().filter(|wanted| !wanted.contains(GROUP_PLACEHOLDER));
    wanted.any(|wanted| wanted == "*" || values.iter().any(|value| value == wanted))
}

/// The groups for which the claims give `role`. A value whose variable part is no name of a group gives nothing.
fn groups<'a>(settings: &'a OidcSettings, claims: &'a Value, role: Role) -> impl Iterator<Item = &'a str> {
    let forms =
        settings.roles.get(&role).into_iter().flatten().filter_map(|form| form.split_once(GROUP_PLACEHOLDER));
    let named = forms.flat_map(|(before, after)| {
        let values = values(claims, &settings.roles_claim).iter().filter_map(Value::as_str);
        values.filter_map(move |value| value.strip_prefix(before)?.strip_suffix(after))
    });
    named.filter(|group| group.trim() == *group && Scope::new([group]).is_ok())
}

/// A name is never changed to fit: two people could end up with the same one.
fn unusable(why: Invalid) -> OidcError {
    OidcError::Name(why.problem())
}

/// The names in the claims that the administrator has chosen. A claim that is missing or no name is left out.
fn other_names(settings: &OidcSettings, claims: &Value) -> Vec<UserName> {
    let names = settings.other_name_claims.iter().flat_map(|setting| {
        let (domain, name) = with_domain_before(setting);
        let texts =
            values(claims, name).iter().filter_map(Value::as_str).filter(|text| is_unmistakable(text));
        texts.filter_map(move |text| {
            UserName::typed(text, Some(domain).filter(|domain| !domain.is_empty())).ok()
        })
    });
    names.take(STATED_NAMES_MAX - 1).collect()
}

/// Whether a name stays what it is when it is read as typed text: that drops spaces around it, and turns the Kelvin
/// sign into a K.
fn is_unmistakable(text: &str) -> bool {
    let mut letters = text.chars().filter(|letter| !letter.is_ascii());
    text.trim() == text && !letters.any(|letter| lower(&composed(&letter.to_string())).is_ascii())
}

fn user(settings: &OidcSettings, claims: &Value) -> Result<UserName, OidcError> {
    let unusable = |why: &str| OidcError::Name(format!("the claim {} {why}", settings.name_claim));
    let text = claim(claims, &settings.name_claim).as_str().ok_or_else(|| {
        unusable("is missing. Make the identity provider send it, or change web.oidc.name_claim")
    })?;
    if settings.name_claim == "email" && claims["email_verified"] != true {
        return Err(unusable(
            "is not verified. Verify the address at the identity provider, or change web.oidc.name_claim",
        ));
    }
    // Without this claim it may be a private account that once verified a mailbox of the company.
    if settings.name_claim == "email" && settings.issuer == GOOGLE_ISSUER && !claims["hd"].is_string() {
        return Err(unusable(
            "belongs to a personal Google account. Sign in with your organisation's account",
        ));
    }
    if !is_unmistakable(text) {
        return Err(unusable(
            "begins or ends with a space, or has a character that looks like another. Correct it at the \
             identity provider",
        ));
    }
    let text = &composed(text);
    let user = UserName::typed(text, settings.default_domain.as_deref());
    let user = user.map_err(|_| {
        unusable(
            "is not a user name with a domain. Set web.oidc.default_domain, or change web.oidc.name_claim",
        )
    })?;
    if text == user.name() {
        return Ok(user);
    }
    // One spelling for each domain: at the provider, another spelling may be another account.
    let usual = if user.domain().contains('.') {
        format!("{}@{}", user.name(), user.domain())
    } else {
        user.to_string()
    };
    if *text != usual {
        return Err(unusable(
            "must have the form name@dns.domain or DOMAIN\\name. Check web.oidc.name_claim",
        ));
    }
    if !is_among(&settings.domains, user.domain()) {
        return Err(unusable(&format!(
            "has the domain {}, which is not in web.oidc.domains. Add the domain there if its users may \
             sign in",
            user.domain()
        )));
    }
    Ok(user)
}

fn is_among(domains: &[String], domain: &str) -> bool {
    domains.iter().any(|known| lower(known) == lower(domain))
}

/// The values of a claim that may be a list.
pub(super) fn values<'a>(claims: &'a Value, name: &str) -> &'a [Value] {
    match claim(claims, name) {
        Value::Array(values) => values,
        one => std::slice::from_ref(one),
    }
}

/// The claim of this name, which may be a URL, or else the one at this path: `realm_access.roles`.
pub(super) fn claim<'a>(claims: &'a Value, name: &str) -> &'a Value {
    claims.get(name).unwrap_or_else(|| name.split('.').fold(claims, |value, part| &value[part]))
}

#[cfg(test)]
mod tests {
    use serde_json::json;
    use strongroom_config::Config;

    use super::*;

    /// The identities for `claims` as `role/name`, or the error.
    fn read(settings: &str, claims: &Value) -> String {
        match signed_in("https://login.corp.example", settings, claims) {
            Ok(account) => account
                .identities()
                .map(|own| format!("{}/{}", own.role, own.name))
                .collect::<Vec<_>>()
                .join(" "),
            Err(error) => error.to_string(),
        }
    }

    fn signed_in(issuer: &str, settings: &str, claims: &Value) -> Result<Account, OidcError> {
        let mut claims = claims.clone();
        claims.as_object_mut().unwrap().entry("sub").or_insert("1".into());
        let config = format!(
            r#"{}
            [web.oidc]
            issuer = "{issuer}"
            client_id = "portal"
            domains = ["corp.example", "lab.example"]
            roles = {{ helpdesk = ["Desk", "Desk.{{group}}"], officer = "Officers", agent = "Devices", self_service = "*" }}
            {settings}"#,
            include_str!("../../../../cluster/local/node1.toml")
        );
        let Config { cluster, web, .. } = Config::parse(&config, "".as_ref()).unwrap();
        account(&web.unwrap().oidc.unwrap(), &cluster, &claims)
    }

    #[test]
    fn a_claim_limits_a_desk_to_its_groups_unless_another_gives_all() {
        let scope = |roles: Value| {
            let claims = json!({"preferred_username": "ada@corp.example", "roles": roles});
            let account =
                signed_in("https://login.corp.example", "", &claims).map_err(|error| error.to_string())?;
            let desk = account.in_role(&[Role::Helpdesk]).ok_or("no desk")?;
            Ok::<_, String>(account.sign_in.as_ref().unwrap().scopes.get(&desk.role).map(ToString::to_string))
        };
        assert_eq!(
            scope(json!(["Desk.Paris", "Desk.berlin", "Desk.a b"])),
            Ok(Some("berlin,paris".to_owned()))
        );
        assert_eq!(scope(json!(["Desk.berlin", "Desk"])), Ok(None));
        for none in ["Desk.", "Desk.{group}", "Desk.a,b", "Desk. berlin", "desk.berlin"] {
            assert_eq!(scope(json!(none)), Err("no desk".to_owned()), "{none}");
        }
        let many: Vec<String> = (0..17).map(|site| format!("Desk.site{site}")).collect();
        assert!(scope(json!(many)).unwrap_err().contains("at most 16 groups"));
    }

    #[test]
    fn a_name_may_have_apostrophes_and_letters_of_any_script() {
        for (name, person) in
            [("O'Neill", "o'neill"), ("Zoe\u{308}", "zoë"), ("ИВАН", "иван"), ("山田", "山田")]
        {
            let claims = json!({"preferred_username": format!("{name}@corp.example"), "roles": "Desk"});
            assert_eq!(read("", &claims), format!("helpdesk/{person} self-service/corp.example/{person}"));
        }
    }

    #[test]
    fn the_chosen_claims_give_further_names() {
        let claims = json!({"preferred_username": "first.last@corp.example", "sam": "user1", "name": "Other",
            "sid": "S-1-5-21-1-2-3-1001", "more": ["AzureAD\\First Last", "no domain"]});
        let settings = r"other_name_claims = ['CORP\sam', 'sid', 'more', 'missing']";
        let claimed =
            signed_in("https://login.corp.example", settings, &claims).unwrap().sign_in.unwrap().claimed;
        let claimed: Vec<String> = claimed.into_iter().map(String::from).collect();
        assert_eq!(claimed, [r"CORP\user1", r"SID\S-1-5-21-1-2-3-1001", r"AzureAD\First Last"]);
    }

    #[test]
    fn the_account_is_the_subject_and_at_entra_the_object() {
        let claims = json!({"preferred_username": "user1@corp.example", "sub": "s", "oid": "o"});
        for (issuer, id) in
            [("https://login.corp.example", "s"), ("https://login.microsoftonline.com/t/v2.0", "o")]
        {
            let subject = signed_in(issuer, "", &claims).unwrap().sign_in.unwrap().subject;
            assert_eq!(subject.to_string(), format!("{issuer}#{id}"));
        }
    }

    #[test]
    fn a_private_google_account_with_an_address_of_the_company_is_refused() {
        let mut claims = json!({"email": "user1@corp.example", "email_verified": true});
        signed_in(GOOGLE_ISSUER, "name_claim = 'email'", &claims).unwrap_err();
        claims["hd"] = "corp.example".into();
        signed_in(GOOGLE_ISSUER, "name_claim = 'email'", &claims).unwrap();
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
        assert!(read("default_domain = 'CORP'", &claims).contains("not in web.oidc.domains. Add"));
    }

    #[test]
    fn too_many_groups_do_not_cost_the_role_that_everybody_has() {
        let claims = json!({"preferred_username": "user1@corp.example", "_claim_names": {"roles": "src1"}});
        assert_eq!(read("", &claims), "self-service/corp.example/user1");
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
            "desk 1@corp.example",
            r"corp.example\desk1@other.example",
            "corp.example/desk1",
            r"corp.example\desk1",
            "desk1_other.example#EXT#@corp.example",
        ] {
            let outcome = read("", &json!({"preferred_username": name}));
            assert!(
                outcome.starts_with("the user name in the sign-in token cannot be used"),
                "{name}: {outcome}"
            );
        }
        assert!(
            read("", &json!({"sub": "desk1", "roles": "Desk"}))
                .contains("is missing. Make the identity provider")
        );
        assert!(
            read("name_claim = 'email'", &json!({"email": "desk1@corp.example"}))
                .contains("is not verified. Verify")
        );
    }
}
