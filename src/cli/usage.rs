//! Arguments that do not parse. No message repeats a value, because it may be a secret.

use std::ffi::OsString;
use std::net::AddrParseError;
use std::num::ParseIntError;
use std::process::ExitCode;

use clap::error::{ContextKind, ContextValue, ErrorKind};
use strongroom_values::ids::Invalid;

use super::suggest::Place;
use super::{Exit, Failure, OutputFormat, Printer, command, output};

/// Longest unknown option that a message repeats. A LUKS recovery key has the same characters, but is longer.
const OPTION_SHOWN_MAX_BYTES: usize = 28;

/// Reports arguments that do not parse, or prints the requested help.
pub(super) fn usage(error: &clap::Error, arguments: &[OsString]) -> ExitCode {
    if matches!(error.kind(), ErrorKind::DisplayHelp | ErrorKind::DisplayVersion) {
        return match output::line(error.render().to_string().trim_end()) {
            Ok(()) => ExitCode::SUCCESS,
            Err(failure) => failure.exit.into(),
        };
    }
    let format = format_in(arguments);
    let printer = Printer::new(format);
    if error.kind() == ErrorKind::DisplayHelpOnMissingArgumentOrSubcommand && format == OutputFormat::Table {
        printer.note(error.render().to_string().trim_end());
        return Exit::Invalid.into();
    }
    let failure = usage_failure(error, arguments);
    printer.failure(&failure);
    failure.exit.into()
}

/// Explains why `arguments` do not parse, and what to type instead.
pub(super) fn usage_failure(error: &clap::Error, arguments: &[OsString]) -> Failure {
    let root = command();
    let place = Place::of(&root, arguments);
    let name = &place.name;
    let argument = context(error, ContextKind::InvalidArg);
    let first = argument.first().map_or("", String::as_str);
    let message = match error.kind() {
        ErrorKind::DisplayHelpOnMissingArgumentOrSubcommand | ErrorKind::MissingSubcommand => {
            let message = format!("A command is missing after `{name}`.");
            return Failure::new(Exit::Invalid, message).with_hint(place.choices());
        }
        ErrorKind::InvalidSubcommand => {
            let typed = context(error, ContextKind::InvalidSubcommand).concat();
            let likely: Vec<_> = place.likely(&typed).iter().map(|line| format!("`{line}`")).collect();
            let message = format!("`{name}` has no such command.{}", question(&likely));
            return Failure::new(Exit::Invalid, message).with_hint(place.choices());
        }
        ErrorKind::UnknownArgument if is_option(first) => {
            let similar = context(error, ContextKind::SuggestedArg);
            format!("`{name}` has no option {first}.{}", question(&similar))
        }
        ErrorKind::UnknownArgument => stray_argument(name),
        ErrorKind::MissingRequiredArgument => {
            let missing: Vec<_> = argument.iter().map(|one| alternatives(one)).collect();
            format!("`{name}` also needs {}.", listed(&missing, "and"))
        }
        ErrorKind::ArgumentConflict => conflict(first, &context(error, ContextKind::PriorArg)),
        ErrorKind::InvalidValue | ErrorKind::ValueValidation => refused_value(error, short(first)),
        ErrorKind::TooManyValues => format!("{} takes no further value. Remove that value.", short(first)),
        ErrorKind::InvalidUtf8 => "An argument is not valid UTF-8. Check the terminal's encoding.".to_owned(),
        // clap's own text may repeat a value.
        _ => format!("`{name}` cannot use this combination of arguments."),
    };
    Failure::new(Exit::Invalid, message).with_hint(format!("`{name} --help` shows how to use the command."))
}

/// The texts that `error` has for `kind`.
fn context(error: &clap::Error, kind: ContextKind) -> Vec<String> {
    match error.get(kind) {
        Some(ContextValue::String(one)) => vec![one.clone()],
        Some(ContextValue::Strings(several)) => several.clone(),
        _ => Vec::new(),
    }
}

/// Whether an unknown argument looks like the name of an option, so that it is safe to repeat.
fn is_option(argument: &str) -> bool {
    argument.starts_with('-')
        && argument.len() <= OPTION_SHOWN_MAX_BYTES
        && argument.bytes().all(|byte| byte.is_ascii_alphabetic() || matches!(byte, b'-' | b'_'))
}

fn stray_argument(name: &str) -> String {
    let remedy = match name {
        "strongroom escrow" => "The recovery key must come from standard input or from --secret-file.",
        _ => "Check that no option name is missing before it, and put quotes around a value with spaces.",
    };
    format!("`{name}` got an argument that it does not expect. {remedy}")
}

fn conflict(argument: &str, others: &[String]) -> String {
    let others: Vec<_> = others.iter().map(|other| short(other).to_owned()).collect();
    let argument = short(argument);
    match others.as_slice() {
        [same] if same == argument => format!("{argument} is given more than once. Keep only one."),
        [] => format!("{argument} cannot be used with the other arguments. Remove it."),
        _ => format!("{argument} cannot be used with {}. Remove one of them.", listed(&others, "or")),
    }
}

fn refused_value(error: &clap::Error, argument: &str) -> String {
    let choices = context(error, ContextKind::ValidValue);
    let remedy = match std::error::Error::source(error) {
        Some(cause) => match cause.downcast_ref::<Invalid>().map(Invalid::problem) {
            Some(problem) => format!(" {}", problem.trim_start_matches("The value is not valid. ")),
            None => format!(" Expected {}.", expected(cause)),
        },
        None if choices.is_empty() => String::new(),
        None => format!(" Use {}.", listed(&choices, "or")),
    };
    if context(error, ContextKind::InvalidValue).concat().is_empty() {
        return format!("{argument} needs a value.{remedy}");
    }
    format!("The value of {argument} is not valid.{remedy}")
}

/// What the parser that failed with `cause` accepts. Our own parsers return exactly that as their error.
fn expected(cause: &(dyn std::error::Error + 'static)) -> String {
    if cause.is::<uuid::Error>() {
        return "the whole ID, which has 36 characters".to_owned();
    }
    if cause.is::<AddrParseError>() {
        return "a numeric IP address, in the form that the help shows".to_owned();
    }
    if cause.is::<ParseIntError>() {
        return "a positive whole number, without a unit".to_owned();
    }
    // clap reports a range only as text, which begins with the value: `0 is not in 1..=3600`.
    let text = cause.to_string();
    match text.split_once(" is not in ").and_then(|(_, range)| range.split_once("..")) {
        Some((least, most)) => match most.strip_prefix('=') {
            Some(most) if most != u64::MAX.to_string() => format!("a number from {least} to {most}"),
            _ => format!("a number of at least {least}"),
        },
        None => text,
    }
}

/// `--reason` for clap's `--reason <TEXT>`, and `KEY_ID` for `<KEY_ID>` or `[KEY_ID]...`.
fn short(argument: &str) -> &str {
    argument.split(' ').next().unwrap_or(argument).trim_matches(['<', '>', '[', ']', '.'])
}

/// A missing argument. clap writes a group, of which any one is enough, as `<--key-id|--machine>`.
fn alternatives(argument: &str) -> String {
    listed(&argument.split('|').map(|one| short(one).to_owned()).collect::<Vec<_>>(), "or")
}

fn question(likely: &[String]) -> String {
    if likely.is_empty() { String::new() } else { format!(" Did you mean {}?", listed(likely, "or")) }
}

/// `a, b or c`, if `conjunction` is `or`.
pub(super) fn listed(items: &[String], conjunction: &str) -> String {
    match items {
        [first @ .., last] if !first.is_empty() => format!("{} {conjunction} {last}", first.join(", ")),
        _ => items.concat(),
    }
}

/// The requested output format, from arguments that do not parse otherwise.
pub(super) fn format_in(arguments: &[OsString]) -> OutputFormat {
    let mut words = arguments.iter().filter_map(|argument| argument.to_str());
    let format = loop {
        match words.next() {
            Some("--output") => break words.next().map(str::to_owned),
            Some(word) if word.starts_with("--output=") => {
                break word.strip_prefix("--output=").map(str::to_owned);
            }
            Some(_) => {}
            None => break std::env::var("STRONGROOM_OUTPUT").ok(),
        }
    };
    if format.as_deref() == Some("json") { OutputFormat::Json } else { OutputFormat::Table }
}
