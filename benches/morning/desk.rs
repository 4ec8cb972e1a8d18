//! Reveals by the help desk at a steady rate, each on a new connection.

use std::time::Duration;

use http::StatusCode;
use strongroom_benches::keys::key;
use strongroom_benches::load::Run;
use strongroom_benches::payload;
use strongroom_benches::visitor::Visitor;
use strongroom_client::Client;
use strongroom_testing::TestCluster;
use strongroom_values::ids::NodeId;
use tokio::task::JoinSet;
use tokio::time::{Instant, interval, timeout};
use uuid::Uuid;

pub const PROFILE: &str = "helpdesk-advanced";
pub const REASON: &str = "outage";
/// The keys that are revealed in turn. So few that their import is no burst, after which a node has work left.
pub const KEYS: u64 = 400;
/// The ways to a key, in the order of [`Desk::measure`].
pub const WAYS: [&str; 2] = ["browser", "library"];
/// Time between the beginnings of two reveals in each way.
const EVERY: Duration = Duration::from_millis(50);
/// A browser has failed after the time in which the library gives up.
const PATIENCE: Duration = strongroom_client::CALL_TIMEOUT;

/// The desk at one node.
pub struct Desk<'a> {
    test: &'a TestCluster,
    node: NodeId,
    browser: Visitor,
    /// The id of the session, which every form repeats.
    session: String,
}

impl<'a> Desk<'a> {
    /// Signs a browser without a certificate in, by a link.
    pub async fn new(test: &'a TestCluster, node: NodeId) -> Self {
        let link = test.client(PROFILE, &[node]).sign_in_link().await.expect("a link").url;
        let mut browser = Visitor::without_certificate(test, node);
        browser.request(&link[link.find("/signin/").expect("a path")..], None).await.expect("signed in");
        let form = String::from_utf8(browser.get(&format!("/keys/{}", key(0, 0))).await.body).expect("text");
        let (_, rest) = form.split_once(r#"name="session" value=""#).expect("a form");
        let session = rest.chars().take_while(|letter| *letter != '"').collect();
        Self { test, node, browser: browser.unconnected(), session }
    }

    /// Reveals keys in both ways for `time`. Each is timed from its scheduled beginning.
    pub async fn measure(&self, time: Duration) -> [Run; 2] {
        let (began, mut ticks) = (Instant::now(), interval(EVERY));
        let mut ways = [JoinSet::new(), JoinSet::new()];
        for number in (0..KEYS).cycle().take_while(|_| began.elapsed() < time) {
            let client = self.test.client(PROFILE, &[self.node]);
            let form = format!("session={}&form={}&words={REASON}", self.session, Uuid::new_v4());
            let intended = ticks.tick().await;
            ways[0].spawn(by_browser(self.browser.unconnected(), number, form, intended));
            ways[1].spawn(by_library(client, number, intended));
        }
        let mut runs = [Run::new(), Run::new()];
        for (reveals, run) in ways.into_iter().zip(&mut runs) {
            for ended in reveals.join_all().await {
                match ended {
                    Ok(took) => run.answered(took),
                    Err(why) => {
                        if run.failed == 0 {
                            eprintln!("the first failure: {why}");
                        }
                        run.failed += 1;
                    }
                }
            }
        }
        runs
    }
}

async fn by_browser(
    mut browser: Visitor,
    number: u64,
    form: String,
    intended: Instant,
) -> Result<Duration, String> {
    let path = format!("/keys/{}", key(number, 0));
    let answer = timeout(PATIENCE, Box::pin(browser.request(&path, Some(form)))).await;
    let (head, body) = answer.map_err(|late| late.to_string())??;
    let (took, page, kept) = (intended.elapsed(), String::from_utf8_lossy(&body), payload::deposit(number));
    if head.status == StatusCode::OK && page.contains(kept.secret.expose_text().expect("text")) {
        Ok(took)
    } else {
        Err(format!("a page without the key: {}", head.status))
    }
}

async fn by_library(client: Client, number: u64, intended: Instant) -> Result<Duration, String> {
    let answer = Box::pin(client.recover(key(number, 0), REASON, None)).await;
    let revealed = answer.map_err(|error| error.to_string())?;
    assert!(revealed.secret.expose() == payload::deposit(number).secret.expose(), "key {number} is wrong");
    Ok(intended.elapsed())
}
