# Three nodes on one machine, each with a folder beside this file: node-1/tls (made by `strongroom cert issue`) and
# node-1/data. See docs/install.md.
name: strongroom

x-node: &node
  # Built here and never pulled: a registry may have something else by this name.
  image: strongroom:0.2.0
  pull_policy: never
  build:
    context: ../..
    dockerfile: cluster/compose/Dockerfile
  # Who owns the folders: private keys are readable by their owner only.
  user: "${STRONGROOM_UID:-1000}:${STRONGROOM_GID:-1000}"
  restart: on-failure
  # Longer than a node may take to hand over and finish what is under way.
  stop_grace_period: 90s
  read_only: true
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]
  # Neither a core dump nor the swap may hold an open keyring.
  ulimits:
    core: 0
    nofile: 65536
  # Memory and swap together at most as much as memory: no swap. (`mem_swappiness` does nothing on cgroup v2.)
  mem_limit: 1g
  memswap_limit: 1g
  healthcheck:
    test: ["CMD", "strongroom", "health"]
    interval: 5s
    timeout: 5s
    start_period: 60s

services:
  node-1:
    <<: *node
    hostname: node-1
    environment:
      STRONGROOM_NODE__NODE_ID: "1"
      STRONGROOM_NODE__ZONE: zone-1
      STRONGROOM_NODE__ADVERTISE__API: node-1:7420
      STRONGROOM_NODE__ADVERTISE__PEER: node-1:7421
    ports: ["127.0.0.1:7420:7420"]
    volumes:
      - ./node.toml:/etc/strongroom/node.toml:ro
      - ./node-1/tls:/etc/strongroom/tls:ro
      - ./node-1/data:/var/lib/strongroom/data
  node-2:
    <<: *node
    hostname: node-2
    environment:
      STRONGROOM_NODE__NODE_ID: "2"
      STRONGROOM_NODE__ZONE: zone-2
      STRONGROOM_NODE__ADVERTISE__API: node-2:7420
      STRONGROOM_NODE__ADVERTISE__PEER: node-2:7421
    ports: ["127.0.0.1:7430:7420"]
    volumes:
      - ./node.toml:/etc/strongroom/node.toml:ro
      - ./node-2/tls:/etc/strongroom/tls:ro
      - ./node-2/data:/var/lib/strongroom/data
  node-3:
    <<: *node
    hostname: node-3
    environment:
      STRONGROOM_NODE__NODE_ID: "3"
      STRONGROOM_NODE__ZONE: zone-3
      STRONGROOM_NODE__ADVERTISE__API: node-3:7420
      STRONGROOM_NODE__ADVERTISE__PEER: node-3:7421
    ports: ["127.0.0.1:7440:7420"]
    volumes:
      - ./node.toml:/etc/strongroom/node.toml:ro
      - ./node-3/tls:/etc/strongroom/tls:ro
      - ./node-3/data:/var/lib/strongroom/data
