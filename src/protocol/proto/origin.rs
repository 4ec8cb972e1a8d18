//! The origin of a cluster on the wire.

use strongroom_values::ids::{ClusterId, Invalid, Timestamp};
use strongroom_values::lineage::{Fork, Origin, PREDECESSORS_MAX, Standing};

use super::{ClusterFork, ClusterOrigin};

impl From<Origin> for ClusterOrigin {
    fn from(Origin { cluster, forks, has_several_voters, has_ended }: Origin) -> Self {
        let fork =
            |Fork { cluster, index, at }| ClusterFork { cluster: cluster.to_string(), index, at_ms: at.0 };
        let forks = forks.into_iter().map(fork).collect();
        Self { cluster: cluster.to_string(), forks, has_several_voters, has_ended, ..Self::default() }
    }
}

impl TryFrom<ClusterOrigin> for Origin {
    type Error = Invalid;

    fn try_from(
        ClusterOrigin { cluster, forks, has_several_voters, has_ended, .. }: ClusterOrigin,
    ) -> Result<Self, Invalid> {
        if forks.len() > PREDECESSORS_MAX {
            return Err(Invalid::new("forks", format!("at most {PREDECESSORS_MAX} earlier clusters")));
        }
        let id = |text: &str| text.parse().map(ClusterId).map_err(|_| Invalid::new("cluster", "a UUID"));
        let fork = |fork: ClusterFork| {
            Ok(Fork { cluster: id(&fork.cluster)?, index: fork.index, at: Timestamp(fork.at_ms) })
        };
        let forks = forks.into_iter().map(fork).collect::<Result<_, Invalid>>()?;
        Ok(Self { cluster: id(&cluster)?, forks, has_several_voters, has_ended })
    }
}

impl From<Standing> for ClusterOrigin {
    fn from(Standing { origin, has_quorum, quorum_at, changed_at }: Standing) -> Self {
        Self { has_quorum, quorum_at_ms: quorum_at.0, changed_at_ms: changed_at.0, ..origin.into() }
    }
}

impl TryFrom<ClusterOrigin> for Standing {
    type Error = Invalid;

    fn try_from(said: ClusterOrigin) -> Result<Self, Invalid> {
        Ok(Self {
            has_quorum: said.has_quorum,
            quorum_at: Timestamp(said.quorum_at_ms),
            changed_at: Timestamp(said.changed_at_ms),
            origin: said.try_into()?,
        })
    }
}
