use super::*;

fn page(topic: Topic, change: impl FnOnce(&mut Question)) -> Page {
    let mut question = Question {
        organisation: "R&D {drive}".into(),
        topic,
        drive: "X:".into(),
        may_postpone: true,
        days_left: Some(3),
        rule: (topic != Topic::Encrypt).then_some(SecretRule { shortest: 6, longest: 8, digits_only: true }),
    };
    change(&mut question);
    Page { question, language: Language::best(["en"]) }
}

#[test]
fn every_topic_names_the_organisation_and_the_drive_in_every_language() {
    for (topic, tag) in
        Topic::ON_WINDOWS.into_iter().flat_map(|topic| texts::LANGUAGES.map(|tag| (topic, tag)))
    {
        let page = Page { language: Language::best([tag]), ..page(topic, |_| ()) };
        let text = page.explanation() + &page.deadline().unwrap_or_default();
        assert!(text.contains("R&D {drive}") && text.contains("X:"), "{text}");
        assert_eq!(text.matches('{').count(), 1, "{text}");
    }
}

#[test]
fn a_missing_or_strange_name_still_makes_a_sentence() {
    let text =
        |name: &str| page(Topic::Encrypt, |question| question.organisation = name.into()).explanation();
    assert!(text(" ").starts_with("Your organisation requires"));
    assert!(text("a\nb\0c").starts_with("a b c requires"));
    assert_eq!(text(&"語".repeat(1000)).matches('語').count(), MAX_NAME_CHARS);
}

#[test]
fn a_pin_must_follow_the_rule_and_be_typed_twice() {
    let page = page(Topic::ChoosePin, |_| ());
    let accept = |first: &str, second: &str| page.accept(Typed(first.into()), &Typed(second.into()));
    for unfit in ["", "12345", "123456789", "12345a", "１２３４５６"] {
        assert_eq!(accept(unfit, unfit).unwrap_err(), "Use 6 to 8 digits.");
    }
    assert_eq!(accept("123456", "123457").unwrap_err(), page.say(texts::MISMATCH));
    assert_eq!(accept("123456", "123456").unwrap().typed, Some(Typed("123456".into())));
}

#[test]
fn a_question_that_must_be_answered_offers_no_way_out() {
    for topic in Topic::ON_WINDOWS {
        let page = page(topic, |question| question.may_postpone = false);
        assert!(page.decline().is_none() && page.deadline().is_none() && !page.closing_postpones());
        assert_eq!(page.second_button().as_deref(), (topic == Topic::ChangePin).then_some("Cancel"));
    }
}

#[test]
fn only_the_button_keeps_a_pin_after_a_recovery() {
    let page = page(Topic::NewPin, |_| ());
    assert!(page.decline().is_some_and(|answer| answer.typed.is_none()));
    assert!(!page.closing_postpones());
}

#[test]
fn only_a_pin_with_letters_gets_the_hint_about_the_keyboard() {
    let has_hint = |topic, digits_only| {
        let rule = Some(SecretRule { shortest: 6, longest: 20, digits_only });
        page(topic, |question| question.rule = rule).explanation().contains("US layout")
    };
    assert!(has_hint(Topic::NewPin, false));
    assert!(!has_hint(Topic::NewPin, true) && !has_hint(Topic::ChoosePassword, false));
}

#[test]
fn a_user_learns_nothing_of_an_outage() {
    for topic in Topic::ON_WINDOWS {
        let text = page(topic, |_| ()).outcome(Some(Outcome::Noted));
        assert!(["server", "error", "fail", "help desk"].iter().all(|word| !text.contains(word)), "{text}");
    }
}
