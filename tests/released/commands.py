#!/usr/bin/env python3
"""Lists the commands, options and values of options that a release takes, or checks that a later one still takes them.

usage: commands.py STRONGROOM          prints the list
       commands.py STRONGROOM LIST     prints what of LIST is gone, and fails if anything is
"""
import re
import subprocess
import sys


def words(strongroom):
    """What may follow each command, and each option that takes one of a few values: read out of the completions of bash."""
    script = subprocess.run([strongroom, "completions", "bash"], check=True, stdout=subprocess.PIPE, text=True).stdout
    found, command, option = {}, None, None
    for line in script.splitlines():
        if label := re.fullmatch(r" {8}(strongroom[a-z_-]*)\)", line):
            command, option = label[1].replace("__subcmd__", " "), None
        elif label := re.fullmatch(r" {16}(--?[a-z-]+)\)", line):
            option = label[1]
        elif command and (options := re.search(r'opts="(.+)"', line)):
            found[command] = options[1].split()
        elif option and (values := re.search(r'compgen -W "([^$"]+)"', line)):
            found[f"{command} {option}"] = values[1].split()
    return found


def parses(strongroom, line):
    """Whether the program accepts the words of `line`. It only prints help, and runs no command."""
    ask = [] if "help" in line[:-1] else ["--help"]
    answer = subprocess.run([strongroom, *line, *ask], stdin=subprocess.DEVNULL, capture_output=True, text=True)
    lacks_value = line[-1].startswith("-") and " needs a value" in answer.stderr
    return answer.returncode == 0 or lacks_value


def is_alias(strongroom, line, word):
    """Whether `word` may follow `line`, although the completions lack it. A place for any word proves nothing."""
    nonsense = "--no-such-option" if word.startswith("-") else "no-such-word"
    return parses(strongroom, [*line, word]) and not parses(strongroom, [*line, nonsense])


def typed(released):
    """The words that lead to each place of a list. The completions write a hyphen in a command as a space."""
    lines = {"strongroom": []}
    for place, allowed in sorted(released.items()):
        for word in allowed.split():
            lines[f"{place} {word if word.startswith('-') else word.replace('-', ' ')}"] = [*lines[place], word]
    return lines


def main():
    current = words(sys.argv[1])
    if len(sys.argv) == 2:
        for place, allowed in sorted(current.items()):
            print(f"{place}: {' '.join(allowed)}")
        return
    with open(sys.argv[2]) as file:
        released = dict(line.rstrip("\n").split(": ") for line in file)
    lines = typed(released)
    gone = [f"{place} {word}" for place, allowed in released.items() for word in allowed.split()
            if word not in current.get(place, []) and not is_alias(sys.argv[1], lines[place], word)]
    sys.exit("\n".join(gone) if gone or not released else 0)


if __name__ == "__main__":
    main()
