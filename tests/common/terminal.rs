//! Runs the command line in a terminal, and answers its prompts.

use std::process::Command;

/// Waits for each question, types its answer, and prints everything that the terminal has shown.
const PERSON: &str = r#"
import json, os, pty, signal, sys, termios
signal.alarm(120)
answers = json.loads(sys.argv[1])
pid, terminal = pty.fork()
if pid == 0:
    os.execv(sys.argv[2], sys.argv[2:])
shown = b""
while True:
    try:
        more = os.read(terminal, 4096)
    except OSError:
        break
    if not more:
        break
    shown += more
    if answers and answers[0][0].encode() in shown:
        os.write(terminal, answers.pop(0)[1].encode())
sys.stdout.buffer.write(shown)
assert not answers, "a question was not asked"
assert termios.tcgetattr(terminal)[3] & termios.ECHO, "the echo stays off"
sys.exit(os.waitstatus_to_exitcode(os.waitpid(pid, 0)[1]))
"#;

/// Runs `command`, and types each answer once its question is shown. Returns the exit code and all that was shown.
#[track_caller]
pub fn at_terminal(command: &Command, answers: &[(&str, &str)]) -> (i32, String) {
    let mut person = Command::new("python3");
    person.args(["-c", PERSON, &serde_json::to_string(answers).expect("texts")]);
    person.arg(command.get_program()).args(command.get_args());
    person.envs(command.get_envs().filter_map(|(name, value)| Some((name, value?))));
    person.current_dir(command.get_current_dir().expect("a directory"));
    let output = person.output().expect("Python starts");
    let shown = String::from_utf8_lossy(&output.stdout).into_owned();
    assert!(output.stderr.is_empty(), "{}\n{shown}", String::from_utf8_lossy(&output.stderr));
    (output.status.code().expect("it ends in time"), shown)
}
