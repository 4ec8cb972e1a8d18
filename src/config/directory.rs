//! The section `[directory]`: the controllers of an Active Directory domain, and the groups that give roles.

use std::collections::BTreeMap;
use std::path::PathBuf;

use serde::Serialize;
use strongroom_values::ids::{Invalid, Role};

use super::check_host_and_port;
use super::read::FieldReader;
use super::web::{by_field_name, roles};

/// Most controllers. They are tried one after the other, so this bounds the wait when none answers.
const CONTROLLERS_MAX: usize = 5;
/// A password signs in only people.
const ROLES: [Role; 6] =
    [Role::HelpdeskAdvanced, Role::Helpdesk, Role::Officer, Role::Auditor, Role::Operator, Role::SelfService];

/// One domain, and the account that reads it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct DirectorySettings {
    /// The controllers in the order of preference, as [`controller_url`] returns them.
    pub controllers: Vec<String>,
    /// The account that reads the directory, as `name@dns.domain` or `DOMAIN\name`.
    pub user: String,
    /// A private file with its password.
    pub password_file: PathBuf,
    /// The CAs of the controllers' certificates (default: those of the system).
    pub ca: Option<PathBuf>,
    /// For each role, the names or SIDs of the groups that give it. Without any, the portal has no form.
    #[serde(serialize_with = "by_field_name")]
    pub roles: BTreeMap<Role, Vec<String>>,
}

impl DirectorySettings {
    pub(super) fn read(reader: &mut FieldReader<'_>) -> Self {
        let field = "directory.controllers";
        let written = reader.texts(field);
        if !(1..=CONTROLLERS_MAX).contains(&written.len()) && reader.accepts(field) {
            reader
                .refuse(field, format!(r#"1 to {CONTROLLERS_MAX} host names, such as ["dc1.corp.example"]"#));
        }
        let has_roles = reader.has("directory.roles");
        Self {
            controllers: written
                .into_iter()
                .filter_map(|text| reader.checked(field, text, controller_url))
                .collect(),
            user: reader.required("directory.user").unwrap_or_default(),
            password_file: reader.required_path("directory.password_file"),
            ca: reader.path("directory.ca"),
            roles: if has_roles { roles(reader, "directory.roles", &ROLES) } else { BTreeMap::new() },
        }
    }
}

/// The URL of a controller, with its scheme and port. A name alone means LDAPS, and `ldap://` means StartTLS.
///
/// # Errors
/// [`Invalid`] unless it is a host, with or without one of those schemes and a port.
pub fn controller_url(text: &str) -> Result<String, Invalid> {
    let invalid = || {
        Invalid::new(
            "controller",
            "a domain controller as HOST, ldaps://HOST[:PORT], or ldap://HOST[:PORT] for StartTLS, such as \
             dc1.corp.example",
        )
    };
    let (scheme, host) = text.trim_end_matches('/').split_once("://").unwrap_or(("ldaps", text));
    let scheme = scheme.to_ascii_lowercase();
    let port = match scheme.as_str() {
        "ldaps" => 636,
        "ldap" => 389,
        _ => return Err(invalid()),
    };
    let address = if host.contains(':') { host.to_owned() } else { format!("{host}:{port}") };
    // The LDAP library cannot check a certificate against an IPv6 address.
    if host.starts_with('[') || check_host_and_port(&address).is_err() {
        return Err(invalid());
    }
    Ok(format!("{scheme}://{address}"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Loaded, Overrides};

    fn read(section: &str) -> Result<DirectorySettings, String> {
        let text = format!(
            "{}\n[web]\n[directory]\nuser = 'svc@corp.example'\npassword_file = 'password'\n{section}",
            include_str!("../../cluster/local/node1.toml")
        );
        let loaded =
            Loaded::parse(&text, Overrides::default(), "".as_ref()).map_err(|error| error.to_string())?;
        Ok(loaded.directory().unwrap().clone())
    }

    #[test]
    fn a_controller_is_a_host_with_an_optional_scheme_and_port() {
        let settings = read("controllers = ['dc1.corp.example', 'LDAP://dc2/', 'dc3:3269']").unwrap();
        assert_eq!(
            settings.controllers,
            ["ldaps://dc1.corp.example:636", "ldap://dc2:389", "ldaps://dc3:3269"]
        );
        for wrong in
            ["[]", "'ldapi://dc1'", "'ldaps://'", "'ldaps://dc1/DC=corp'", "'ldaps://me@dc1'", "'dc1:0'"]
        {
            assert!(
                read(&format!("controllers = {wrong}")).unwrap_err().contains("directory.controllers"),
                "{wrong}"
            );
        }
    }

    #[test]
    fn a_password_gives_no_role_of_a_machine_and_no_staff_role_to_everybody() {
        let roles = |roles: &str| read(&format!("controllers = 'dc1'\nroles = {{ {roles} }}"));
        assert_eq!(roles("helpdesk = 'Desk-{group}', self_service = '*'").unwrap().roles.len(), 2);
        assert!(roles("helpdesk = 'Desk', agent = 'PCs'").unwrap_err().contains("directory.roles.agent"));
        assert!(roles("officer = '*'").unwrap_err().contains("directory.roles.officer"));
    }
}
