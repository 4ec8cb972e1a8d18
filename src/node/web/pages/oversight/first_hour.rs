//! The pages that bring computers into the cluster: "Add computers", and the move from MBAM.

use askama::Template;
use strongroom_domain::callers::Operation;
use strongroom_domain::reports::ReportKind;

use super::answer;
use crate::web::oversight::deploy::{Deployment, WINDOWS_FOLDER};
use crate::web::oversight::fleet;
use crate::web::oversight::migration::{Migration, PROVED};
use crate::web::pages::page_request::PageRequest;
use crate::web::pages::texts::Text;
use crate::web::pages::{OFFICERS, OVERSEERS, PageResult};

/// The values of the report's column `migration`, each with its name, its advice and its style.
const STATES: [(&str, &str, &str, &str); 3] = [
    ("waiting", "migration.waiting", "migration.waiting_how", "state none"),
    ("partly", "migration.partly", "migration.partly_how", "state warn"),
    (PROVED, "migration.proved", "migration.proved_how", "state"),
];

impl PageRequest {
    pub fn is_overseer(&self) -> bool {
        self.identity(OVERSEERS).is_ok()
    }

    pub fn is_officer(&self) -> bool {
        self.identity(OFFICERS).is_ok()
    }
}

#[derive(Template)]
#[template(path = "oversight/deploy.html", config = "web/askama.toml")]
struct DeployPage<'a> {
    v: &'a PageRequest,
    deployment: Deployment,
    /// The name of each file, whether this node has it, and what it is for.
    files: Vec<(&'static str, bool, Text)>,
    may_make_key: bool,
}

pub(in crate::web::pages) async fn add_computers(v: &PageRequest) -> PageResult {
    let by = v.overseer()?;
    let deployment = Deployment::read(by).await?;
    let stored = |name: &'static str, purpose| (name, deployment.has(name), v.t(purpose));
    let files = vec![
        stored("strongroom.msi", "deploy.installer"),
        stored("Strongroom.admx", "deploy.template"),
        stored("Strongroom.adml", "deploy.template_texts"),
        ("ca.crt", true, v.t("deploy.ca")),
        ("install.cmd", true, v.t("deploy.script")),
        stored("strongroom.exe", "deploy.program"),
    ];
    answer(&DeployPage { v, deployment, files, may_make_key: by.may(Operation::ManageEnrolment) }, None)
}

impl DeployPage<'_> {
    fn copy_command(&self) -> String {
        format!(
            "install -D -m 644 -t {WINDOWS_FOLDER} strongroom.msi strongroom.exe Strongroom.admx \
             && install -D -m 644 -t {WINDOWS_FOLDER}/en-US Strongroom.adml"
        )
    }
}

pub(in crate::web::pages) async fn send_file(v: &PageRequest) -> PageResult {
    let by = v.overseer()?;
    Deployment::read(by).await?.send(by, &v.http.id).await
}

#[derive(Template)]
#[template(path = "oversight/migration.html", config = "web/askama.toml")]
struct MigrationPage<'a> {
    v: &'a PageRequest,
    migration: Migration,
}

pub(in crate::web::pages) async fn migration(v: &PageRequest) -> PageResult {
    let migration = Migration::read(v.overseer()?, v.field("state"), v.field("after")).await?;
    answer(&MigrationPage { v, migration }, None)
}

impl MigrationPage<'_> {
    /// The value, the name, the advice and the style of each state.
    fn states(&self) -> Vec<(&'static str, Text, Text, &'static str)> {
        STATES
            .iter()
            .map(|&(state, name, how, class)| (state, self.v.t(name), self.v.t(how), class))
            .collect()
    }

    /// The name and the style of a state. Any other value stands for the list of what is left.
    fn label(&self, state: &str) -> (Text, &'static str) {
        let known = STATES.iter().find(|known| known.0 == state);
        let (name, class) = known.map_or(("migration.left", ""), |known| (known.1, known.3));
        (self.v.t(name), class)
    }

    fn proved(&self) -> u64 {
        self.migration.count(PROVED)
    }

    fn progress(&self) -> Text {
        let (v, proved, total) = (self.v, self.proved(), self.migration.total());
        let text = v.t("migration.progress").with("proved", v.count(proved)).with("total", v.count(total));
        text.with("share", v.share(proved, total))
    }

    fn page_after(&self, machine: &str) -> String {
        self.v.link("/computers/migration", &["state"], ("after", machine))
    }
}

pub(in crate::web::pages) async fn export_migration(v: &PageRequest) -> PageResult {
    fleet::export_report(v.overseer()?, (ReportKind::Migration, "migration.csv"), Default::default()).await
}
