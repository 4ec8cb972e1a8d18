//! How a caller proves its identity, and which computers its role may access.
//!
//! | module | contents |
//! |---|---|
//! | [`enrolment`] | devices, which get a certificate in exchange for an enrolment key or a computer certificate |
//! | [`invitations`] | people and nodes, which get a certificate in exchange for a token |
//! | [`setup`] | recognises the administrator's profile that `strongroom setup` creates |
//! | [`revocation`] | the certificate revocation lists of external CAs |
//! | [`scope`] | the groups of computers that a help desk is limited to |
//! | [`source`] | the origin and the credential of a request, accounts at an identity provider, and portal sessions |

pub mod enrolment;
pub mod invitations;
pub mod revocation;
pub mod scope;
pub mod setup;
pub mod source;
