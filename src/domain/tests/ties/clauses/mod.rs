//! A short test for each clause of the rule that `cases` does not show.

mod imports;
mod keys;
mod objects;
mod officers;
mod sign_ins;
mod suspension;

use strongroom_domain::callers::reason::{EndCause, Reason};
use strongroom_domain::callers::source::Credential;
use strongroom_domain::corrections::Correction;
use strongroom_domain::dispatch::Action;
use strongroom_domain::escrow::Escrow;
use strongroom_domain::testing::identity;
use strongroom_values::ids::{DeviceId, Role};
use strongroom_values::secrets::SecretKind;

use crate::cluster::*;
