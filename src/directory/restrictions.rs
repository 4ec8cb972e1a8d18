//! Why the domain would refuse an account's right password. A controller says so only after a bind, and `person check`
//! has no password to bind with.

use strongroom_values::ids::Timestamp;
use strongroom_values::tally::HOUR_MS;

use crate::{Connection, DirectoryError, Entry, Member, sid_text};

const COMPUTED: &str = "msDS-User-Account-Control-Computed";
const ATTRIBUTES: [&str; 5] =
    ["tokenGroups", "userAccountControl", COMPUTED, "userWorkstations", "logonHours"];
/// The end of the SID of the group Protected Users, whose members can sign in only with Kerberos.
const PROTECTED_USERS: &str = "-525";
/// The bits that refuse a password (MS-ADTS §2.2.16), each with its attribute.
const FLAGS: [(&str, i64, &str); 3] = [
    (COMPUTED, 0x10, "the account is locked out. Unlock it in Active Directory"),
    (
        COMPUTED,
        0x80_0000,
        "the account's password has expired, or must be changed at the next sign-in to Windows",
    ),
    (
        "userAccountControl",
        0x4_0000,
        "the account requires a smart card, so it cannot sign in with a password. Use single sign-on",
    ),
];
/// `logonHours` begins on Sunday at midnight UTC, and 1970 began on a Thursday.
const HOURS_BEFORE_1970: u64 = 4 * 24;
const HOURS_OF_A_WEEK: u64 = 7 * 24;

impl Connection {
    /// Why this controller would refuse the right password of `member` at the time `now`.
    pub async fn restriction(
        &mut self,
        member: &Member,
        now: Timestamp,
    ) -> Result<Option<String>, DirectoryError> {
        let Some(account) = self.read(&member.dn, &ATTRIBUTES).await? else { return Ok(None) };
        let root = self.read("", &["dnsHostName"]).await?;
        let controller = root.as_ref().and_then(|root| root.text("dnsHostName")).unwrap_or_default();
        Ok(restriction(&account, controller, now))
    }
}

fn restriction(account: &Entry, controller: &str, now: Timestamp) -> Option<String> {
    let has =
        |(name, bit, _): &&(&str, i64, &str)| account.number(name).is_some_and(|flags| flags & bit != 0);
    if let Some((.., why)) = FLAGS.iter().find(has) {
        return Some((*why).to_owned());
    }
    if account
        .values("tokenGroups")
        .into_iter()
        .filter_map(sid_text)
        .any(|sid| sid.ends_with(PROTECTED_USERS))
    {
        return Some(
            "the account is in the group Protected Users, so it cannot sign in to the portal with a \
             password. Use single sign-on or the command line"
                .to_owned(),
        );
    }
    // A bind counts as a sign-in at the controller itself.
    let short_name = controller.split('.').next().unwrap_or_default();
    let is_controller =
        |name: &str| [controller, short_name].iter().any(|own| own.eq_ignore_ascii_case(name.trim()));
    if account.text("userWorkstations").is_some_and(|names| !names.split(',').any(is_controller)) {
        return Some(
            "\"Log On To\" in Active Directory limits the account to other computers. Add the domain \
             controllers to that list"
                .to_owned(),
        );
    }
    let hour = ((now.0 / HOUR_MS + HOURS_BEFORE_1970) % HOURS_OF_A_WEEK) as usize;
    let hours = account.bytes("logonHours")?.get(hour / 8)?;
    (hours & (1 << (hour % 8)) == 0)
        .then(|| "the account's logon hours in Active Directory do not allow a sign-in now".to_owned())
}
