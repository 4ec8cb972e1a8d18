//! One signature for the statements that a node makes at the same moment. A signature takes as long as a hundred
//! hashes, and all escrows of a log entry are answered together.
//!
//! The node signs the root of a hash tree. Each statement gets the hashes that lead from its leaf to the root:
//!
//! ```text
//! leaf   = SHA-256(0x00, the label and the fields of the statement, as a signature of its own would cover them)
//! parent = SHA-256(0x01, the smaller child, the greater child)
//! signed = the label "strongroom group v1", the root and the certificates
//! ```
//!
//! A hash without a neighbour moves up unchanged. The first byte keeps a parent from passing for a leaf. A proof tells
//! nothing about the other receipts of its group: each has a keyed fingerprint, which cannot be guessed.

use std::sync::{Arc, Mutex, OnceLock};

use aws_lc_rs::digest::{Context, SHA256};
use strongroom_util::mutex::lock;

use super::statement::{Signed, SignedBytes, Statement};
use crate::tls::{Tls, TlsError};

/// Most hashes in a proof.
pub(super) const PROOF_MAX_HASHES: usize = 8;
/// Most statements in a group. Further ones begin the next.
const GROUP_MAX: usize = 1 << PROOF_MAX_HASHES;
const LABEL: &[u8] = b"strongroom group v1";

/// A leaf of the tree, or a parent.
type TreeHash = [u8; 32];

/// Signs statements in groups. Clones share the open group.
#[derive(Clone, Default)]
pub struct GroupSigner {
    open: Arc<Mutex<Arc<SignatureGroup>>>,
}

#[derive(Default)]
struct SignatureGroup {
    leaves: Mutex<Vec<TreeHash>>,
    /// Made by the first member that asks for it. `None` if every member signs for itself.
    tree: OnceLock<Option<SignedTree>>,
}

struct SignedTree {
    /// The leaves first, the root last.
    levels: Vec<Vec<TreeHash>>,
    signature: Vec<u8>,
    certificates: Vec<Vec<u8>>,
}

impl GroupSigner {
    /// Signs a statement together with those of the other tasks that can run now. It waits for no timer and no other
    /// caller. A statement without company gets a signature of its own.
    ///
    /// # Errors
    /// As [`Signed::new`].
    pub async fn sign<T: Statement>(&self, statement: T, tls: &Tls) -> Result<Signed<T>, TlsError> {
        let (group, place) = self.join(leaf(&statement));
        tokio::task::yield_now().await;
        let Some(tree) = group.tree.get_or_init(|| SignedTree::new(self.close(&group), tls)) else {
            return Signed::new(statement, tls);
        };
        let (signature, certificates) = (tree.signature.clone(), tree.certificates.clone());
        Ok(Signed { statement, signature, certificates, proof: tree.proof(place) })
    }

    fn join(&self, leaf: TreeHash) -> (Arc<SignatureGroup>, usize) {
        let mut open = lock(&self.open);
        let group = open.clone();
        let mut leaves = lock(&group.leaves);
        leaves.push(leaf);
        let count = leaves.len();
        drop(leaves);
        if count == GROUP_MAX {
            *open = Arc::default();
        }
        (group, count - 1)
    }

    /// Takes the leaves of a group. Nobody joins it afterwards.
    fn close(&self, group: &Arc<SignatureGroup>) -> Vec<TreeHash> {
        let mut open = lock(&self.open);
        if Arc::ptr_eq(&open, group) {
            *open = Arc::default();
        }
        std::mem::take(&mut lock(&group.leaves))
    }
}

impl SignedTree {
    /// `None` for a single leaf, and if signing fails: then each member gets the error from its own attempt.
    fn new(leaves: Vec<TreeHash>, tls: &Tls) -> Option<Self> {
        let parents = |level: &Vec<TreeHash>| {
            let of_pair = |pair: &[TreeHash]| pair.get(1).map_or(pair[0], |other| parent(&pair[0], other));
            (level.len() > 1).then(|| level.chunks(2).map(of_pair).collect())
        };
        let levels: Vec<_> = std::iter::successors(Some(leaves), parents).collect();
        let [_, .., top] = &levels[..] else { return None };
        let (signature, certificates) = tls.sign(|certificates| root_bytes(&top[0], certificates)).ok()?;
        Some(Self { levels, signature, certificates })
    }

    fn proof(&self, place: usize) -> Vec<Vec<u8>> {
        let levels = self.levels.iter().enumerate();
        levels.filter_map(|(height, level)| Some(level.get((place >> height) ^ 1)?.to_vec())).collect()
    }
}

/// The bytes that were signed if `proof` is that of `statement`. `None` if it is malformed.
pub(super) fn signed_bytes<T: Statement>(
    statement: &T,
    proof: &[Vec<u8>],
    certificates: &[Vec<u8>],
) -> Option<Vec<u8>> {
    let step = |hash, other: &Vec<u8>| Some(parent(&hash, other[..].try_into().ok()?));
    let root = (proof.len() <= PROOF_MAX_HASHES).then_some(proof)?.iter().try_fold(leaf(statement), step)?;
    Some(root_bytes(&root, certificates))
}

fn root_bytes(root: &TreeHash, certificates: &[Vec<u8>]) -> Vec<u8> {
    let mut bytes = SignedBytes::labelled(LABEL);
    bytes.put(root);
    bytes.end_with(certificates)
}

fn leaf<T: Statement>(statement: &T) -> TreeHash {
    sha256(&[&[0], SignedBytes::of(statement).as_slice()])
}

fn parent(one: &TreeHash, other: &TreeHash) -> TreeHash {
    sha256(&[&[1], one.min(other), one.max(other)])
}

fn sha256(parts: &[&[u8]]) -> TreeHash {
    let mut context = Context::new(&SHA256);
    parts.iter().for_each(|part| context.update(part));
    context.finish().as_ref().try_into().expect("SHA-256 has 32 bytes")
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use futures_util::FutureExt as _;
    use strongroom_values::ids::Role;

    use super::*;
    use crate::proto;
    use crate::signed::receipt::tests::statement;
    use crate::signed::receipt::{EscrowStatement, Receipt};
    use crate::signed::statement::tests::trust;
    use crate::tls::testing::TestCa;

    fn numbered(index: usize, tls: &Tls) -> EscrowStatement {
        let (node, at) = (tls.identity(), crate::clock::now());
        EscrowStatement { index: index as u64, cluster_name: node.cluster.clone(), node, at, ..statement() }
    }

    /// Receipts of callers that all come before the first one goes on. Every `gone`-th leaves before that.
    async fn together(count: usize, gone: usize, tls: &Tls) -> Vec<Receipt> {
        let (signer, mut callers, mut receipts) = (GroupSigner::default(), Vec::new(), Vec::new());
        for index in 0..count {
            let mut caller = signer.sign(numbered(index, tls), tls).boxed();
            assert!((&mut caller).now_or_never().is_none());
            callers.extend((index % gone != gone - 1).then_some(caller));
        }
        for caller in callers {
            receipts.push(caller.await.unwrap().into());
        }
        receipts
    }

    #[tokio::test]
    async fn every_receipt_of_a_group_verifies_by_itself() {
        let ca = TestCa::new("acme");
        let (tls, trust) = (ca.tls(Role::Node, "1"), trust(&ca));
        for count in [1, 2, 3, 5, 6, 7, 8, 33, GROUP_MAX + 2] {
            let receipts = together(count, usize::MAX, &tls).await;
            let signatures: BTreeSet<_> = receipts.iter().map(|receipt| &receipt.signature).collect();
            assert_eq!(signatures.len(), count.div_ceil(GROUP_MAX));
            for receipt in receipts {
                let json = serde_json::to_value(&receipt).unwrap();
                assert_eq!(json.get("proof").is_none(), count == 1, "a lone receipt has the released form");
                let sent = Receipt::try_from(proto::Receipt::from(receipt)).unwrap();
                assert_eq!(serde_json::from_value::<Receipt>(json).unwrap(), sent);
                sent.verify(&trust).unwrap();
            }
        }
    }

    #[tokio::test]
    async fn callers_that_leave_hold_up_nobody() {
        let ca = TestCa::new("acme");
        let receipts = together(9, 2, &ca.tls(Role::Node, "1")).await;
        assert_eq!(receipts.iter().filter(|receipt| receipt.verify(&trust(&ca)).is_ok()).count(), 5);
    }

    #[tokio::test]
    async fn a_proof_holds_for_no_other_statement() {
        let ca = TestCa::new("acme");
        let receipts = together(4, usize::MAX, &ca.tls(Role::Node, "1")).await;
        let changes: [&dyn Fn(&mut Receipt); 8] = [
            &|receipt| receipt.statement.index = 9,
            &|receipt| receipt.statement = receipts[2].statement.clone(),
            &|receipt| receipt.proof.clear(),
            &|receipt| receipt.proof.reverse(),
            &|receipt| receipt.proof[1][0] ^= 1,
            &|receipt| receipt.proof[0].push(0),
            &|receipt| receipt.proof.resize(PROOF_MAX_HASHES + 1, vec![0; 32]),
            &|receipt| receipt.certificates.push(vec![1]),
        ];
        for (number, change) in changes.iter().enumerate() {
            let mut receipt = receipts[0].clone();
            change(&mut receipt);
            receipt.verify(&trust(&ca)).expect_err(&format!("change {number}"));
        }
    }

    /// Devices keep their receipts, so these bytes must not change. They were computed with another program.
    #[test]
    fn the_signed_bytes_of_a_known_tree_are_known() {
        let root = parent(&[2; 32], &[1; 32]);
        let hash = sha256(&[&root_bytes(&root, &[vec![7]])]);
        assert_eq!(
            data_encoding::HEXLOWER.encode(&hash),
            "f6ec540a10bd32fe8a3342523c1836dc9f8b4b2cfdb92df8a8db4f570da4d869"
        );
    }
}
