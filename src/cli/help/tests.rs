use super::*;
use crate::command;

/// Help must fit a terminal of this width: clap wraps the list of commands not at all, and examples badly.
const COLUMNS_MAX: usize = 80;

/// The paths of the visible commands that have no subcommands.
fn leaves(command: &Command) -> Vec<String> {
    let paths = |next: &Command| match next.has_subcommands() {
        true => leaves(next).iter().map(|rest| format!("{} {rest}", next.get_name())).collect(),
        false => vec![next.get_name().to_owned()],
    };
    visible(command).flat_map(paths).collect()
}

/// The arguments that a shell makes of an example, with a UUID for each placeholder of an id.
fn arguments(example: &str) -> Vec<&str> {
    let before_redirection = example.split(['<', '>']).next().unwrap();
    let parts = before_redirection.split('\'').enumerate();
    parts
        .flat_map(|(index, part)| if index % 2 == 1 { vec![part] } else { part.split_whitespace().collect() })
        .map(|word| if word.ends_with("_ID") { "b0b1c2d3-0000-4000-8000-000000000001" } else { word })
        .collect()
}

fn help(line: &str) -> String {
    command().try_get_matches_from(line.split_whitespace()).unwrap_err().render().to_string()
}

#[test]
fn every_command_is_in_exactly_one_group() {
    let root = command();
    let mut commands: Vec<_> = visible(&root).map(Command::get_name).collect();
    let mut grouped: Vec<_> = GROUPS.iter().flat_map(|(_, names)| names.iter().copied()).collect();
    commands.sort_unstable();
    grouped.sort_unstable();
    assert_eq!(commands, grouped);
}

#[test]
fn the_help_lists_the_commands_in_groups_that_fit_a_terminal() {
    let text = help("strongroom --help");
    assert!(text.contains("\n\nHelp desk:\n  find  "), "{text}");
    let (_, after_usage) = text.split_once("Getting started:").unwrap();
    let (list, _) = after_usage.split_once("Options:").unwrap();
    let too_long: Vec<_> = list.lines().filter(|line| line.len() > COLUMNS_MAX).collect();
    assert!(too_long.is_empty(), "{too_long:#?}");
}

#[test]
fn the_short_help_lists_the_daily_commands_and_says_where_the_others_are() {
    for (line, expected) in
        [("strongroom -h", DAILY.len()), ("strongroom --help", visible(&command()).count())]
    {
        let text = help(line);
        let listed =
            visible(&command()).filter(|one| text.contains(&format!("\n  {}  ", one.get_name()))).count();
        assert_eq!(listed, expected, "{text}");
    }
    assert!(help("strongroom -h").contains("`strongroom --help` lists all commands"));
}

#[test]
fn every_command_has_examples_that_parse_and_fit_a_terminal() {
    let (mut root, mut shown) = (command(), 0);
    for path in leaves(&root) {
        let guide = Guide::of(&path).unwrap_or_else(|| panic!("{path} has no example"));
        for example in guide.examples {
            let parsed = root.try_get_matches_from_mut(arguments(&example));
            assert!(parsed.is_ok(), "{example}: {}", parsed.unwrap_err());
            assert!(example.len() + 2 <= COLUMNS_MAX, "too long: {example}");
            shown += 1;
        }
    }
    let listed: usize = EXAMPLES.iter().chain(AGENT_EXAMPLES).map(|(_, lines)| lines.len()).sum();
    assert_eq!(shown, listed, "an example runs no command, or one command stands in two rows");
}

#[test]
fn the_help_of_a_command_names_its_roles_and_an_example() {
    for (line, expected) in [
        ("strongroom reveal -h", "Needs the role helpdesk, helpdesk-advanced or self-service."),
        ("strongroom recover --help", "Examples:\n  strongroom reveal KEY_ID"),
        ("strongroom help machine user add", "Needs the role officer."),
        ("strongroom status --help", "Needs a profile with any role."),
    ] {
        assert!(help(line).contains(expected), "{}", help(line));
    }
}

#[test]
fn the_help_says_computer_and_approve() {
    // Here `machine` is the name of a column, a field or a kind of event.
    const NAMES: [&str; 4] = ["columns machine", "column machine", "line, machine,", "enrolment, machines,"];
    let mut commands = vec![command()];
    while let Some(command) = commands.pop() {
        commands.extend(visible(&command).cloned());
        let arguments = command.get_arguments().filter_map(|one| one.get_long_help().or(one.get_help()));
        for text in arguments.chain(command.get_long_about().or(command.get_about())) {
            let text =
                NAMES.iter().fold(text.to_string().to_lowercase(), |text, name| text.replace(name, ""));
            let prose = text.split('`').step_by(2);
            for word in prose.flat_map(|part| part.split([' ', '\n', ',', '.', ':', ';', '\''])) {
                let discarded = ["machine", "machines", "pc", "pcs", "laptop", "grant", "granted"];
                assert!(!discarded.contains(&word), "{word} in {}: {text}", command.get_name());
            }
        }
    }
    assert!(help("strongroom computer show --help").contains("keys of a computer"));
}

#[test]
fn the_help_of_restore_offers_a_copy_for_a_restore_test() {
    assert!(help("strongroom restore --help").contains("--copy"));
}

#[test]
fn every_alias_is_visible_and_only_internal_names_are_hidden() {
    let (mut commands, mut hidden) = (vec![command()], Vec::new());
    while let Some(command) = commands.pop() {
        let name = command.get_name();
        assert!(command.get_all_aliases().eq(command.get_visible_aliases()), "{name}");
        hidden.extend(command.is_hide_set().then(|| name.to_owned()));
        for argument in command.get_arguments().filter(|argument| !is_common(argument)) {
            let id = argument.get_id();
            assert_eq!(argument.get_all_aliases(), argument.get_visible_aliases(), "{name} {id}");
            for value in argument.get_possible_values() {
                assert!(value.get_name_and_aliases().count() == 1 && !value.is_hide_set(), "{name} {id}");
            }
            hidden.extend(argument.is_hide_set().then(|| format!("{name} {id}")));
        }
        commands.extend(command.get_subcommands().cloned());
    }
    // Windows also hides the commands that only the system starts, and what only a node's host can use.
    assert!(cfg!(windows) || hidden == ["server with_parent"], "{hidden:?}");
}
