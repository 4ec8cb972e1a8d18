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
    /// What was put off, and the fleet's page at each node. 5651a1f takes its census only then.
    Rest,
}

const STEPS: [Step; 4] = [Step::Machines, Step::Keys, Step::Reports, Step::Rest];

/// Loads `count` machines into each build, and prints the times.
pub async fn show(builds: &[Ours], count: u64, headline: &mut Headline) {
    let names = Vec::from_iter(builds.iter().map(|build| build.name.as_str()));
    println!("\nseconds of processor time for {count} machines: {}", names.join(", "));
    let (at, mut seconds) = (running::now_ms(), STEPS.map(|_| Vec::new()));
    let mut sums = Vec::new();
    for build in builds {
        let meter = meter(build);
        let first = meter.read();
        for (step, seconds) in STEPS.into_iter().zip(&mut seconds) {
            let before = meter.read();
            Box::pin(step.run(build, count, at)).await;
            seconds.push(meter.since(&before).cpu.expect("the nodes run"));
        }
        sums.push(meter.since(&first).cpu.expect("the nodes run"));
    }
    STEPS.iter().zip(&seconds).for_each(|(step, seconds)| show_line(&format!("{step:?}"), seconds));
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
    async fn run(self, build: &Ours, count: u64, at: u64) {
        let test = &build.test;
        match self {
            Self::Machines => fill::machines(test, count).await,
            Self::Keys => fill::keys(test, count).await,
            // Without serial numbers, which 5651a1f refuses.
            Self::Reports => fill::documents_by(test, count, at, machines::document).await,
            Self::Rest => {
                rest(build).await;
                for node in ALL {
                    Visitor::new(test, "auditor", node).get("/computers").await;
                }
                return meter(build).rest().await;
            }
        };
    }
}

fn show_line(what: &str, seconds: &[f64]) {
    let cells = Vec::from_iter(seconds.iter().map(|seconds| format!("{seconds:>9.2}")));
    let ratio = seconds.get(1).map(|other| format!("   ours to the other: {:.2}", seconds[0] / other));
    println!("{what:<10}{}{}", cells.concat(), ratio.unwrap_or_default());
}
