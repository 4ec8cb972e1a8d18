//! The ids of the recovery keys of many machines.

use strongroom_values::ids::KeyId;
use uuid::Builder;

/// The id of a recovery key of machine `n`. `volume` is 0 or 1; 2 stands for a key that was never in escrow.
/// The ids are spread over the key space, like those of protectors.
pub fn key(n: u64, volume: u64) -> KeyId {
    let number = u128::from(n * 3 + volume + 1);
    // An odd factor, so that no two results are equal.
    let spread = number.wrapping_mul(0x0b4f_6c1d_93a7_e825_d16b_38f9_24c7_5ea3);
    KeyId(Builder::from_random_bytes(spread.to_be_bytes()).into_uuid())
}
