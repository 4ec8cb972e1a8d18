//! The origin of a cluster on the wire.

use strongroom_domain::cluster::lineage::{Fork, Origin, PREDECESSORS_MAX, Standing};
use strongroom_domain::values::ids::{ClusterId, Invalid, Timestamp};

use super::{ClusterFork, ClusterOrigin, latest};

impl From<Origin> for ClusterOrigin {
    fn from(Origin { cluster, forks, has_several_voters, has_ended }: Origin) -> Self {
        let fork =
            |Fork { cluster, index, at }| ClusterFork { cluster: cluster.to_string(), index, at_ms: at.0 };
        let forks = forks.into_iter().map(fork).collect();
        Self { cluster: cluster.to_string(), forks, has_several_voters, has_ended }
    }
}

impl TryFrom<ClusterOrigin> for Origin {
    type Error = Invalid;

    fn try_from(
        ClusterOrigin { cluster, forks, has_several_voters, has_ended }: ClusterOrigin,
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

impl From<Standing> for latest::ClusterOrigin {
    fn from(Standing { origin, has_quorum, quorum_at, changed_at }: Standing) -> Self {
        let ClusterOrigin { cluster, forks, has_several_voters, has_ended } = origin.into();
        let (quorum_at_ms, changed_at_ms) = (quorum_at.0, changed_at.0);
        Self {
            cluster,
            forks,
            has_several_voters,
            has_ended,
            has_quorum,
            quorum_at_ms,
            changed_at_ms,
            present_endpoints: Vec::new(),
        }
    }
}

impl TryFrom<latest::ClusterOrigin> for Standing {
    type Error = Invalid;

    fn try_from(said: latest::ClusterOrigin) -> Result<Self, Invalid> {
        let latest::ClusterOrigin { cluster, forks, has_several_voters, has_ended, .. } = said;
        Ok(Self {
            origin: ClusterOrigin { cluster, forks, has_several_voters, has_ended }.try_into()?,
            has_quorum: said.has_quorum,
            quorum_at: Timestamp(said.quorum_at_ms),
            changed_at: Timestamp(said.changed_at_ms),
        })
    }
}
