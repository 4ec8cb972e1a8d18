use std::sync::mpsc;

use super::*;

const NAME: &str = "node.example:7420";
const OLD: &str = "192.0.2.1:7420";
const NEW: &str = "192.0.2.2:7420";
const NO_PATIENCE: Duration = Duration::ZERO;
const PATIENCE: Duration = Duration::from_secs(120);

/// A resolver whose lookups each wait for the next answer that the test sends. `None` is a failure.
fn resolver() -> (Arc<Resolver>, mpsc::Sender<Option<&'static str>>) {
    let (sender, answers) = mpsc::channel::<Option<&str>>();
    let answers = Mutex::new(answers);
    let resolver = Resolver::new(move |_| match lock(&answers).recv() {
        Ok(Some(found)) => Ok(vec![found.parse().unwrap()]),
        _ => Err(io::Error::other("failed to lookup address information: Name or service not known")),
    });
    (resolver, sender)
}

async fn resolved(resolver: &Arc<Resolver>, patience: Duration) -> String {
    resolver
        .resolve(NAME, patience)
        .await
        .map_or_else(|error| error.to_string(), |found| found[0].to_string())
}

/// Ends the running lookup with `answer`.
async fn finish(resolver: &Arc<Resolver>, server: &mpsc::Sender<Option<&str>>, answer: Option<&'static str>) {
    let (lookup, _) = resolver.look_up(NAME).unwrap();
    server.send(answer).unwrap();
    assert_eq!(lookup.wait(NAME, Instant::now() + PATIENCE).await.is_ok(), answer.is_some());
}

#[tokio::test]
async fn a_slow_lookup_outlives_the_attempt_that_started_it() {
    let (resolver, server) = resolver();
    for _ in 0..3 {
        let expected = "the name node.example could not be resolved (no DNS server responded in time). \
                        Check the spelling and the DNS record";
        assert_eq!(resolved(&resolver, NO_PATIENCE).await, expected);
    }
    // One answer is enough, so the three attempts shared one lookup.
    finish(&resolver, &server, Some(OLD)).await;
    assert_eq!(resolved(&resolver, NO_PATIENCE).await, OLD);
}

#[tokio::test]
async fn the_last_good_address_is_used_until_the_name_has_another() {
    let (resolver, server) = resolver();
    finish(&resolver, &server, Some(OLD)).await;
    assert_eq!(resolved(&resolver, PATIENCE).await, OLD, "while the name servers are silent");
    finish(&resolver, &server, None).await;
    assert_eq!(resolved(&resolver, PATIENCE).await, OLD, "after they have failed");
    finish(&resolver, &server, Some(NEW)).await;
    assert_eq!(resolved(&resolver, PATIENCE).await, NEW, "the host has moved");
}

#[tokio::test]
async fn a_failed_lookup_names_the_host_and_fails_the_check_even_if_an_address_is_known() {
    let (resolver, server) = resolver();
    let expected = "the name node.example could not be resolved (Name or service not known). \
                    Check the spelling and the DNS record";
    server.send(None).unwrap();
    assert_eq!(resolved(&resolver, PATIENCE).await, expected);
    finish(&resolver, &server, Some(OLD)).await;
    server.send(None).unwrap();
    assert_eq!(resolver.check(NAME).await.unwrap_err().to_string(), expected);
}

#[tokio::test]
async fn the_next_process_starts_with_the_exported_addresses() {
    let (first, server) = resolver();
    finish(&first, &server, Some(OLD)).await;
    assert_eq!(first.export(&["other.example:7420".to_owned()]), "");
    let (next, _silent) = resolver();
    next.import(&format!("\u{0}damaged\n{}", first.export(&[NAME.to_owned()])));
    assert_eq!(resolved(&next, PATIENCE).await, OLD);
}

#[tokio::test]
async fn an_ip_address_needs_no_name_server() {
    let (resolver, _silent) = resolver();
    for (host, expected) in [("192.0.2.1", "192.0.2.1:25"), ("::1", "[::1]:25"), ("[::1]", "[::1]:25")] {
        assert_eq!(resolver.resolve(&address(host, 25), NO_PATIENCE).await.unwrap()[0].to_string(), expected);
        resolver.check(expected).await.unwrap();
    }
}
