//! Log filters that were written for release 5651a1f, when the program was one crate.

/// Modules of release 5651a1f, without `strongroom::`, and where their code is now. A module may have several places.
const MOVED: [(&str, &str); 27] = [
    ("agent", "strongroom_agent"),
    ("backup", "strongroom_node::backup"),
    ("client", "strongroom_client"),
    ("config", "strongroom_config"),
    ("domain", "strongroom_domain"),
    ("http", "strongroom_node::server::admin_http"),
    ("local_cluster", "strongroom_local_cluster"),
    ("mutation", "strongroom_domain::mutation"),
    ("raft", "strongroom_node::raft"),
    ("raft::disk_loss::doubt", "strongroom_node::raft::disk_loss::recovering"),
    ("raft::upkeep", "strongroom_node::raft::maintenance"),
    ("rpc", "strongroom_node::grpc"),
    ("rpc", "strongroom_node::service"),
    ("rpc::guard", "strongroom_node::grpc::authz"),
    ("rpc::guard", "strongroom_node::service::authz"),
    ("rpc::status", "strongroom_node::service::error"),
    ("seal", "strongroom_node::seal"),
    ("server", "strongroom_node::server"),
    ("store", "strongroom_store"),
    ("store::base", "strongroom_store::database"),
    ("store::base_writer", "strongroom_store::flusher"),
    ("store::machine", "strongroom_store::state_store"),
    ("store::promises", "strongroom_store::watermark"),
    ("telemetry", "strongroom_node::telemetry"),
    ("tls", "strongroom_protocol::tls"),
    ("web", "strongroom_node::web"),
    ("web::incoming", "strongroom_node::web::http_request"),
];

/// `filter`, with today's targets after each old one. The bare `strongroom` needs none: a target matches by its
/// beginning, and so that one matches all our crates.
pub(super) fn translated(filter: &str) -> String {
    let mut directives = Vec::new();
    for directive in filter.split(',') {
        directives.push(directive.to_owned());
        let Some(path) = directive.trim_start().strip_prefix("strongroom::") else { continue };
        let moved = MOVED.iter().filter_map(|(old, new)| Some(format!("{new}{}", path.strip_prefix(old)?)));
        directives.extend(moved);
    }
    directives.join(",")
}
