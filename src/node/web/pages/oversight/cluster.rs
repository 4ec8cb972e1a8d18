//! The page of the cluster.

use askama::Template;
use strongroom_values::ids::Timestamp;

use super::answer;
use crate::web::oversight::cluster::{self, ClusterAnswer};
use crate::web::oversight::words;
use crate::web::pages::PageResult;
use crate::web::pages::page_request::PageRequest;
use crate::web::pages::texts::Text;

#[derive(Template)]
#[template(path = "oversight/cluster.html", config = "web/askama.toml")]
struct ClusterPage<'a> {
    v: &'a PageRequest,
    cluster: ClusterAnswer,
    /// The advice to revoke that account would interrupt the checklist, so the page says which comes first.
    has_first_administrator: bool,
}

pub(in crate::web::pages) async fn page(v: &PageRequest) -> PageResult {
    let cluster = cluster::describe(v.overseer()?).await?;
    let has_first_administrator = !v.service().first_administrators().await?.is_empty();
    answer(&ClusterPage { v, cluster, has_first_administrator }, None)
}

impl ClusterPage<'_> {
    fn down(&self) -> Vec<String> {
        self.cluster
            .nodes
            .iter()
            .filter(|node| node.running.is_none())
            .map(|node| node.id.to_string())
            .collect()
    }

    fn heading(&self) -> Text {
        let down = self.down();
        let text = match down.len() {
            _ if self.cluster.failure_tolerance.is_none() => "cluster.no_majority",
            0 if self.cluster.warnings.is_empty() => "cluster.well",
            0 => "cluster.attention",
            1 => "cluster.one_down",
            _ => "cluster.some_down",
        };
        self.v.t(text).with("down", down.join(", "))
    }

    fn tolerance(&self) -> Text {
        match self.cluster.failure_tolerance {
            None => self.v.t("cluster.still_shown"),
            Some(0) if self.cluster.nodes.len() == 1 => self.v.t("cluster.single_node"),
            Some(0) => self.v.t("cluster.no_spare"),
            Some(spare) => self.v.t("cluster.spare").with("count", spare),
        }
    }

    fn leads(&self, node: &u64) -> bool {
        self.cluster.leader == Some(*node)
    }

    fn moment(&self, milliseconds: &u64) -> Text {
        Text::moment(Timestamp(*milliseconds))
    }

    fn gibibytes(&self, bytes: &u64) -> String {
        format!("{:.1} GiB", *bytes as f64 / f64::from(1 << 30))
    }
}
