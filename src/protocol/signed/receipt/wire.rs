//! Receipts as messages of gRPC.

use strongroom_values::ids::{ClusterId, Invalid, JournalPlace, Timestamp};
use strongroom_values::sealed::Fingerprint;
use uuid::Uuid;

use super::disclosure::{DisclosureReceipt, DisclosureStatement, DisclosureTag};
use super::{EscrowStatement, Receipt};
use crate::proto;
use crate::signed::{Signed, parse_fingerprint};

impl From<Receipt> for proto::Receipt {
    fn from(receipt: Receipt) -> Self {
        Signed::from(receipt).into()
    }
}

impl From<Signed<EscrowStatement>> for proto::Receipt {
    fn from(Signed { statement, signature, certificates, proof }: Signed<EscrowStatement>) -> Self {
        Self {
            cluster: statement.cluster.to_string(),
            cluster_name: statement.cluster_name.to_string(),
            term: statement.term,
            index: statement.index,
            machine: statement.machine.to_string(),
            volume: statement.volume.to_string(),
            key_id: statement.key_id.to_string(),
            fingerprint: statement.fingerprint.to_string(),
            at_ms: statement.at.0,
            already_escrowed: statement.already_escrowed,
            node: statement.node.to_string(),
            signature,
            certificates,
            proof,
        }
    }
}

impl TryFrom<proto::Receipt> for Receipt {
    type Error = Invalid;

    fn try_from(message: proto::Receipt) -> Result<Self, Invalid> {
        let statement = EscrowStatement {
            cluster: ClusterId(uuid("cluster", &message.cluster)?),
            cluster_name: message.cluster_name.parse()?,
            term: message.term,
            index: message.index,
            machine: message.machine.parse()?,
            volume: message.volume.parse()?,
            key_id: message.key_id.parse()?,
            fingerprint: fingerprint(&message.fingerprint)?,
            at: Timestamp(message.at_ms),
            already_escrowed: message.already_escrowed,
            node: message.node.parse()?,
        };
        let proto::Receipt { signature, certificates, proof, .. } = message;
        Ok(Signed { statement, signature, certificates, proof }.into())
    }
}

impl From<DisclosureReceipt> for proto::DisclosureReceipt {
    fn from(DisclosureReceipt { statement, signature, certificates, .. }: DisclosureReceipt) -> Self {
        Self {
            cluster: statement.cluster.to_string(),
            cluster_name: statement.cluster_name.to_string(),
            term: statement.term,
            index: statement.index,
            audit_sequence: statement.audit_sequence,
            key_id: statement.key_id.to_string(),
            machine: statement.machine.to_string(),
            volume: statement.volume.to_string(),
            fingerprint: statement.fingerprint.to_string(),
            to: statement.to.to_string(),
            user: statement.user.map(String::from).unwrap_or_default(),
            reason: statement.reason,
            at_ms: statement.at.0,
            node: statement.node.to_string(),
            signature,
            certificates,
            state: statement.state.to_string(),
            journal: statement.journal.map(|place| place.journal.to_string()).unwrap_or_default(),
            journal_sequence: statement.journal.map_or(0, |place| place.sequence),
        }
    }
}

impl TryFrom<proto::DisclosureReceipt> for DisclosureReceipt {
    type Error = Invalid;

    fn try_from(message: proto::DisclosureReceipt) -> Result<Self, Invalid> {
        let user = Some(message.user).filter(|user| !user.is_empty());
        let journal = Some(message.journal).filter(|journal| !journal.is_empty());
        let journal = journal.map(|journal| uuid("journal", &journal)).transpose()?;
        let statement = DisclosureStatement {
            receipt: DisclosureTag::Disclosure,
            cluster: ClusterId(uuid("cluster", &message.cluster)?),
            cluster_name: message.cluster_name.parse()?,
            term: message.term,
            index: message.index,
            audit_sequence: message.audit_sequence,
            journal: journal.map(|journal| JournalPlace { journal, sequence: message.journal_sequence }),
            key_id: message.key_id.parse()?,
            machine: message.machine.parse()?,
            volume: message.volume.parse()?,
            fingerprint: fingerprint(&message.fingerprint)?,
            state: message.state.parse()?,
            to: message.to.parse()?,
            user: user.map(|user| user.parse()).transpose()?,
            reason: message.reason,
            at: Timestamp(message.at_ms),
            node: message.node.parse()?,
        };
        let (signature, certificates) = (message.signature, message.certificates);
        Ok(Signed { statement, signature, certificates, proof: Vec::new() }.into())
    }
}

fn uuid(field: &str, text: &str) -> Result<Uuid, Invalid> {
    Uuid::try_parse(text).map_err(|_| Invalid::new(field, "a UUID"))
}

fn fingerprint(text: &str) -> Result<Fingerprint, Invalid> {
    parse_fingerprint(text).ok_or_else(|| Invalid::new("fingerprint", "64 hexadecimal digits"))
}

#[cfg(test)]
mod tests {
    use super::super::disclosure::tests::statement as disclosure;
    use super::super::tests::statement as escrow;
    use super::*;

    #[test]
    fn receipts_arrive_with_every_field() {
        let (signature, certificates) = (vec![1], vec![vec![2], vec![3]]);
        let receipt = Receipt::from(Signed {
            statement: escrow(),
            signature: signature.clone(),
            certificates: certificates.clone(),
            proof: vec![vec![4]],
        });
        assert_eq!(Receipt::try_from(proto::Receipt::from(receipt.clone())).unwrap(), receipt);

        let journal = Some(JournalPlace { journal: Uuid::from_u128(7), sequence: 4 });
        let degraded = DisclosureStatement { audit_sequence: None, journal, user: None, ..disclosure() };
        for statement in [disclosure(), degraded] {
            let (signature, certificates) = (signature.clone(), certificates.clone());
            let receipt =
                DisclosureReceipt::from(Signed { statement, signature, certificates, proof: Vec::new() });
            let message = proto::DisclosureReceipt::from(receipt.clone());
            assert_eq!(DisclosureReceipt::try_from(message).unwrap(), receipt);
        }
    }

    #[test]
    fn a_receipt_that_is_not_well_formed_is_refused() {
        let spoilt: [fn(&mut proto::Receipt); 4] = [
            |message| message.fingerprint = "ab".into(),
            |message| message.cluster.clear(),
            |message| message.machine = "no such".into(),
            |message| message.node = "node 2".into(),
        ];
        for spoil in spoilt {
            let receipt =
                Signed { statement: escrow(), signature: vec![1], certificates: vec![], proof: vec![] };
            let mut message = proto::Receipt::from(receipt);
            spoil(&mut message);
            Receipt::try_from(message).expect_err("not well formed");
        }
    }
}
