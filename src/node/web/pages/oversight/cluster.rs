//! The page of the cluster.

use askama::Template;
use strongroom_domain::ids::Timestamp;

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
}

pub(in crate::web::pages) async fn page(v: &PageRequest) -> PageResult {
    answer(&ClusterPage { v, cluster: cluster::describe(v.overseer()?).await? }, None)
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

    fn heading(&self) -> String {
        match &self.down()[..] {
            _ if self.cluster.failure_tolerance.is_none() => {
                "There is no majority. No new keys can be stored.".to_owned()
            }
            [] if self.cluster.warnings.is_empty() => "All nodes are running.".to_owned(),
            [] => "All nodes are running. Something needs attention.".to_owned(),
            [one] => format!("Node {one} is down. Keys stay available."),
            several => format!("Nodes {} are down. Keys stay available.", several.join(", ")),
        }
    }

    fn tolerance(&self) -> String {
        let outlook = match self.cluster.failure_tolerance {
            None => "Stored keys are still shown, if the rules allow it.".to_owned(),
            Some(0) => "If one of them stops, no new keys can be stored until it is back.".to_owned(),
            Some(spare) => format!("{spare} of them can stop without harm."),
        };
        let all = self.cluster.nodes.len();
        format!("Running: {} of {all}. {outlook}", all - self.down().len())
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
