# shellcheck shell=bash
# The document that docs/compliance.md shows, with the time of now.

awk '/^```/ { inside = /json/; next } inside' "${repository:?}/docs/compliance.md" |
    sed "s/\"at\": \"[^\"]*\"/\"at\": \"$(date -u +%Y-%m-%dT%H:%M:%SZ)\"/" > pc-0001.json
