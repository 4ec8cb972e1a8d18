//! How a restored cluster catches up with the changes of the CA that it has lost.
//!
//! A restore inherits the CA of its backup, so clients would trust the nodes again that were removed after that. An old node or
//! a later backup shows the *descent* of its CA. If that leads to the inherited CA, it takes its place. This only takes trust
//! away: whoever could sign the later CA was trusted before.

use prost::Message as _;
use strongroom_values::ids::{Identity, Role};

use super::cluster::ClusterAuthority;
use super::roots::{ENDORSEMENTS_MAX, leads_to};
use crate::tls::{CertificateFacts, DeviceKey, TlsError};

/// Largest descent, in bytes: twice what the most CAs and endorsements take.
const DESCENT_MAX_BYTES: usize = 48 * 1024;
/// Most withdrawn names that one descent adds. Old nodes may hand over eight descents, which then cannot fill the list.
const NAMES_TAKEN_MAX: usize = 6;

/// A CA, and the proof that it follows its former ones. Nothing in it is secret.
#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct Descent {
    #[prost(bytes = "vec", tag = "1")]
    authority: Vec<u8>,
    /// A certificate of that CA for a key that nobody has kept, and the links to the former CAs.
    #[prost(bytes = "vec", repeated, tag = "2")]
    chain: Vec<Vec<u8>>,
    /// The names of the endorsements that it has withdrawn.
    #[prost(string, repeated, tag = "3")]
    withdrawn: Vec<String>,
}

impl ClusterAuthority {
    /// The certificate and the descent of the last CA that has withdrawn a former one. A restore withdraws none.
    pub fn descent(&self) -> Result<Option<[Vec<u8>; 2]>, TlsError> {
        let descent = match (&self.extension.descent, &self.extension.inherited) {
            (Some(taken), _) => taken.clone(),
            (None, Some(inherited)) => {
                let count =
                    self.keys().position(|key| key.certificate == *inherited).map_or(0, |place| place + 1);
                let mut extension = self.extension.clone();
                extension.inherited = None;
                let before = Self::of_parts(self.keys().take(count).cloned().collect(), extension);
                return before.map_or(Ok(None), |before| before.descent());
            }
            (None, None) if self.keys().count() == 1 => return Ok(None),
            (None, None) => {
                let node = Identity { cluster: self.cluster.clone(), role: Role::Node, name: "1".to_owned() };
                Descent {
                    authority: self.certificate().to_vec(),
                    chain: self.issue(node, &[], &DeviceKey::generate()?.public()?)?,
                    withdrawn: self.extension.withdrawn.clone(),
                }
            }
        };
        Ok(Some([descent.authority.clone(), descent.encode_to_vec()]))
    }

    /// This CA after it has seen a [descent](ClusterAuthority::descent) from a lost history; `None` if that is malformed, or
    /// says nothing new.
    pub fn inherit(&self, descent: &[u8]) -> Result<Option<Self>, TlsError> {
        let shown = Descent::decode(descent).ok().filter(|_| descent.len() <= DESCENT_MAX_BYTES);
        let shown = shown.filter(|shown| self.version().is_some() && self.is_of_another_history(shown));
        let Some(shown) = shown else { return Ok(None) };
        let leads = |descent: &Descent, to: &Vec<u8>| leads_to(&descent.chain, std::slice::from_ref(to));
        let of_backup =
            |taken| self.keys().map(|key| &key.certificate).filter(|own| leads(taken, own)).last();
        let mut next = self.with_withdrawn(&shown);
        match (&self.extension.inherited, &self.extension.descent) {
            (Some(inherited), taken)
                if leads(&shown, inherited)
                    && taken.as_ref().is_none_or(|taken| !leads(taken, &shown.authority)) =>
            {
                (next.extension.inherited, next.extension.descent) =
                    (Some(shown.authority.clone()), Some(shown));
            }
            // Two lines from the CA of the backup. One may be that of a removed node, and nothing tells which.
            (_, Some(taken))
                if !leads(taken, &shown.authority)
                    && of_backup(taken).is_some_and(|own| leads(&shown, own)) =>
            {
                return next.changed().map(Some);
            }
            _ if next.extension.withdrawn == self.extension.withdrawn => return Ok(None),
            _ => {}
        }
        next.count_on(0);
        next.certify_roots()?;
        Ok(Some(next))
    }

    /// The inherited CA, if it is none of the cluster's own.
    pub fn later_inherited(&self) -> Option<&[u8]> {
        self.extension.descent.as_ref().map(|descent| descent.authority.as_slice())
    }

    fn is_of_another_history(&self, Descent { authority, chain, .. }: &Descent) -> bool {
        let cluster = CertificateFacts::parse(authority).ok().and_then(|facts| super::cluster_of(&facts));
        cluster.as_ref() == Some(&self.cluster)
            && chain.get(..1).is_some_and(|own| leads_to(own, std::slice::from_ref(authority)))
            && self.keys().all(|key| key.certificate != *authority)
    }

    fn with_withdrawn(&self, shown: &Descent) -> Self {
        let mut next = self.clone();
        let extension = &mut next.extension;
        // The last endorsement is this cluster's own.
        let own = extension.endorsement.as_ref().and(extension.endorsed.last().cloned());
        let last = shown.withdrawn.iter().rev().take(NAMES_TAKEN_MAX);
        for name in last.filter(|name| is_endorsement(name) && Some(*name) != own.as_ref()) {
            if extension.withdrawn.len() < ENDORSEMENTS_MAX && !extension.withdrawn.contains(name) {
                // The first are dropped first, so a forged list pushes out no name that this cluster has withdrawn.
                extension.withdrawn.insert(0, name.clone());
            }
        }
        next
    }
}

/// A shorter name would exclude every endorsement, any other might exclude the hosts, and capitals would
/// hide this cluster's own.
fn is_endorsement(name: &str) -> bool {
    let tag = name.strip_suffix(super::roots::ENDORSEMENT_DOMAIN);
    tag.is_some_and(|tag| {
        tag.len() == 16 && tag.bytes().all(|digit| matches!(digit, b'0'..=b'9' | b'a'..=b'f'))
    })
}

#[cfg(test)]
mod tests {
    use super::super::roots::ENDORSEMENT_DOMAIN;
    use super::*;

    #[test]
    fn a_forged_list_pushes_out_no_withdrawn_endorsement() {
        let name = |number: usize| format!("{number:016x}{ENDORSEMENT_DOMAIN}");
        let mut backup = ClusterAuthority::generate("acme".parse().unwrap()).unwrap();
        backup.count_on(0);
        backup.extension.withdrawn.push(name(1_000));
        let mut forged = backup.changed().unwrap();
        forged.extension.withdrawn = (0..100).map(name).chain([name(0xabc).replace("abc", "ABC")]).collect();
        let mut cluster = backup.restored(None, &[], 0).unwrap();
        cluster.extension.endorsed.push(name(2_000));
        let narrowed = cluster.inherit(&forged.descent().unwrap().unwrap()[1]).unwrap().unwrap();
        assert!(narrowed.extension.withdrawn.iter().all(|name| !name.contains("ABC")));
        assert_eq!(narrowed.extension.withdrawn.len(), NAMES_TAKEN_MAX);
        assert!(narrowed.changed().unwrap().extension.withdrawn.ends_with(&[name(1_000), name(2_000)]));
    }
}
