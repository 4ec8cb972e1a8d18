//! Proves at compile time that the client accepts the largest responses that the rules allow.

use strongroom_domain::approvals::request::REQUESTS_MAX;
use strongroom_domain::computers::USERS_PER_MACHINE_MAX;
use strongroom_domain::policy::document::POLICY_MAX_BYTES;
use strongroom_domain::reveals::many::PAGE_KEYS_MAX;
use strongroom_domain::search::find::FIND_LIMIT_MAX;
use strongroom_protocol::metadata::LARGE_RESPONSE_MAX_BYTES;
use strongroom_values::ids::USER_PART_MAX_BYTES;
use strongroom_values::secrets::SECRET_MAX_BYTES;

/// Largest response to a lookup: [`FIND_LIMIT_MAX`] keys, each with all users of its machine.
const FOUND_MAX_BYTES: usize =
    FIND_LIMIT_MAX * (KEY_MAX_BYTES + USERS_PER_MACHINE_MAX * (2 * USER_PART_MAX_BYTES + USER_FRAME_BYTES));
/// Bytes of a found key without its users, with room for fields of newer releases.
const KEY_MAX_BYTES: usize = 2_048;
/// Bytes of a user name besides its two parts: the backslash, the field's tag and the length.
const USER_FRAME_BYTES: usize = 4;
/// Largest response to a search: as many machines as keys, and none is larger than a key with its users.
const SEARCH_MAX_BYTES: usize = 2 * FOUND_MAX_BYTES;
/// Largest page of revealed keys: each key has the longest secret, and its other fields.
const PAGE_MAX_BYTES: usize = PAGE_KEYS_MAX * (SECRET_MAX_BYTES + 2_048);
/// Largest queue: each request may replace one whole policy with another, and names the path of each setting.
const QUEUE_MAX_BYTES: usize = REQUESTS_MAX * 4 * POLICY_MAX_BYTES;

const _: () = assert!(
    SEARCH_MAX_BYTES <= LARGE_RESPONSE_MAX_BYTES
        && PAGE_MAX_BYTES <= LARGE_RESPONSE_MAX_BYTES
        && QUEUE_MAX_BYTES <= LARGE_RESPONSE_MAX_BYTES
);
