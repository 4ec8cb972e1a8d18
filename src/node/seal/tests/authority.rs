//! The roots in the keyring.

use crate::seal::{Keyring, NodeKey};

fn with_ca() -> Keyring {
    Keyring::generate().unwrap().with_authority(&"acme".parse().unwrap()).unwrap()
}

#[test]
fn only_its_own_offline_identity_opens_a_root() {
    let [node, first, second] = [(); 3].map(|()| NodeKey::generate());
    let all = [&node, &first, &second].map(NodeKey::recipient);
    let warning = |keyring: &Keyring, identity| {
        Keyring::open(&keyring.seal_to(&all).unwrap(), identity).unwrap().root_warning()
    };
    let released = with_ca();
    assert!(warning(&released, &first).unwrap().contains("no root CA key yet"));
    let (rooted, _) = released.with_roots(&all[1..2]).unwrap();
    assert_eq!(rooted.lacking_roots(&all[1..]), [&all[2]]);
    assert_eq!(warning(&rooted.rotated().unwrap(), &first), None);
    for other in [&node, &second] {
        assert!(warning(&rooted, other).unwrap().contains("cannot decrypt the cluster's root CA key"));
    }
    assert_eq!(warning(&rooted.with_roots(&all[1..]).unwrap().0, &second), None);
}

#[test]
fn the_version_of_the_ca_grows_exactly_when_clients_must_learn_something() {
    let released = with_ca().rotated().unwrap();
    let (rooted, _) = released.with_roots(&[NodeKey::generate().recipient()]).unwrap();
    let same = rooted.with_new_data_key().unwrap().with_new_data_key().unwrap();
    let changed = same.rotated().unwrap();
    let restored = changed.restored(&[]).unwrap();
    assert_eq!(
        [&released, &rooted, &same, &changed, &restored].map(Keyring::authority_version),
        [2, 3, 3, 4, 5]
    );
    assert_eq!(same.authority().unwrap().certificate(), released.authority().unwrap().certificate());
}

#[test]
fn a_keyring_with_roots_is_read_whole_or_not_at_all() {
    let (keyring, _) = with_ca().with_roots(&[NodeKey::generate().recipient()]).unwrap();
    let bytes = keyring.encode();
    assert_eq!((bytes[0], &*Keyring::decode(&bytes).unwrap().encode()), (4, &*bytes));
    assert!((0..bytes.len()).all(|end| Keyring::decode(&bytes[..end]).is_err()));
}
