//! `strongroom import list` and `import undo`.

use strongroom_client::Client;
use strongroom_protocol::proto::ImportFacts;

use super::waiting;
use crate::output::{cell, minute, table};
use crate::{Failure, Printer, steps};

pub(super) async fn list(client: &Client, printer: Printer) -> Result<(), Failure> {
    let listed = client.imports().await?;
    let row = |import: &ImportFacts| {
        vec![
            format!("{:.8}", import.id),
            minute(import.began_at_ms),
            import.by.rsplit('/').next().unwrap_or_default().to_owned(),
            import.keys.to_string(),
            import.machines.to_string(),
            cell(import.undone_at_ms.map(minute)),
        ]
    };
    printer.result(&listed, || match listed.imports.as_slice() {
        [] => "there are no imports".to_owned(),
        all => table(
            &["IMPORT", "BEGAN", "BY", "KEYS", "MACHINES", "UNDO BEGAN"],
            &[3, 4],
            all.iter().map(row).collect(),
        ),
    })
}

pub(super) async fn undo(
    client: &Client,
    import: &str,
    dry_run: bool,
    printer: Printer,
) -> Result<(), Failure> {
    let step = |after: String| async move { client.undo_import(import, &after, dry_run).await };
    let ended = steps::run(step, dry_run, printer).await;
    waiting::finish(ended, client.waiting_users(), "the import was only partly undone")
}
