//! Membership changes for the nemesis: one that runs during the faults and may fail, and those that restore the
//! membership after the heal.

use std::time::{Duration, Instant};

use strongroom_client::{Client, ClientError};
use strongroom_protocol::proto::replace_member::Replacement;
use strongroom_protocol::proto::{
    AddMember, DemoteMember, MemberProgress, Members, MembershipChange, PromoteMember, RemoveMember,
    ReplaceMember, TransferLeader, membership_change,
};
use strongroom_values::ids::NodeId;

use crate::common::TestCluster;
use crate::nemesis::clients::is_silence;
use crate::nemesis::plan::Change;

/// Longest it may take, everything healed, until a change that is repeated is made.
const SETTLES: Duration = Duration::from_secs(120);
/// Longest until the leader takes out a member that had left when an earlier leader died: it looks every half second.
pub const TAKEN_OUT: Duration = Duration::from_secs(10);
/// Between two attempts at a change.
const POLL: Duration = Duration::from_millis(100);

/// Which changes to make one after the other. `newcomer` is the address of a node that is no member yet.
fn steps(change: Change, newcomer: Option<String>) -> Option<Vec<membership_change::Change>> {
    use membership_change::Change::{Add, Demote, Promote, Remove, Replace, Transfer};
    Some(match change {
        Change::AddAndRemove(node) => {
            let peer_address = newcomer?;
            vec![Add(AddMember { peer_address, learner: false }), Remove(RemoveMember { node })]
        }
        Change::Demote(node) => vec![Demote(DemoteMember { node }), Promote(PromoteMember { node })],
        Change::Replace(old) => {
            let replacement = Some(Replacement::PeerAddress(newcomer?));
            vec![Replace(ReplaceMember { old, replacement })]
        }
        Change::Transfer(node) => vec![Transfer(TransferLeader { to: Some(node) })],
    })
}

/// Makes a change as far as it can be made; answers what became of it. `None` if it needs a newcomer and there is none.
pub async fn attempt(operator: Client, change: Change, newcomer: Option<String>) -> Option<String> {
    for step in steps(change, newcomer)? {
        if let Err(error) = make(&operator, step, false).await {
            return Some(format!("{change:?} was not made: {error}"));
        }
    }
    Some(format!("{change:?} was made"))
}

/// Has `node` lead.
pub async fn lead(test: &TestCluster, members: &[NodeId], node: NodeId) {
    let operator = test.client("operator", members);
    let status = operator.status().await.expect("status");
    if status.leader != Some(node) {
        let transfer = membership_change::Change::Transfer(TransferLeader { to: Some(node) });
        repeat(&operator, transfer, false).await;
    }
}

/// Has exactly `count` voters and no learners again, and answers who they are.
pub async fn settle(test: &TestCluster, running: &[NodeId], count: usize) -> Vec<NodeId> {
    let operator = test.client("operator", running);
    // If there are more voters, one of them may have left already: it is not to be made up for by another.
    let deadline = Instant::now() + TAKEN_OUT;
    loop {
        let Members { voters, learners, .. } = members(&operator).await;
        let change = match learners.first() {
            Some(node) => membership_change::Change::Promote(PromoteMember { node: *node }),
            None if voters.len() > count && Instant::now() < deadline => {
                tokio::time::sleep(POLL).await;
                continue;
            }
            None if voters.len() > count => {
                membership_change::Change::Remove(RemoveMember { node: voters[0] })
            }
            None => {
                assert_eq!(voters.len(), count, "{voters:?}");
                return voters;
            }
        };
        repeat(&operator, change, false).await;
    }
}

/// Who the members are in a configuration that is complete: the leader settles that before it says what a change would come
/// to. What `status` says may be both halves of a joint one, of which one is about to go.
async fn members(operator: &Client) -> Members {
    let transfer = membership_change::Change::Transfer(TransferLeader { to: None });
    let planned = repeat(operator, transfer, true).await.expect("a change says what it would come to");
    planned.before.expect("and who the members are before it")
}

/// Makes a change or its dry run, and repeats it as long as the error is temporary. Returns the same as [`make`].
async fn repeat(
    operator: &Client,
    change: membership_change::Change,
    dry_run: bool,
) -> Option<MemberProgress> {
    let deadline = Instant::now() + SETTLES;
    loop {
        match make(operator, change.clone(), dry_run).await {
            Ok(last) => return last,
            Err(error) => assert!(Instant::now() < deadline, "{change:?} does not come through: {error}"),
        }
        tokio::time::sleep(POLL).await;
    }
}

/// Makes a change to its end, or asks what it would come to. Answers the last thing that was said of it: nothing if it was made
/// before, by an attempt that got no answer.
///
/// # Errors
/// What may pass: a conflict with what is under way, or no quorum.
async fn make(
    operator: &Client,
    change: membership_change::Change,
    dry_run: bool,
) -> Result<Option<MemberProgress>, ClientError> {
    // A voter of three that is made a learner leaves two.
    let change = MembershipChange { change: Some(change), any_voter_count: true, dry_run };
    let made = async {
        let mut steps = operator.change_membership(&change).await?;
        let mut last = None;
        while let Some(step) = steps.next().await? {
            last = Some(step);
        }
        Ok(last)
    };
    match made.await {
        Err(error @ ClientError::Conflict(_)) => Err(error),
        Err(error) if is_silence(&error) => Err(error),
        // It was asked of a member that has just left: another one answers.
        Err(error @ ClientError::Denied(_)) if error.to_string().contains("was removed from the cluster") => {
            Err(error)
        }
        Err(ClientError::NotFound(_)) => Ok(None),
        Err(error) => panic!("{change:?}: {error:?}"),
        Ok(last) => Ok(last),
    }
}
