//! Advice about choices that the operator may accept. The portal and the command line give the same.

use strongroom_values::ids::NodeId;

use super::NodeStatus;

impl NodeStatus {
    /// The advice about a cluster of `nodes`, if there is any.
    pub fn advice(nodes: &[Self]) -> Option<String> {
        let plain: Vec<_> = nodes.iter().filter(|node| node.plain_identity).map(|node| node.id).collect();
        plain_identity(&plain)
    }
}

/// The advice about `nodes`, whose identities are plain files; `None` if there are none.
pub fn plain_identity(nodes: &[NodeId]) -> Option<String> {
    let subject = match &nodes.iter().map(NodeId::to_string).collect::<Vec<_>>()[..] {
        [] => return None,
        [one] => format!("node {one} stores its private key (identity) in an unencrypted file"),
        several => {
            format!("nodes {} store their private keys (identities) in unencrypted files", several.join(", "))
        }
    };
    Some(format!(
        "{subject}, so anyone with a copy of the disk can decrypt all recovery keys. Set identity.command \
         to get it from a TPM or a vault, or accept the risk with identity.accept_plain_file"
    ))
}
