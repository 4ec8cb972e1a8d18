//! The nodes' processor time for loading a fleet, with all work that they put off.

use strongroom_benches::headline::{Headline, Unit};
use strongroom_benches::ours::Ours;
use strongroom_benches::visitor::Visitor;
use strongroom_benches::{fill, machines, running};
use strongroom_testing::ALL;

use crate::{meter, rest};

#[derive(Debug, Clone, Copy)]
enum Step {
    Machines,
    Keys,
    Reports,
    /// The fleet's page at each node. 5651a1f takes its census only then.
    Page,
}

/// Loads `count` machines into each build, step by step in turn, and prints the times.
pub async fn show(builds: &[Ours], count: u64, headline: &mut Headline) {
    let names = Vec::from_iter(builds.iter().map(|build| build.name.as_str()));
    println!("\nseconds of processor time for {count} machines: {}", names.join(", "));
    let (at, mut sums) = (running::now_ms(), vec![0.0; builds.len()]);
    for step in [Step::Machines, Step::Keys, Step::Reports, Step::Page] {
        let mut seconds = Vec::new();
        for (build, sum) in builds.iter().zip(&mut sums) {
            let meter = meter(build);
            let before = meter.read();
            Box::pin(step.run(build, count, at)).await;
            let used = meter.since(&before).cpu.expect("the nodes run");
            seconds.push(used);
            *sum += used;
        }
        show_line(&format!("{step:?}"), &seconds);
    }
    show_line("Sum", &sums);
    headline.add(
        &format!("processor time for loading {count} machines"),
        Unit::Milliseconds,
        sums[0] * 1_000.0,
    );
    if let [ours, other] = sums[..] {
        headline.add("that time, to the earlier build", Unit::Times, ours / other);
    }
}

impl Step {
    /// Returns when the nodes are at rest.
    async fn run(self, build: &Ours, count: u64, at: u64) {
        let test = &build.test;
        match self {
            Self::Machines => fill::machines(test, count).await,
            Self::Keys => fill::keys(test, count).await,
            // Without serial numbers, which 5651a1f refuses.
            Self::Reports => fill::documents_by(test, count, at, machines::document).await,
            Self::Page => {
                for node in ALL {
                    Visitor::new(test, "auditor", node).get("/computers").await;
                }
                return meter(build).rest().await;
            }
        };
        rest(build).await;
    }
}

fn show_line(what: &str, seconds: &[f64]) {
    let cells = Vec::from_iter(seconds.iter().map(|seconds| format!("{seconds:>9.2}")));
    let ratio = seconds.get(1).map(|other| format!("   ours to the other: {:.2}", seconds[0] / other));
    println!("{what:<10}{}{}", cells.concat(), ratio.unwrap_or_default());
}
