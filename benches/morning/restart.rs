//! Escrows of many clients right after a restart of all nodes, beside those of few.

use strongroom_benches::figures::Figures;
use strongroom_benches::headline::{Headline, Unit};
use strongroom_benches::load::closed_loop;
use strongroom_benches::ours::Ours;

use crate::{Arguments, meter, rest};

/// The clients whose rate is the measure.
const FEW: usize = 256;

/// Measures and prints the rates.
pub async fn show(mut ours: Ours, arguments: &Arguments, headline: &mut Headline) {
    ours.fill(arguments.keys).await;
    rest(&ours).await;
    println!("\n| clients, over {} keys | restarted | a second | p50 ms | p99 ms | failed |", arguments.keys);
    println!("|--:|---|--:|--:|--:|--:|");
    let (many, mut rates) = (arguments.clients as usize, Vec::new());
    for (clients, restarts) in [(FEW, false), (many, true), (FEW, true)] {
        if restarts {
            ours.test.cluster.stop_all().await.expect("stopped");
            ours.test.cluster.form().await.expect("back again");
        }
        let run = closed_loop(ours.clients(clients).await, arguments.time(), &meter(&ours)).await;
        let Figures { rate, p50, p99, failed, .. } = Figures::of(&run);
        println!("| {clients} | {restarts} | {rate:.0} | {p50:.0} | {p99:.0} | {failed} |");
        rates.push(rate);
    }
    let (to_rested, to_restarted) = (rates[1] / rates[0], rates[1] / rates[2]);
    println!(
        "\n{many} clients to {FEW}: {to_rested:.2} of those before, {to_restarted:.2} of those after a restart"
    );
    headline.add(
        &format!("escrows of {many} clients after a restart, to {FEW} before"),
        Unit::Times,
        to_rested,
    );
}
