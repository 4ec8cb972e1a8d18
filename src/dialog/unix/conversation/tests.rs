use std::cell::RefCell;

use super::*;
use crate::Outcome::{Done, Failed, Incomplete, Unfit, Wrong};
use crate::texts::Language;
use crate::{Question, SecretRule};

const TOPICS: [Topic; 4] = [Topic::Authorise, Topic::NewPassphrase, Topic::EnrolTpm, Topic::EnrolTpmWithPin];

/// Types its lines, and then postpones.
struct User {
    lines: std::vec::IntoIter<String>,
    language: Language,
    seen: String,
}

impl Screen for User {
    async fn ask(&mut self, prompt: &Prompt<'_>) -> io::Result<Option<Typed>> {
        let mistake = prompt.mistake.map_or("", |text| self.language.of(text));
        self.seen += &format!(
            "{mistake}\n{}\n{}\n",
            prompt.explanation.unwrap_or_default(),
            self.language.of(prompt.label)
        );
        Ok(self.lines.next().map(Typed))
    }

    async fn wait<T>(&mut self, work: impl Future<Output = T>) -> T {
        work.await
    }

    async fn tell(&mut self, text: &str, _: bool) -> io::Result<()> {
        self.seen += text;
        Ok(())
    }
}

fn page(topic: Topic) -> Page {
    let has_rule = matches!(topic, Topic::NewPassphrase | Topic::EnrolTpmWithPin);
    let question = Question {
        organisation: "Example".into(),
        topic,
        drive: "/dev/vda3".into(),
        may_postpone: true,
        days_left: has_rule.then_some(2),
        rule: has_rule.then_some(SecretRule { shortest: 3, longest: 8, digits_only: false }),
    };
    Page { question, language: Language::default() }
}

/// The ending, each answer as `proof+typed`, and all that the user saw. After the `outcomes`, none comes back.
async fn talk(
    page: &Page,
    is_on_demand: bool,
    lines: &str,
    outcomes: &[Outcome],
) -> (Ending, Vec<String>, String) {
    let lines = lines.split_terminator(',').map(str::to_owned).collect::<Vec<_>>().into_iter();
    let screen = User { lines, language: page.language, seen: String::new() };
    let sent = RefCell::new(Vec::new());
    let submit = async |answer: &Answer| {
        let texts: Vec<_> = answer.proof.iter().chain(&answer.typed).map(|text| text.0.as_str()).collect();
        sent.borrow_mut().push(texts.join("+"));
        outcomes.get(sent.borrow().len() - 1).copied()
    };
    let mut conversation = Conversation { screen, page, is_on_demand };
    (conversation.hold(submit).await.unwrap(), sent.take(), conversation.screen.seen)
}

#[tokio::test]
async fn a_wrong_proof_is_asked_for_again_and_an_empty_one_is_not_sent() {
    let (ending, sent, seen) = talk(&page(Topic::Authorise), false, ",bad, good ", &[Wrong, Done]).await;
    assert_eq!((ending, sent), (Ending::Told(Some(Done)), vec!["bad".into(), " good ".into()]));
    assert_eq!(seen.matches("does not open the disk").count(), 1);
}

#[tokio::test]
async fn no_mistake_in_the_new_secret_loses_the_proof() {
    let lines = "key,x,one,two,weak,weak,good,good";
    let (ending, sent, seen) =
        talk(&page(Topic::NewPassphrase), false, lines, &[Incomplete, Unfit, Done]).await;
    assert_eq!((ending, sent.join(" ").as_str()), (Ending::Told(Some(Done)), "key key+weak key+good"));
    for words in
        ["wrong length", "entries differ", "does not accept", "US layout", "Done. Type your new passphrase"]
    {
        assert!(seen.contains(words), "{words}: {seen}");
    }
}

#[tokio::test]
async fn a_key_that_is_replaced_between_the_steps_starts_over() {
    let outcomes = [Incomplete, Wrong, Done];
    let (_, sent, seen) = talk(&page(Topic::NewPassphrase), false, "key,new,new,old", &outcomes).await;
    assert_eq!(sent, ["key", "key+new", "old"]);
    assert!(seen.ends_with("stays as it is."));
}

#[tokio::test]
async fn postponing_sends_nothing_at_any_step() {
    for (lines, answers) in [("", 0), ("key", 1), ("key,new", 1), (&",".repeat(2 * MAX_TRIES), 0)] {
        let (ending, sent, _) = talk(&page(Topic::EnrolTpmWithPin), false, lines, &[Incomplete]).await;
        assert_eq!((ending, sent.len()), (Ending::Postponed, answers));
    }
}

#[tokio::test]
async fn a_failure_or_an_outcome_out_of_place_ends_it() {
    for outcome in [Failed, Unfit, Incomplete] {
        let (ending, _, seen) = talk(&page(Topic::EnrolTpm), false, "key,key", &[outcome]).await;
        assert!(ending == Ending::Told(Some(outcome)) && seen.contains("That did not work"));
    }
    let (ending, _, seen) = talk(&page(Topic::NewPassphrase), false, "key,new,new", &[Incomplete]).await;
    assert!(ending == Ending::Told(None) && seen.contains("remember what you typed"));
}

#[tokio::test]
async fn every_question_names_the_organisation_and_the_disk_in_every_language() {
    for (topic, tag) in TOPICS.into_iter().flat_map(|topic| texts::LANGUAGES.map(|tag| (topic, tag))) {
        let page = Page { language: Language::best([tag]), ..page(topic) };
        for is_on_demand in [false, true] {
            let (.., seen) = talk(&page, is_on_demand, "key", &[Incomplete]).await;
            assert!(seen.contains("Example") && seen.contains("/dev/vda3") && !seen.contains('{'), "{seen}");
        }
    }
}

#[tokio::test]
async fn a_script_can_tell_the_english_prompts_apart() {
    for (topic, is_on_demand, new) in [
        (Topic::NewPassphrase, false, "passphrase"),
        (Topic::NewPassphrase, true, "passphrase"),
        (Topic::EnrolTpmWithPin, false, "PIN"),
    ] {
        let (.., seen) = talk(&page(topic), is_on_demand, "key,new,new", &[Incomplete, Done]).await;
        let prompts: Vec<_> =
            seen.lines().filter_map(|line| line.strip_suffix(':')?.rsplit(' ').next()).collect();
        assert_eq!(prompts, ["passphrase", new, "again"]);
        assert!(seen.contains("\nDone"));
    }
}
