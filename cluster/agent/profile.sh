# shellcheck shell=sh
# Says at a terminal login that Strongroom's agent has a question. This file stays until the package is purged.
case $- in
*i*) [ ! -x /usr/bin/strongroom ] || /usr/bin/strongroom agent dialog --notice </dev/null 2>/dev/null || true ;;
esac
