//! Many keys by one bulk reveal with its approval, beside single reveals one after the other.

use std::process::Output;
use std::time::Instant;

use serde_json::Value;
use strongroom_benches::headline::{Headline, Unit};
use strongroom_benches::keys::key;
use strongroom_benches::ours::Ours;
use strongroom_benches::payload;
use strongroom_testing::{ALL, failure, run};

use crate::desk::{PROFILE, REASON};
use crate::{Arguments, rest};

/// Measures and prints all ways. Each has keys of its own, since a first reveal costs more than a later one.
pub async fn show(ours: &Ours, arguments: &Arguments, headline: &mut Headline) {
    let (count, sample) = (arguments.reveals, arguments.sample);
    ours.fill(count + 2 * sample).await;
    let names = Vec::from_iter((0..count).map(|number| payload::deposit(number).machine.to_string()));
    std::fs::write(ours.test.dir.path().join("locked.txt"), names.join("\n")).expect("a list");
    rest(ours).await;
    let scaled = |began: Instant| began.elapsed().as_secs_f64() * count as f64 / sample as f64;

    let began = Instant::now();
    for number in count..count + sample {
        done(&command(ours, PROFILE, &format!("reveal {} --reason {REASON}", key(number, 0))));
    }
    let script = scaled(began);

    let (client, began) = (ours.test.client(PROFILE, &ALL), Instant::now());
    for number in count + sample..count + 2 * sample {
        client.recover(key(number, 0), REASON, None).await.expect("revealed");
    }
    let library = scaled(began);

    let reveal = format!("reveal --from locked.txt --reason {REASON} --csv-out keys.csv");
    let began = Instant::now();
    let (_, waits) = failure(&command(ours, PROFILE, &reveal));
    let request = waits["approval"].as_str().unwrap_or_else(|| panic!("no request waits: {waits}"));
    done(&command(ours, "officer", &format!("approval grant {request}")));
    let result = done(&command(ours, PROFILE, &reveal));
    let bulk = began.elapsed().as_secs_f64();
    assert_eq!(result["keys"], count, "the keys in the file");

    println!("\n| {count} keys | seconds | the bulk reveal to it |\n|---|--:|--:|");
    println!("| one bulk reveal, with its approval | {bulk:.2} | |");
    for (what, seconds) in [("a command for each", script), ("a call for each, on one connection", library)] {
        println!("| {what}; scaled from {sample} | {seconds:.2} | {:.3} |", bulk / seconds);
    }
    headline.add(
        &format!("a bulk reveal of {count} keys, to a command for each"),
        Unit::Times,
        bulk / script,
    );
}

/// Runs a command in the cluster's directory.
fn command(ours: &Ours, profile: &str, words: &str) -> Output {
    let (profile, words) = (ours.test.cluster.layout().profile(profile), Vec::from_iter(words.split(' ')));
    let mut command = ours.test.command(&profile, &ALL, &words);
    command.current_dir(ours.test.dir.path());
    run(command, "")
}

/// The result of a command that must succeed.
fn done(output: &Output) -> Value {
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    serde_json::from_slice(&output.stdout).expect("JSON")
}
