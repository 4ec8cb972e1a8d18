//! Splits the protocol into the two forms that are generated from it.
//!
//! A released struct, enum or server trait cannot gain a member. So `proto` leaves out everything whose comment has a
//! line that begins with [`MARK`]. `proto::latest` has those items, and a twin of everything that contains one. Twins have
//! the same numbers on the wire, so either form reads the other.

use std::collections::BTreeSet;

use prost_types::{FileDescriptorProto, FileDescriptorSet, MethodDescriptorProto};

/// As in `// Added in 0.3.0.`
const MARK: &str = "Added in ";
// The place of a comment is a path of field numbers of `descriptor.proto`, each followed by an index.
const MESSAGES: i32 = 4;
const ENUMS: i32 = 5;
const SERVICES: i32 = 6;
/// The fields, values or methods of those.
const MEMBERS: i32 = 2;

/// The protocol without its additions.
pub fn released(whole: &FileDescriptorSet) -> FileDescriptorSet {
    let mut released = whole.clone();
    for file in &mut released.file {
        for path in additions(file).iter().rev() {
            match path[..] {
                [MESSAGES, at] => remove(&mut file.message_type, at),
                [ENUMS, at] => remove(&mut file.enum_type, at),
                [SERVICES, at] => remove(&mut file.service, at),
                [MESSAGES, of, MEMBERS, at] => remove(&mut file.message_type[of as usize].field, at),
                [ENUMS, of, MEMBERS, at] => remove(&mut file.enum_type[of as usize].value, at),
                [SERVICES, of, MEMBERS, at] => remove(&mut file.service[of as usize].method, at),
                _ => panic!("{}: only a top-level item or its member can be marked as added", file.name()),
            }
        }
    }
    released
}

/// The protocol with only those services that differ from the released ones, and the names of the types that do not.
pub fn latest(whole: &FileDescriptorSet) -> (FileDescriptorSet, BTreeSet<String>) {
    let released = released(whole);
    let mut shared = BTreeSet::new();
    for (now, then) in whole.file.iter().zip(&released.file) {
        let messages = then.message_type.iter().filter(|own| now.message_type.contains(own));
        shared.extend(messages.map(|own| own.name().to_owned()));
        let enums = then.enum_type.iter().filter(|own| now.enum_type.contains(own));
        shared.extend(enums.map(|own| own.name().to_owned()));
    }
    while let Some(container) = whole.file.iter().flat_map(|file| &file.message_type).find(|message| {
        let mut fields = message.nested_type.iter().chain([*message]).flat_map(|part| &part.field);
        shared.contains(message.name()) && fields.any(|field| differs(&shared, field.type_name()))
    }) {
        shared.remove(container.name());
    }
    let has_twin = |call: &MethodDescriptorProto| {
        differs(&shared, call.input_type()) || differs(&shared, call.output_type())
    };
    let mut latest = whole.clone();
    for (now, then) in latest.file.iter_mut().zip(&released.file) {
        now.service.retain(|service| !then.service.contains(service) || service.method.iter().any(has_twin));
    }
    (latest, shared)
}

/// Whether the type with this full name has a twin. A scalar has no name.
fn differs(shared: &BTreeSet<String>, full_name: &str) -> bool {
    let name = full_name.strip_prefix(super::PACKAGE).and_then(|name| name.split('.').next());
    name.is_some_and(|name| !shared.contains(name))
}

fn additions(file: &FileDescriptorProto) -> BTreeSet<Vec<i32>> {
    let places = file.source_code_info.iter().flat_map(|info| &info.location);
    let is_marked = |comment: &str| comment.lines().any(|line| line.trim_start().starts_with(MARK));
    places.filter(|place| is_marked(place.leading_comments())).map(|place| place.path.clone()).collect()
}

/// Comments are found by index, so removing any other than the last item would shift them.
fn remove<T: std::fmt::Debug>(items: &mut Vec<T>, at: i32) {
    let item = items.remove(at as usize);
    assert_eq!(items.len(), at as usize, "an addition must come after the released items: {item:?}");
}
