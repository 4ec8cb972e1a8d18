//! The connection against the mock, above all where Samba differs from Windows.

use std::collections::BTreeMap;

use strongroom_values::ids::{Role, Timestamp};
use tokio::net::TcpListener;

use super::mock::{BASE, Controller, Object, PASSWORD, sid};
use super::*;

async fn connect(controller: &Controller) -> Connection {
    Directory::new(&controller.settings()).unwrap().connect().await.unwrap()
}

/// A directory with both controllers, and the file of their CAs.
fn both(first: &Controller, second: &Controller) -> Directory {
    let (mut settings, other) = (first.settings(), second.settings());
    let ca = settings.ca.clone().unwrap();
    std::fs::write(&ca, [std::fs::read(&ca).unwrap(), std::fs::read(other.ca.unwrap()).unwrap()].concat())
        .unwrap();
    settings.controllers.extend(other.controllers);
    Directory::new(&settings).unwrap()
}

async fn count(connection: &mut Connection) -> Result<usize, DirectoryError> {
    let (mut search, mut count) = (Search::new(BASE, PEOPLE, &PERSON_ATTRIBUTES), 0);
    while let Some(page) = connection.next_page(&mut search).await? {
        count += page.len();
    }
    Ok(count)
}

#[tokio::test]
async fn both_kinds_of_tls_give_the_names_of_the_domain_and_refuse_an_unknown_ca() {
    let stranger = Controller::start(Vec::new()).await;
    for scheme in ["ldaps", "ldap"] {
        let controller = Controller::speaking(scheme, Vec::new()).await;
        let settings = DirectorySettings { ca: stranger.settings().ca, ..controller.settings() };
        let error = Directory::new(&settings).unwrap().connect().await.err().unwrap().to_string();
        assert!(error.ends_with("to directory.ca") && controller.state().binds.is_empty(), "{error}");
        let Domain { base, short_name, dns_name } = connect(&controller).await.domain;
        assert_eq!([base, short_name, dns_name], [BASE, "CORP", "corp.example"]);
    }
}

#[tokio::test]
async fn an_empty_password_never_reaches_a_controller() {
    let ada = Object::person("ada", 1001);
    let controller = Controller::start(vec![ada.clone()]).await;
    let mut connection = connect(&controller).await;
    for empty in ["", "\0"] {
        assert_eq!(connection.bind(&ada.dn, empty).await.unwrap(), Err(BindRefusal::Password));
    }
    assert_eq!(controller.state().binds.len(), 1, "only our own account has bound");
    assert_eq!(connection.bind(&ada.dn, PASSWORD).await.unwrap(), Ok(()));
}

#[tokio::test]
async fn a_search_goes_beyond_the_page_limit_follows_no_referral_and_never_ends_early_in_silence() {
    let controller =
        Controller::start((0..1_201).map(|n| Object::person(&format!("u{n}"), 2_000 + n)).collect()).await;
    let other = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    other.set_nonblocking(true).unwrap();
    controller.state().referral = Some(format!("ldaps://{}", other.local_addr().unwrap()));
    let mut connection = connect(&controller).await;
    assert_eq!(count(&mut connection).await.unwrap(), 1_201);
    assert!(other.accept().is_err(), "the referral was followed");
    assert!(connection.find(Search::new(BASE, PEOPLE, &["objectSid"])).await.is_err());
    controller.state().fails_after = Some(1_000);
    assert!(matches!(count(&mut connection).await, Err(DirectoryError::Down(_))));
}

#[tokio::test]
async fn a_frozen_controller_is_left_for_the_next_one_which_is_then_preferred() {
    let (first, second) = (Controller::start(Vec::new()).await, Controller::start(Vec::new()).await);
    let directory = both(&first, &second);
    first.state().is_frozen = true;
    assert_eq!(directory.connect().await.unwrap().controller, second.settings().controllers[0]);
    first.state().is_frozen = false;
    assert_eq!(directory.connect().await.unwrap().controller, second.settings().controllers[0]);
    assert!(directory.check().await.1.is_empty());
    assert_eq!(directory.connect().await.unwrap().controller, first.settings().controllers[0]);
}

#[tokio::test]
async fn a_controller_that_never_begins_tls_is_down() {
    let (controller, silent) =
        (Controller::start(Vec::new()).await, TcpListener::bind("127.0.0.1:0").await.unwrap());
    let controllers = vec![format!("ldaps://{}", silent.local_addr().unwrap())];
    let problems =
        Directory::new(&DirectorySettings { controllers, ..controller.settings() }).unwrap().check().await.1;
    assert!(problems[0].to_string().contains("did not respond within"));
}

#[tokio::test]
async fn our_own_wrong_password_is_sent_once_and_a_new_one_works_at_once() {
    let (first, second) = (Controller::start(Vec::new()).await, Controller::start(Vec::new()).await);
    let (directory, file) = (both(&first, &second), first.settings().password_file);
    std::fs::write(&file, "old").unwrap();
    for _ in 0..3 {
        assert!(matches!(directory.connect().await, Err(DirectoryError::Credentials(..))));
        assert_eq!(directory.check().await.1.len(), 1);
    }
    assert_eq!((first.state().binds.len(), second.state().binds.len()), (1, 0));
    std::fs::File::open(&file).unwrap().set_modified(std::time::UNIX_EPOCH).unwrap();
    assert_eq!(
        (directory.check().await.1.len(), first.state().binds.len()),
        (1, 2),
        "a touched file is tried again"
    );
    std::fs::write(&file, PASSWORD).unwrap();
    assert!(directory.check().await.1.is_empty());
}

#[tokio::test]
async fn an_entry_gives_the_state_and_the_names_of_its_account() {
    let controller = Controller::start(vec![
        Object::person("ada", 65),
        Object::person("gone", 1002)
            .replacing("userAccountControl", "514")
            .replacing("userPrincipalName", "ada@CORP"),
        Object::person("late", 1003).replacing("accountExpires", "130000000000000000"),
        Object::person("never", 1004).replacing("accountExpires", "0"),
    ])
    .await;
    let mut connection = connect(&controller).await;
    let found = connection.find(Search::new(BASE, PEOPLE, &PERSON_ATTRIBUTES)).await.unwrap();
    let states: Vec<_> = found.iter().filter_map(|entry| entry.state(Timestamp(1_700_000_000_000))).collect();
    assert_eq!(
        states,
        [AccountState::Enabled, AccountState::Disabled, AccountState::Expired, AccountState::Enabled]
    );
    let names =
        |entry: &Entry| entry.names(&connection.domain).into_iter().map(String::from).collect::<Vec<_>>();
    // The bytes of this SID are valid UTF-8.
    assert_eq!(names(&found[0]), [r"CORP\ada", r"corp.example\ada", r"SID\S-1-5-21-1-2-3-65"]);
    assert_eq!(names(&found[1]), [r"CORP\gone", r"SID\S-1-5-21-1-2-3-1002"]);
    assert_eq!(sid_text(&mock::sid(1)[..20]), None);
}

#[tokio::test]
async fn a_name_is_found_in_each_spelling_and_typed_text_stays_text() {
    let controller = Controller::start(vec![
        Object::person("ada", 1001).replacing("userPrincipalName", "ada.lovelace@mail.example"),
        Object::person("jürgen", 1002),
        Object::person("PC-1$", 1003).replacing("sAMAccountType", "805306369"),
    ])
    .await;
    let (mut connection, groups) = (connect(&controller).await, BTreeMap::new());
    for (typed, rid) in [
        ("ada", "1001"),
        (r" corp\ADA ", "1001"),
        (r"corp.example\ada", "1001"),
        ("ada@corp.example", "1001"),
        ("Ada.Lovelace@mail.example", "1001"),
        ("ju\u{308}rgen", "1002"),
    ] {
        assert!(connection.member(typed, &groups).await.unwrap().unwrap().sid.ends_with(rid), "{typed}");
    }
    for typed in [
        "",
        "*",
        "a*",
        "ada)(objectClass=*",
        r"CORP\\61da",
        "ada\0",
        r"LAB\ada",
        "ada@mail.example",
        r"CORP\",
        "PC-1$",
    ] {
        assert!(connection.member(typed, &groups).await.unwrap().is_none(), "{typed}");
    }
}

#[tokio::test]
async fn groups_give_roles_by_name_or_sid_and_limit_a_desk() {
    let member_of = |name, rid, groups: &[u32]| {
        groups
            .iter()
            .fold(Object::person(name, rid), |person, group| person.with("tokenGroups", mock::sid(*group)))
    };
    let controller = Controller::start(vec![
        Object::group("Domain Users", 513),
        Object::group("Desk (all)", 1100),
        Object::group("Desk-Berlin", 1101),
        Object::group("Desk-Paris", 1102),
        Object::group("Desk-a b", 1103),
        member_of("ada", 1001, &[1101, 1103]),
        member_of("bo", 1002, &[1100, 1102, 1200]),
        member_of("cy", 1003, &[1103]),
    ])
    .await;
    let groups = [
        (Role::Helpdesk, vec!["desk (ALL)", "Desk-{group}"]),
        (Role::Auditor, vec!["S-1-5-21-1-2-3-1200", "Desk*"]),
        (Role::SelfService, vec![r"CORP\Domain Users"]),
    ];
    let groups = groups
        .into_iter()
        .map(|(role, names)| (role, names.into_iter().map(str::to_owned).collect()))
        .collect();
    let mut connection = connect(&controller).await;
    for (name, expected) in [
        ("ada", "helpdesk:berlin self-service:"),
        ("bo", "auditor: helpdesk: self-service:"),
        ("cy", "self-service:"),
    ] {
        let member = connection.member(name, &groups).await.unwrap().unwrap();
        let mut roles: Vec<String> = member
            .roles
            .iter()
            .map(|(role, scope)| format!("{role}:{}", scope.groups().collect::<String>()))
            .collect();
        roles.sort();
        assert_eq!(roles.join(" "), expected);
        assert_eq!(Vec::from_iter(member.unknown_groups), ["Desk*"]);
    }
}

#[tokio::test]
async fn the_restrictions_of_an_account_are_found_without_its_password() {
    // 1970 began on a Thursday, whose first hour is the lowest bit of the thirteenth byte.
    let only_that_hour = [&[0; 12][..], &[1], &[0; 8]].concat();
    let computed = "msDS-User-Account-Control-Computed";
    let ada = || Object::person("ada", 1_001);
    for (account, hour, expected) in [
        (ada().with(computed, "0"), 0, None),
        (ada().with(computed, "16"), 0, Some("locked")),
        (ada().with(computed, "8388608"), 0, Some("password has expired")),
        (ada().replacing("userAccountControl", "262656"), 0, Some("smart card")),
        (ada().with("tokenGroups", sid(525)), 0, Some("Protected Users")),
        (ada().with("tokenGroups", sid(1_525)), 0, None),
        (ada().with("userWorkstations", "PC-1,PC-2"), 0, Some("Log On To")),
        (ada().with("userWorkstations", "PC-1,DC1"), 0, None),
        (ada().with("logonHours", &only_that_hour), 7 * 24, None),
        (ada().with("logonHours", &only_that_hour), 1, Some("logon hours")),
    ] {
        let controller = Controller::start(vec![account]).await;
        let mut connection = connect(&controller).await;
        let member = connection.member("ada", &Default::default()).await.unwrap().unwrap();
        let found = connection.restriction(&member, Timestamp(hour * 3_600_000)).await.unwrap();
        assert_eq!(found.is_some(), expected.is_some(), "{found:?}");
        assert!(found.unwrap_or_default().contains(expected.unwrap_or_default()));
    }
}
