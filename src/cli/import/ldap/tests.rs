//! The directory as a source, against a mock.

use strongroom_directory::mock::{BASE, Controller, Object};
use strongroom_import::{ImportDefaults, ImportError, ImportRecord, ImportRow, rows};
use strongroom_values::secrets::bitlocker;

use super::*;

fn computer(name: &str, control: &str) -> Object {
    Object::new(&format!("CN={name},OU=Berlin,{BASE}"))
        .with("objectClass", "computer")
        .with("userAccountControl", control)
}

/// A key whose password is hidden.
fn key(computer: &str, number: u8) -> Object {
    let name = format!(r"CN=2026-04-20T09:12:33\+02:00{{A1000001-0000-4000-8000-{number:012}}}");
    Object::new(&format!("{name},CN={computer},OU=Berlin,{BASE}"))
        .with("objectClass", "msFVE-RecoveryInformation")
}

fn directory(controller: &Controller) -> Arc<Directory> {
    Arc::new(Directory::new(&controller.settings()).unwrap())
}

async fn exported(controller: &Controller, keeps_hidden: bool) -> Result<Vec<ImportRow>, ImportError> {
    let (export, outcome) = Export::start(directory(controller), keeps_hidden);
    let read = move || -> Result<Vec<ImportRow>, ImportError> {
        rows(ImportFormat::Ldif, export, None, ImportDefaults::default())?.collect()
    };
    let read = tokio::task::spawn_blocking(read).await.unwrap();
    assert_eq!(outcome.try_recv().unwrap().is_ok(), read.is_ok());
    read
}

#[tokio::test]
async fn computers_come_with_their_units_and_keys_beyond_the_limit_of_a_page() {
    let password = bitlocker::from_halves([7; 8]);
    let mut objects = vec![key("OLD-1", 1).with("msFVE-RecoveryPassword", password.expose()), key("PC-0", 2)];
    objects.extend((0..1_100).map(|number| computer(&format!("PC-{number}"), "4096")));
    objects.push(computer("OLD-1", "4098"));
    let controller = Controller::start(objects).await;
    let all = exported(&controller, false).await.unwrap();
    let (last, machines) = all.split_last().unwrap();
    assert_eq!(machines.len(), 1_101);
    assert!(machines.iter().all(|row| matches!(row.record, ImportRecord::Machine(_))));
    assert_eq!(machines[0].label.unit, "corp.example/Berlin");
    assert!(
        matches!(&last.record, ImportRecord::Key(key) if key.deposit.secret.expose() == password.expose())
    );
    assert_eq!(last.notes.is_retired, Some(true));
}

#[tokio::test]
async fn a_hidden_password_fails_only_the_verification() {
    let controller = Controller::start(vec![key("PC-1", 1)]).await;
    assert!(exported(&controller, false).await.unwrap().is_empty());
    assert!(matches!(exported(&controller, true).await.unwrap()[0].record, ImportRecord::Rejected(_)));
}

#[tokio::test]
async fn the_verification_finds_a_key_of_which_only_the_name_is_readable() {
    let name_only = |object: Object| Object { values: Vec::new(), ..object };
    let readable = key("PC-1", 1).with("msFVE-RecoveryPassword", bitlocker::from_halves([7; 8]).expose());
    let policy = Object::new(&format!("CN={{A1000001-0000-4000-8000-000000000009}},CN=Policies,{BASE}"));
    let controller = Controller::start(vec![readable, name_only(key("PC-2", 2)), name_only(policy)]).await;
    let all = exported(&controller, true).await.unwrap();
    assert!(matches!(&all[..], [_, ImportRow { record: ImportRecord::Rejected(_), .. }]));
    let (_export, outcome) = Export::start(directory(&controller), true);
    let seen = tokio::task::spawn_blocking(move || outcome.recv()).await.unwrap().unwrap().unwrap();
    assert_eq!(
        hidden_keys(&seen.hidden_at).message,
        "the account in the setting directory.user may not read 1 of the keys, on PC-2"
    );
}

#[tokio::test]
async fn an_answer_that_breaks_off_or_is_empty_is_an_error() {
    let controller = Controller::start(Vec::new()).await;
    assert!(read_people(&directory(&controller), now()).await.is_err());
    for number in 0..600 {
        let objects = [
            computer(&format!("PC-{number}"), "4096"),
            Object::person(&format!("u{number}"), 1_000 + number),
        ];
        controller.state().objects.extend(objects);
    }
    controller.state().fails_after = Some(500);
    assert!(read_people(&directory(&controller), now()).await.is_err());
    assert!(exported(&controller, false).await.is_err());
}

#[tokio::test]
async fn disabled_and_expired_accounts_are_not_enabled() {
    let controller = Controller::start(vec![
        Object::person("ada", 1_001),
        Object::person("ben", 1_002).replacing("userAccountControl", "514"),
        Object::person("cem", 1_003).replacing("accountExpires", "132000000000000000"),
    ])
    .await;
    let people = read_people(&directory(&controller), now()).await.unwrap().rows;
    assert_eq!(
        Vec::from_iter(people.iter().map(|(_, state)| state.clone().unwrap())),
        [AccountStatus::ENABLED, AccountStatus::DISABLED, AccountStatus::EXPIRED]
    );
    let ((_, names), _) = &people[0];
    let names = Vec::from_iter(names.iter().flatten().map(ToString::to_string));
    assert_eq!(names, [r"CORP\ada", r"corp.example\ada", r"SID\S-1-5-21-1-2-3-1001"]);
}

#[tokio::test]
async fn an_account_without_a_usable_row_or_a_readable_sid_does_not_look_deleted() {
    let hidden = Object::person("ben", 1_002).replacing("userAccountControl", "");
    let controller = Controller::start(vec![Object::person("service$", 1_001), hidden]).await;
    let sids = async || read_people(&directory(&controller), now()).await.unwrap().sids;
    assert_eq!(Vec::from_iter(sids().await.unwrap()), ["S-1-5-21-1-2-3-1001", "S-1-5-21-1-2-3-1002"]);
    controller.state().objects[1].values.retain(|(name, _)| name != "objectSid");
    assert_eq!(sids().await, None);
}
