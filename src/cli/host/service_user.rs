//! `server --dry-run` as root, for the installed service: what its user can read, which root cannot tell by trying.

use std::os::unix::process::CommandExt as _;
use std::path::Path;

use strongroom_config::Loaded;
use strongroom_domain::values::ids::Invalid;

use super::setup::DATA_DIR;
use crate::install::{account, tool};

/// Makes `warnings` those for the user of the service, if root checks the configuration of that service.
pub(super) fn check(loaded: &Loaded, warnings: &mut Vec<Invalid>) {
    let is_for_service =
        rustix::process::geteuid().is_root() && loaded.config.data_dir == Path::new(DATA_DIR);
    let Some((user, group)) = is_for_service.then(|| account::user(Path::new("/")).ok()?).flatten() else {
        return;
    };
    // It is right that the data does not belong to root.
    warnings.retain(|warning| !warning.expected.starts_with(&format!("belongs to user id {user},")));
    for (field, path) in files(loaded) {
        let test = tool::command("test").arg("-r").arg(path).uid(user).gid(group).status();
        if test.is_ok_and(|status| !status.success()) {
            let path = path.display();
            let text = format!(
                "the user strongroom cannot read {path}: give it the owner root:strongroom and the mode 0640"
            );
            warnings.push(Invalid::new(field, text));
        }
    }
}

/// Whether `warning` only says that root is not the owner of the data directory.
pub(super) fn is_about_root(warning: &Invalid) -> bool {
    warning.expected.starts_with("belongs to user id ") && rustix::process::geteuid().is_root()
}

/// The files that the service opens itself. systemd passes it `tls.cert` and `tls.key`.
fn files(loaded: &Loaded) -> impl Iterator<Item = (&'static str, &Path)> {
    let (config, directory) =
        (&loaded.config, loaded.directory().filter(|directory| !directory.roles.is_empty()));
    let web = config.web.as_ref();
    let oidc = web.and_then(|web| web.oidc.as_ref());
    let named = [
        ("tls.ca", Some(&config.tls.ca)),
        ("tls.crl", config.tls.crl.as_ref()),
        ("web.cert", web.and_then(|web| web.cert.as_ref())),
        ("web.key", web.and_then(|web| web.key.as_ref())),
        ("web.oidc.ca", oidc.and_then(|oidc| oidc.ca.as_ref())),
        ("web.oidc.client_secret_file", oidc.and_then(|oidc| oidc.client_secret_file.as_ref())),
        ("directory.ca", directory.and_then(|directory| directory.ca.as_ref())),
        ("directory.password_file", directory.map(|directory| &directory.password_file)),
    ];
    named.into_iter().filter_map(|(field, path)| Some((field, path.filter(|path| path.exists())?.as_path())))
}
