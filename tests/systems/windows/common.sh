# shellcheck shell=bash
# For the tests under Wine: a directory on drive C:, a local cluster for as long as the test runs, and assertions.

# The service waits up to two minutes before its first round.
DEADLINE_SECONDS=300

: "${WINEPREFIX:?}" "${STRONGROOM_PROGRAM:?}"
linux=$STRONGROOM_PROGRAM
unset "${!STRONGROOM_@}"
work=$WINEPREFIX/drive_c/${0##*/}
said=$work/said
rm -rf "$work"
mkdir "$work"
cd "$work" || exit
: >"$said"

fail() {
    tail -n 30 "$said" >&2
    echo "FAILED: tests/systems/windows/${0##*/}, line ${BASH_LINENO[-2]}: $*" >&2
    exit 1
}

# Runs a command that must end with this code, and keeps its output for `says`.
exits() { # code command...
    local code=0
    "${@:2}" &>"$said" || code=$?
    ((code == $1)) || fail "${*:2} ended with $code"
}

says() { grep -qaF -- "$1" "$said" || fail "the output lacks: $1"; }

await() { # command...
    local end=$((SECONDS + DEADLINE_SECONDS))
    until "$@" &>"$said"; do
        ((SECONDS < end)) || fail "$* did not come true"
        sleep 0.5
    done
}

# Runs the program for Linux with the profile of a role.
as() { "$linux" --endpoints "$endpoints" --profile "$work/cluster/profiles/$1" "${@:2}"; }

# Wine shows a file as readable for everybody exactly if its mode allows that.
is_private() { [[ $(stat -c %a "$1") == ??0 ]] || fail "$1 is not private"; }

# The cluster keeps its data and its ports when it is started again.
start_cluster() {
    "$linux" dev --dir cluster >cluster.log 2>&1 &
    cluster=$!
    await grep -q STRONGROOM_ENDPOINTS= cluster.log
}
stop_cluster() { kill "$cluster" && wait "$cluster"; }

trap stop_cluster EXIT
start_cluster
endpoints=$(sed -n 's/.*STRONGROOM_ENDPOINTS=//p' cluster.log)
