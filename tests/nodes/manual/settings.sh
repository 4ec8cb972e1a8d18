# shellcheck shell=bash
# A configuration is checked without a start.

STRONGROOM_NODE__ZONE=zone-9 strongroom server --dry-run --config node-1/node.toml --set limits.max_in_flight=256

# Errors end with exit code 2, all of them listed at once.
if strongroom server --dry-run --config node-1/node.toml --set node_id=2 --set listen.api=nowhere; then exit 1; fi
