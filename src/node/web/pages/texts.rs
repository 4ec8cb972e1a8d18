//! The texts of the portal, in English, German, French, Spanish and Japanese. They are in the folder `texts`, and the
//! translations are made by a model.
//!
//! Names in braces are filled in after the text is escaped. No text needs a plural form. The pages say computer, drive,
//! recovery key, store and majority, where the code says machine, volume, secret, escrow and quorum.

use std::collections::BTreeMap;
use std::fmt::{self, Display};
use std::sync::LazyLock;

use askama::filters::{Html, HtmlSafe, escape};
pub(super) use strongroom_config::LANGUAGES;
use strongroom_values::ids::{Timestamp, is_plain};

use crate::service::now;

macro_rules! files {
    ($($name:literal),+) => { concat!($(include_str!(concat!("../texts/", $name, ".toml"))),+) };
}

/// The texts that pages name by their keys.
const PAGE_TEXTS: &str = files! {
    "first_hour",
    "access", "approvals", "ask", "audit", "cluster", "common", "confirm", "enrolment", "evidence", "exemptions",
    "fleet", "key", "machine", "many", "modes", "policy", "problems", "search", "sign_in"
};
/// The texts for [`Language::word`].
const WORDS: &str = files!("words", "words_audit", "words_reasons");

/// By section, name and language.
pub(super) static TEXTS: LazyLock<toml::Table> =
    LazyLock::new(|| [PAGE_TEXTS, WORDS].concat().parse().expect("a test reads these files"));

/// One of [`LANGUAGES`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Language(pub &'static str);

impl Language {
    pub const ENGLISH: Self = Self("en");

    pub fn named(tag: &str) -> Option<Self> {
        LANGUAGES.into_iter().find(|ours| *ours == tag).map(Self)
    }

    /// The language that an `Accept-Language` header likes best; English if it names none of ours.
    pub fn accepted(header: &str) -> Self {
        let mut best = (Self::ENGLISH, 0.0);
        for wish in header.split(',') {
            let (tag, weight) = wish.split_once(';').unwrap_or((wish, "q=1"));
            let weight: f32 = weight.trim().trim_start_matches("q=").parse().unwrap_or(0.0);
            let primary = tag.trim().split('-').next().unwrap_or_default();
            if let Some(ours) = LANGUAGES.into_iter().find(|ours| ours.eq_ignore_ascii_case(primary))
                && weight > best.1
            {
                best = (Self(ours), weight);
            }
        }
        best.0
    }

    /// The text with this key, `section.name`.
    pub fn text(self, key: &'static str) -> Text {
        Text::of(key.split_once('.').and_then(|(section, name)| self.find(section, name)).unwrap_or(key))
    }

    /// The text for a value, such as `non-compliant` in the section `status`. A value of a newer release stays as it is.
    pub fn word(self, section: &str, value: impl Display) -> Text {
        self.find(section, &value.to_string()).map_or_else(|| Text::quote(value), Text::of)
    }

    fn find(self, section: &str, name: &str) -> Option<&'static str> {
        TEXTS.get(section)?.get(name)?.get(self.0)?.as_str()
    }
}

/// A text with values for its `{names}`. It prints as HTML, with the text and every value escaped.
#[derive(Debug, Clone)]
pub(super) struct Text {
    pub pattern: &'static str,
    html: BTreeMap<&'static str, String>,
}

impl HtmlSafe for Text {}

impl Text {
    fn of(pattern: &'static str) -> Self {
        Self { pattern, html: BTreeMap::new() }
    }

    /// Words that somebody has typed.
    pub fn quote(words: impl Display) -> Self {
        Self::of("{words}").with("words", words)
    }

    /// A date with its time.
    pub fn moment(at: Timestamp) -> Self {
        Self::of("{time}").clock(at, 0..16, r#"data-local="moment""#)
    }

    pub fn with(self, name: &'static str, value: impl Display) -> Self {
        self.markup(name, escaped(&value.to_string()))
    }

    /// As [`Text::with`], for an id or a name that people compare letter by letter.
    pub fn code(self, name: &'static str, value: impl Display) -> Self {
        self.markup(name, format!(r#"<span class="code">{}</span>"#, escaped(&value.to_string())))
    }

    /// Fills in another text.
    pub fn nested(self, name: &'static str, text: &Self) -> Self {
        self.markup(name, text.to_string())
    }

    /// Fills in `{contact}`, as a link that a phone can dial if it is a number.
    pub fn contact(self, contact: &str) -> Self {
        if !contact.chars().all(|letter| letter.is_ascii_digit() || "+-()./ ".contains(letter)) {
            return self.with("contact", contact);
        }
        self.markup("contact", format!(r#"<a href="tel:{}">{contact}</a>"#, contact.replace([' ', '/'], "")))
    }

    /// Fills in `{date}`, a day in UTC for every visitor.
    pub fn date(self, at: Timestamp) -> Self {
        self.markup("date", format!(r#"<time datetime="{at}">{:.10}</time>"#, at.to_string()))
    }

    /// Fills in `{time}`, with the date unless that is today. The script adds how long it is until a future time.
    pub fn time(self, at: Timestamp) -> Self {
        let is_today = at.to_string().get(..10) == now().to_string().get(..10);
        // By the clock of the node: that of a visitor's computer may be wrong.
        let left = at.0.saturating_sub(now().0);
        self.clock(
            at,
            if is_today { 11..16 } else { 0..16 },
            &format!(r#"data-local="time" data-left="{left}""#),
        )
    }

    /// Fills in `{time}` with a part of the RFC 3339 form of `at`. The script makes it local.
    fn clock(self, at: Timestamp, part: std::ops::Range<usize>, attributes: &str) -> Self {
        let shown = at.to_string().get(part).unwrap_or_default().replace('T', " ");
        self.markup("time", format!(r#"<time datetime="{at}" {attributes}>{shown} UTC</time>"#))
    }

    fn markup(mut self, name: &'static str, html: String) -> Self {
        self.html.insert(name, html);
        self
    }
}

impl Display for Text {
    /// In one pass, so that braces in a value stay braces.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (place, part) in self.pattern.split(['{', '}']).enumerate() {
            if place % 2 == 0 {
                f.write_str(&escaped(part))?;
            } else {
                debug_assert!(self.html.contains_key(part), "no value for {part} in {}", self.pattern);
                f.write_str(self.html.get(part).map_or("", String::as_str))?;
            }
        }
        Ok(())
    }
}

/// `text` as HTML. Invisible characters are shown as such: they could turn a reason around before the eyes of the
/// person who approves it.
fn escaped(text: &str) -> String {
    let visible = |letter: char| if is_plain(letter.encode_utf8(&mut [0; 4])) { letter } else { '\u{fffd}' };
    let Ok(html) = escape(text.chars().map(visible).collect::<String>(), Html);
    html.to_string()
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;
    use std::fs;

    use strongroom_domain::callers::reason;

    use super::*;

    fn texts() -> BTreeMap<String, &'static toml::Value> {
        let sections = TEXTS.iter().map(|(section, texts)| (section, texts.as_table().unwrap()));
        sections
            .flat_map(|(section, texts)| {
                texts.iter().map(move |(name, text)| (format!("{section}.{name}"), text))
            })
            .collect()
    }

    #[test]
    fn every_text_is_there_in_every_language_with_the_same_names() {
        for (key, text) in texts() {
            let names = |language: &str| -> BTreeSet<&str> {
                let pattern = text.get(language).and_then(toml::Value::as_str).unwrap_or_default();
                assert!(!pattern.is_empty() && is_plain(pattern), "{key} in {language}");
                pattern.split(['{', '}']).skip(1).step_by(2).collect()
            };
            for language in LANGUAGES {
                assert_eq!(names(language), names("en"), "{key} in {language}");
            }
        }
    }

    #[test]
    fn the_english_texts_use_the_words_of_the_manual() {
        // A node's own disk, the term "disk encryption", and tokens that appear only once.
        let exceptions = [
            "cluster.disk",
            "checklist.nodes_without_tpm",
            "evidence.lead",
            "access.command_hint",
            "enrolment.once",
        ];
        let discarded =
            ["machine", "pc", "laptop", "disk", "volume", "shown", "disclosed", "grant", "granted"];
        for (key, text) in texts().into_iter().filter(|(key, _)| !exceptions.contains(&key.as_str())) {
            let english = text["en"].as_str().unwrap().to_lowercase();
            let prose = english.split(['{', '}']).step_by(2);
            for word in prose.flat_map(|part| part.split(|letter: char| !letter.is_alphabetic())) {
                assert!(!discarded.contains(&word.trim_end_matches('s')), "{word} in {key}");
            }
        }
    }

    #[test]
    fn the_pages_use_exactly_the_texts_that_exist() {
        let mut used = BTreeSet::new();
        let words: toml::Table = WORDS.parse().unwrap();
        let is_of_pages =
            |key: &str| key.split_once('.').is_some_and(|(section, _)| !words.contains_key(section));
        for folder in ["web/pages", "web/pages/oversight", "web/templates", "web/templates/oversight"] {
            for file in fs::read_dir(format!("{}/{folder}", env!("CARGO_MANIFEST_DIR"))).unwrap() {
                let Ok(source) = fs::read_to_string(file.unwrap().path()) else { continue };
                let is_word = |word: &str| {
                    !word.is_empty()
                        && word.chars().all(|letter| letter.is_ascii_lowercase() || letter == '_')
                };
                let is_key = |text: &&str| {
                    text.split_once('.').is_some_and(|(section, name)| {
                        TEXTS.contains_key(section)
                            && is_word(name)
                            && !["html", "csv", "json"].contains(&name)
                    })
                };
                used.extend(
                    source.split('"').filter(is_key).filter(|key| is_of_pages(key)).map(str::to_owned),
                );
            }
        }
        let known: BTreeSet<String> = texts().into_keys().filter(|key| is_of_pages(key)).collect();
        assert_eq!(used.symmetric_difference(&known).collect::<Vec<_>>(), [""; 0]);
    }

    #[test]
    fn every_reason_has_words_of_its_own() {
        let mut seen = BTreeSet::new();
        for reason in reason::Reason::all() {
            let words = Language::ENGLISH.find("key_reason", reason.code());
            assert!(words.is_some_and(|words| seen.insert(words)), "{reason}");
        }
    }

    #[test]
    fn the_browser_chooses_the_language() {
        for (header, language) in [
            ("", "en"),
            ("de-CH,de;q=0.9,en;q=0.8", "de"),
            ("nl, fr;q=0.5, JA ; q=0.7", "ja"),
            ("es,de", "es"),
            ("de;q=0, *", "en"),
            ("fr;q=x", "en"),
        ] {
            assert_eq!(Language::accepted(header).0, language, "{header}");
        }
    }

    #[test]
    fn values_stay_text() {
        let text = Text::of("{one} & {other}").with("one", "<b>{other}\u{202e}").with("other", "\"");
        assert_eq!(text.to_string(), "&#60;b&#62;{other}\u{fffd} &#38; &#34;");
    }
}
