//! Accounts at the identity provider, and the names of a person.

use strongroom_domain::import_log::ImportOutcome;
use strongroom_domain::people::{Person, sessions};
use strongroom_domain::trail::AuditRecord;
use strongroom_domain::{state, testing};

use super::*;

const UPN: &str = "ada@corp.example";
const SID: &str = "S-1-5-21-1-2-3-1001";

impl Fleet {
    pub(super) fn release(&mut self, name: &str, keeps_machines: bool) -> Reply {
        self.try_as_officer(AccessAction::ReleasePerson { name: user(name), keeps_machines })
    }

    /// Whether each row is accepted.
    fn import_people(&mut self, rows: &[&[&str]]) -> Vec<bool> {
        let people = rows.iter().map(|names| names.iter().copied().map(user).collect()).collect();
        let reply = self
            .try_to(&caller(Role::Importer, "import"), Action::Access(AccessAction::ImportPeople(people)));
        let Reply::PeopleImported(outcomes) = reply else { panic!("{reply:?}") };
        outcomes.iter().map(|outcome| !matches!(outcome, ImportOutcome::Refused(_))).collect()
    }

    fn acts_as(&self, name: &str) -> UserName {
        Person::named(&self.replica.state, &user(name)).unwrap().unwrap().binding.unwrap().name
    }
}

#[test]
fn a_successor_is_refused_until_the_name_is_released_and_then_gets_nothing_of_the_leaver() {
    let (mut fleet, laptop) = (Fleet::new(), named("PC-1"));
    fleet.escrow_for(&laptop, 1, ADA);
    assert!(fleet.signs_in("leaver", &[UPN, ADA]) && !fleet.signs_in("successor", &[UPN, ADA]));
    assert_eq!((fleet.gets(UPN), fleet.release(UPN, false)), (vec![1], Reply::Done));
    assert!(fleet.signs_in("successor", &[UPN, ADA]));
    // The laptop in the drawer, and a stale directory, still name the leaver.
    fleet.sign_ins(&laptop, &[ADA], &[1]);
    fleet.import_users("PC-1", &[ADA]);
    fleet.escrow_for(&named("PC-2"), 2, ADA);
    assert_eq!(fleet.gets(UPN), [2]);
    assert!(sessions::session_generation(&fleet.replica.state, "ada").unwrap() > 0);
}

#[test]
fn the_same_person_with_a_new_account_keeps_the_machines() {
    let mut fleet = Fleet::new();
    fleet.escrow_for(&named("PC-1"), 1, UPN);
    assert!(fleet.signs_in("old", &[UPN]));
    fleet.release(UPN, true);
    assert!(fleet.signs_in("new", &[UPN]) && !fleet.signs_in("old", &[UPN]));
    assert_eq!(fleet.gets(UPN), [1]);
}

#[test]
fn a_name_on_many_machines_is_released_in_steps() {
    let mut fleet = Fleet::new();
    (0..300).for_each(|number| fleet.import_users(&format!("PC-{number}"), &[ADA]));
    assert_eq!([fleet.release(ADA, false), fleet.release(ADA, false)], [Reply::Unfinished, Reply::Done]);
    assert_eq!(fleet.replica.state.count_terms(state::terms::TermKind::User), 0);
    assert!(matches!(fleet.release(ADA, false), Reply::Refused(_)));
}

#[test]
fn a_renamed_account_has_its_new_name_in_the_other_domain_too() {
    let (mut fleet, renamed) = (Fleet::new(), "ada.new@corp.example");
    fleet.set_policy(r#"{"domains": {"corp.example": "CORP"}}"#);
    assert!(fleet.signs_in("1", &[UPN]) && fleet.signs_in("1", &[renamed]));
    fleet.escrow_for(&named("PC-1"), 1, r"CORP\ada.new");
    assert_eq!(fleet.gets(renamed), [1]);
}

#[test]
fn a_renamed_account_stays_one_person_and_gets_nothing_of_the_next_holder_of_its_old_name() {
    let (mut fleet, renamed) = (Fleet::new(), "ada.new@corp.example");
    fleet.escrow_for(&named("PC-1"), 1, UPN);
    assert!(fleet.signs_in("1", &[UPN]) && fleet.signs_in("1", &[renamed]) && !fleet.signs_in("2", &[UPN]));
    fleet.escrow_for(&named("PC-2"), 2, renamed);
    fleet.escrow_for(&named("PC-3"), 3, UPN);
    assert_eq!(
        (fleet.acts_as(renamed), fleet.gets(UPN), fleet.gets(renamed)),
        (user(UPN), vec![1, 2], vec![1, 2])
    );
    fleet.release(UPN, false);
    assert!(fleet.signs_in("2", &[UPN]) && !fleet.signs_in("2", &[renamed]));
    assert_eq!(
        (fleet.acts_as(renamed), fleet.gets(UPN), fleet.gets(renamed)),
        (user(renamed), vec![], vec![2])
    );
}

#[test]
fn an_address_that_looks_like_the_windows_name_of_another_gets_nothing() {
    for is_by_claim in [true, false] {
        let (mut fleet, owner) = (Fleet::new(), ["first.last@corp.example", ADA]);
        fleet.set_policy(r#"{"domains": {"corp.example": "CORP"}}"#);
        fleet.escrow_for(&named("PC-1"), 1, ADA);
        fleet.escrow_for(&named("PC-2"), 2, r"CORP\first.last");
        assert!(if is_by_claim { fleet.signs_in("1", &owner) } else { fleet.import_people(&[&owner])[0] });
        assert!(fleet.signs_in("2", &[UPN]));
        assert_eq!((fleet.gets(owner[0]), fleet.gets(UPN)), (vec![1], vec![]));
    }
}

#[test]
fn the_owner_of_an_entra_joined_pc_gets_the_key_and_a_removal_takes_all_names() {
    let (mut fleet, display) = (Fleet::new(), r"AzureAD\Zoë O'Neill");
    fleet.escrow_for(&named("PC-1"), 1, display);
    fleet.escrow_for(&named("PC-1"), 1, SID);
    assert_eq!(fleet.import_people(&[&["zoë.o'neill@corp.example", display, SID]]), [true]);
    assert_eq!(fleet.gets("Zoë.O'Neill@corp.example"), [1]);
    fleet.change("PC-1", MachineChange::RemoveUser(user("zoë.o'neill@corp.example")));
    assert_eq!(fleet.access("PC-1").current().count(), 0);
}

#[test]
fn a_table_corrects_its_own_rows_and_gives_nobody_the_name_of_another() {
    let (mut fleet, bens) = (Fleet::new(), "ben@corp.example");
    fleet.escrow_for(&named("PC-1"), 1, ADA);
    assert_eq!(fleet.import_people(&[&[UPN, BEN], &[bens, ADA]]), [true, true]);
    let corrected: [&[&str]; 2] = [&[UPN, ADA, SID], &[bens, BEN]];
    assert_eq!(
        [fleet.import_people(&corrected), fleet.import_people(&corrected)],
        [[false, true], [true, true]]
    );
    assert_eq!((fleet.gets(UPN), fleet.gets(bens)), (vec![1], vec![]));
    // Another Windows account with her names is a successor, although she has never signed in.
    let successor = [UPN, ADA, "S-1-5-21-1-2-3-2002"];
    assert!(!fleet.import_people(&[&successor])[0] && !fleet.signs_in("2", &successor));
    assert!(fleet.signs_in("1", &[UPN, SID]));
}

#[test]
fn records_carry_the_subject_and_wider_names_and_verify_as_text() {
    let mut fleet = Fleet::new();
    fleet.escrow(&named("PC-1"), 1, None);
    let (subject, Caller(plain, source)) =
        (Subject::new("https://login.corp.example", "a b").unwrap(), caller(Role::HelpdeskAdvanced, "lead"));
    for by in [
        Caller(plain, source.with(Credential::Account { subject, scope: Scope::ALL })),
        caller(Role::HelpdeskAdvanced, "o'neill"),
    ] {
        let Reply::Revealed(shown) = fleet.run(&by, reveal(1)) else { panic!() };
        let record = AuditRecord::after(&fleet.replica.state, shown.audit_sequence - 1, 1).unwrap().remove(0);
        let text = record.line();
        let fields: serde_json::Value = serde_json::from_str(&text).unwrap();
        assert_eq!(
            (&fields["address"], &fields["subject"]),
            (&"192.0.2.7".into(), &serde_json::json!(by.1.subject()))
        );
        assert!(AuditRecord::from_line(&text) == Ok((record.clone(), record.hash())));
        assert!(testing::is_hashed_as_text(&record));
    }
}

/// The names under which a Windows agent reports one user.
const ADA_ON_WINDOWS: [&str; 3] =
    [r"SID\S-1-5-21-1004336348-1177238915-682003330-1001", r"corp.example\ada.l", r"CORP\ada"];
const BEN_ON_WINDOWS: [&str; 3] =
    [r"SID\S-1-12-1-1943430372-1249052806-2496021943-3034400218", r"corp.example\ben", r"AzureAD\BenB"];

impl Fleet {
    /// A PC with key 1, at which these users have signed in on several days.
    fn windows_pc(users: &[[&str; 3]]) -> Self {
        let mut fleet = Self::new();
        fleet.escrow(&named("PC-1"), 1, None);
        for _ in 0..=SIGN_IN_DAYS {
            fleet.wait(1);
            users.iter().for_each(|names| fleet.report(&named("PC-1"), names, &[1]));
        }
        fleet
    }

    /// How many of `names` get key 1.
    fn names_with_key(&self, names: [&str; 3]) -> usize {
        names.into_iter().filter(|name| self.gets(name) == [1]).count()
    }
}

#[test]
fn the_three_names_of_a_windows_user_stay_and_lapse_together() {
    let mut fleet = Fleet::windows_pc(&[ADA_ON_WINDOWS]);
    fleet.wait(100);
    assert_eq!(fleet.names_with_key(ADA_ON_WINDOWS), 3, "no name is the next user of another");
    let mut fleet = Fleet::windows_pc(&[ADA_ON_WINDOWS, BEN_ON_WINDOWS]);
    assert_eq!([ADA_ON_WINDOWS, BEN_ON_WINDOWS].map(|names| fleet.names_with_key(names)), [3, 3]);
    fleet.wait(1);
    fleet.sign_ins(&named("PC-1"), &BEN_ON_WINDOWS, &[1]);
    assert_eq!([ADA_ON_WINDOWS, BEN_ON_WINDOWS].map(|names| fleet.names_with_key(names)), [0, 3]);
}

#[test]
fn a_removal_or_a_release_ends_all_names_of_a_windows_user() {
    for (name, is_release) in ADA_ON_WINDOWS.into_iter().flat_map(|name| [(name, false), (name, true)]) {
        let mut fleet = Fleet::windows_pc(&[BEN_ON_WINDOWS, ADA_ON_WINDOWS]);
        if is_release {
            assert_eq!(fleet.release(name, false), Reply::Done);
        } else {
            fleet.change("PC-1", MachineChange::RemoveUser(user(name)));
        }
        fleet.sign_ins(&named("PC-1"), &ADA_ON_WINDOWS, &[1]);
        assert_eq!(
            [ADA_ON_WINDOWS, BEN_ON_WINDOWS].map(|names| fleet.names_with_key(names)),
            [0, 3],
            "{name}"
        );
    }
}

#[test]
fn a_removal_leaves_the_other_people_of_a_report() {
    let mut fleet = Fleet::windows_pc(&[[ADA, BEN, THIEF]]);
    fleet.change("PC-1", MachineChange::RemoveUser(user(THIEF)));
    assert_eq!(fleet.names_with_key([ADA, BEN, THIEF]), 2);
}

#[test]
fn a_windows_name_with_a_space_counts_for_the_help_desk_and_once_it_is_linked() {
    const SPACED: &str = r"CORP\Ada Lovelace";
    let mut fleet = Fleet::windows_pc(&[]);
    fleet.sign_ins(&named("PC-1"), &[SPACED], &[1]);
    let decision = fleet.decide(&identity(Role::Helpdesk, "desk"), Some(&user(SPACED)), 1);
    assert!(!matches!(decision, Disclosure::Denied { .. }), "{decision:?}");
    assert_eq!(fleet.gets(UPN), NOTHING);
    assert!(fleet.signs_in("1", &[UPN, SPACED]));
    assert_eq!(fleet.gets(UPN), [1]);
}
