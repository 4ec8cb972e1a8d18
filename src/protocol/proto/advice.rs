//! Advice about choices that the operator may accept. The portal and the command line give the same.

use strongroom_domain::values::ids::NodeId;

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
        [one] => format!("node {one} keeps its identity in a plain file"),
        several => format!("nodes {} keep their identities in plain files", several.join(", ")),
    };
    Some(format!(
        "{subject}, so a copy of a disk opens every key: set identity.command, or identity.accept_plain_file"
    ))
}
