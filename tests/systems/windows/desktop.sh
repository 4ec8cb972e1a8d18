# shellcheck shell=bash
# For the tests that drive windows under Wine: source desktop.sh PROGRAM SCREENSHOTS_DIR. The caller defines `await`.

CONSOLE='HKLM\SYSTEM\CurrentControlSet\Control\Terminal Server'
class=$1 shots=$2
rm -rf "$shots"
mkdir -p "$shots"

# An empty name is the default value of the key.
set_value() { wine reg add "$1" /v "$2" /t "${4:-REG_DWORD}" /d "$3" /f >/dev/null; }

# The search fails if a window disappears meanwhile.
windows() {
    local found
    while found=$(xdotool search --onlyvisible --classname "$class" 2>&1) || true; [[ $found == *"X Error"* ]]; do :; done
    [[ ! $found ]] || sort -n <<<"$found"
}

has_windows() { (($(windows | wc -l) == $1)); }
has_ended() { ! kill -0 "$1" 2>/dev/null; }

# There is no window manager, so the newest window gets the focus by hand.
focus() {
    local window
    window=$(windows | tail -1)
    xdotool windowraise "$window" windowfocus "$window"
    # A window that is fully drawn has also taken the focus.
    previous=
    await is_drawn "$window"
}

is_drawn() {
    local picture=$previous
    sleep 0.3
    previous=$(import -window "$1" -format '%k %w %h' info:)
    [[ $previous == "$picture" && ${previous%% *} -gt 4 ]]
}

press() {
    focus
    xdotool key "$@"
}

fill_in() {
    focus
    xdotool type "$1"
    xdotool key Tab
    xdotool type "${2:-$1}"
}

shoot() {
    focus
    import -window "$(windows | tail -1)" "$shots/$1.png"
}

# Wine runs its users in session 1, and does not have this value.
set_value "$CONSOLE" GlassSessionId 1
