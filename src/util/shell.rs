//! Writes the commands that people copy from our output into a shell.
//!
//! A device chooses its own name, and an officer pastes the command that contains it. A value must therefore arrive as
//! one argument, unchanged, and must never be run or be taken for an option.

use std::fmt::Display;

/// Stands for a value that has no safe form on Windows, so that the reader enters it.
const PLACEHOLDER: &str = "VALUE";

/// `template` with each word `{}` replaced by the next of `values`, quoted for the shell of this platform.
///
/// A `{}` directly after a long option is the value of that option, and any other is an operand. If an operand begins
/// with a hyphen, the operands move behind `--`, so pass all operands as values, even constant ones.
///
/// # Panics
/// If there are fewer values than `{}`.
pub fn command(template: &str, values: &[&dyn Display]) -> String {
    let mut values = values.iter().map(ToString::to_string);
    // Each word, and whether it is an operand.
    let mut words: Vec<(String, bool)> = Vec::new();
    let (mut follows_option, mut needs_separator) = (false, false);
    for part in template.split(' ') {
        if part == "{}" {
            let value = values.next().expect("a value for each {} of the template");
            let is_like_option = value.starts_with('-');
            match words.last_mut() {
                Some((option, _)) if follows_option && is_like_option => {
                    *option += &format!("={}", word(value))
                }
                _ => words.push((word(value), !follows_option)),
            }
            needs_separator |= is_like_option && !follows_option;
        } else {
            words.push((part.to_owned(), false));
        }
        follows_option = part.starts_with("--");
    }
    if needs_separator {
        words.push(("--".to_owned(), false));
        words.sort_by_key(|(_, is_operand)| *is_operand);
    }
    Vec::from_iter(words.into_iter().map(|(word, _)| word)).join(" ")
}

/// `value` quoted for the shell of this platform, where it is no whole argument: after `NAME=`, or in a list of paths.
pub fn word(value: impl Display) -> String {
    let text = value.to_string();
    if cfg!(windows) { windows_word(&text) } else { posix_word(&text) }
}

/// For `sh`, `bash` and `zsh`.
///
/// What a node writes is also read on Windows, in the portal and in errors. So this prefers double quotes, which mean the
/// same there, and always uses them for the operators of the Command Prompt, which ignores single quotes.
fn posix_word(text: &str) -> String {
    if is_bare(text, "/._-+:,@") {
        return text.to_owned();
    }
    if !text.contains(['$', '`', '"', '!', '%', '\n']) && !text.contains(r"\\") && !text.ends_with('\\') {
        return format!("\"{text}\"");
    }
    let quote_for = |letter: &char| if "'&|<>^%".contains(*letter) { '"' } else { '\'' };
    let letters = Vec::from_iter(text.chars());
    let runs = letters.chunk_by(|one, next| quote_for(one) == quote_for(next));
    runs.map(|run| format!("{0}{1}{0}", quote_for(&run[0]), String::from_iter(run))).collect()
}

/// For the Command Prompt and for PowerShell, because a program cannot tell which of them it runs in.
///
/// Both have double quotes, but PowerShell expands `$NAME` in them, and the Command Prompt `%NAME%`. Neither does so if a
/// quote follows the sign, so these signs stay outside: `TEST$"LAB"`.
fn windows_word(text: &str) -> String {
    const SYMBOLS: &str = r"\/._-+:?";
    const SIGNS: [char; 2] = ['$', '%'];
    if is_bare(text, SYMBOLS) {
        return text.to_owned();
    }
    // The two shells escape these in different ways. PowerShell takes typographic quotes for plain ones.
    if text.contains(|letter: char| letter.is_control() || "\"`\u{201c}\u{201d}\u{201e}".contains(letter)) {
        return PLACEHOLDER.to_owned();
    }
    if !text.contains(SIGNS) && !text.ends_with('\\') {
        return format!("\"{text}\"");
    }
    // PowerShell ends an argument at the first closing quote, unless the argument begins without one.
    let length = text.find(|letter: char| !letter.is_alphanumeric() && !SYMBOLS.contains(letter));
    let (start, rest) = text.split_at(text[..length.unwrap_or_default()].trim_end_matches('\\').len());
    if text.starts_with('-') || (matches!(start, "" | ".") && !text.starts_with(SIGNS)) {
        return PLACEHOLDER.to_owned();
    }
    // A backslash would escape the closing quote, so it stays outside too.
    let quoted = |piece: &str| {
        let (inner, backslashes) = piece.split_at(piece.trim_end_matches('\\').len());
        format!("\"{inner}\"{backslashes}")
    };
    let mut pieces = rest.split(SIGNS);
    let first = pieces.next().filter(|piece| !piece.is_empty()).map(quoted).unwrap_or_default();
    let others = rest.matches(SIGNS).zip(pieces).map(|(sign, piece)| sign.to_owned() + &quoted(piece));
    [start.to_owned(), first].into_iter().chain(others).collect()
}

/// Whether `text` needs no quotes. PowerShell gives a meaning to a leading `-` or `@`.
fn is_bare(text: &str, symbols: &str) -> bool {
    !text.is_empty()
        && !text.starts_with(['-', '@'])
        && text.chars().all(|letter| letter.is_alphanumeric() || symbols.contains(letter))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_plain_word_has_no_quotes() {
        for plain in ["PC-0001.corp.example", "BÜRO_1", "/tmp/tour", "host-1:7420", "C:"] {
            assert_eq!([posix_word(plain), windows_word(plain)], [plain, plain]);
        }
    }

    #[test]
    fn most_values_are_written_alike_for_all_shells() {
        for text in ["TEST&LAB-1", "O'NEIL", "COPY(2)", r"CORP\ada smith", "[::1]:7421", "~A", "@A", "-A", ""]
        {
            assert_eq!(
                [posix_word(text), windows_word(text)],
                [format!("\"{text}\""), format!("\"{text}\"")]
            );
        }
    }

    #[test]
    fn a_node_leaves_no_operator_open_to_the_command_prompt() {
        assert_eq!(posix_word("TEST$LAB"), "'TEST$LAB'");
        assert_eq!(posix_word("A$&B'S"), r#"'A$'"&"'B'"'"'S'"#);
    }

    #[test]
    fn windows_expands_no_variable() {
        for (text, word) in [
            (r"CORP\ada", r"CORP\ada"),
            (r"C:\my keys\", r#"C:\my" keys"\"#),
            (r"\\host\c$\keys", r#"\\host\c$"\keys""#),
            (r"\\?\Volume{1}\", r#"\\?\Volume"{1}"\"#),
            ("TEST$LAB", r#"TEST$"LAB""#),
            ("A&B$(C)", r#"A"&B"$"(C)""#),
            ("$$", r#"$""$"""#),
            ("A%OS%", r#"A%"OS"%"""#),
            ("a\"&b", PLACEHOLDER),
            ("a`", PLACEHOLDER),
            ("&A$B", PLACEHOLDER),
        ] {
            assert_eq!(windows_word(text), word);
        }
    }

    #[test]
    fn a_value_with_a_leading_hyphen_is_no_option() {
        let merge = |from: &str, into: &str| command("merge {} --into {} --yes", &[&from, &into]);
        assert_eq!(merge("A", "B"), "merge A --into B --yes");
        assert_eq!(merge("A", "-B"), r#"merge A --into="-B" --yes"#);
        assert_eq!(merge("--all", "B"), r#"merge --into B --yes -- "--all""#);
        assert_eq!(command("rename {} {}", &[&"A", &"-B"]), r#"rename -- A "-B""#);
    }

    #[cfg(unix)]
    #[test]
    fn every_short_text_arrives_unchanged_through_sh() {
        let letters = || "a \n\\'\"`$!%&|;<(){~#*?[=,-é".chars();
        let pairs = letters().flat_map(|one| letters().map(move |two| format!("{one}{two}")));
        let texts = Vec::from_iter(pairs.flat_map(|pair| [format!("x{pair}x"), format!("{pair}$"), pair]));
        let words = Vec::from_iter(texts.iter().map(|text| posix_word(text))).join(" ");
        let script = format!(r"printf '%s\0' {words}");
        let output = std::process::Command::new("sh").args(["-c", &script]).output().unwrap();
        let mut arrived = str::from_utf8(&output.stdout).unwrap().split_terminator('\0');
        texts.iter().for_each(|text| assert_eq!(arrived.next(), Some(text.as_str())));
        assert_eq!(arrived.next(), None);
    }
}
