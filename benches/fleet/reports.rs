//! Single escrows at a steady rate while a node makes reports, and while the nodes write snapshots.

use std::time::{Duration, Instant};

use strongroom_values::ids::{NodeId, Timestamp};

use crate::bed::Size;
use crate::common::TestCluster;
use crate::export::{DETAILS, report, timed};
use crate::headline::{Headline, Unit};
use crate::steady::{Steady, Tally};
use crate::{nodes, running, snapshots};

/// How long steady escrows are measured on a quiet cluster, and at least while reports are made.
const MEASURED: Duration = Duration::from_secs(20);

/// Prints the times of the reports that PostgreSQL is not asked for.
pub async fn show_others(test: &TestCluster, node: NodeId, size: Size) {
    println!();
    let past = format!("enterprise --as-of {}", Timestamp(size.reported));
    for arguments in [&format!("{DETAILS} --sort model"), &past, "findings"] {
        let (took, lines) = timed(report(test, node, arguments)).await;
        println!("report {arguments:<46} {lines:>9} lines {:>8.2} s", took.as_secs_f64());
    }
}

/// Prints the times of escrows while `node` makes one export after the other.
pub async fn show_escrows(test: &TestCluster, node: NodeId, headline: &mut Headline) {
    let (mut steady, quiet) = quiet(test).await;
    let reports = async {
        let began = Instant::now();
        while began.elapsed() < MEASURED {
            timed(report(test, node, DETAILS)).await;
        }
    };
    let mut reporting = Tally::new();
    steady.during(&mut reporting, reports).await;
    reporting.show("while a report is made as CSV", &quiet);
    headline.add(
        "p99 of escrows during an export, to a quiet cluster",
        Unit::Times,
        reporting.ms(0.99) / quiet.ms(0.99),
    );
}

/// Prints the times of escrows while any node writes a snapshot, and the files afterwards.
pub async fn show_snapshots(test: &TestCluster) {
    let ((mut steady, quiet), mut writing) = (quiet(test).await, Tally::new());
    let took = snapshots::written(test, &mut steady, &mut writing, running::now_ms()).await;
    writing.show(&format!("while snapshots are written ({:.1} s)", took.as_secs_f64()), &quiet);
    nodes::show_disk(test).await;
}

/// Begins a table with the times of escrows on a quiet cluster.
pub async fn quiet(test: &TestCluster) -> (Steady, Tally) {
    nodes::meter(test).rest().await;
    let (mut steady, mut quiet) = (Steady::new(test).await, Tally::new());
    println!();
    Tally::show_header();
    steady.during(&mut quiet, tokio::time::sleep(MEASURED)).await;
    quiet.show("on a quiet cluster", &quiet);
    (steady, quiet)
}
