# Three nodes on one machine, each with volumes that `strongroom setup` or `join` fills. The private key of a node opens
# every recovery key, so it has a volume apart from the data. See docs/reference/containers.md.
name: strongroom

x-node: &node
  # Built here and never pulled: a registry may have something else by this name.
  image: strongroom:0.4.0
  pull_policy: never
  build:
    context: ../..
    dockerfile: cluster/compose/Dockerfile
  command: [server, --config, /var/lib/strongroom/node/node.toml]
  # With `on-failure`, the nodes would stay down after a restart of Docker.
  restart: unless-stopped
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
  mem_limit: 2g
  memswap_limit: 2g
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
      STRONGROOM_SETUP_NODE_KEY: /var/lib/strongroom-identity/identity.key
      STRONGROOM_NODE__ZONE: zone-1
      STRONGROOM_NODE__WEB__ADVERTISE: 127.0.0.1:7443
    ports: ["127.0.0.1:7420:7420", "127.0.0.1:7443:7443"]
    volumes: ["node-1:/var/lib/strongroom", "node-1-identity:/var/lib/strongroom-identity"]
  node-2:
    <<: *node
    hostname: node-2
    environment:
      STRONGROOM_SETUP_NODE_KEY: /var/lib/strongroom-identity/identity.key
      STRONGROOM_NODE__ZONE: zone-2
      STRONGROOM_NODE__WEB__ADVERTISE: 127.0.0.1:7453
    ports: ["127.0.0.1:7430:7420", "127.0.0.1:7453:7443"]
    volumes: ["node-2:/var/lib/strongroom", "node-2-identity:/var/lib/strongroom-identity"]
  node-3:
    <<: *node
    hostname: node-3
    environment:
      STRONGROOM_SETUP_NODE_KEY: /var/lib/strongroom-identity/identity.key
      STRONGROOM_NODE__ZONE: zone-3
      STRONGROOM_NODE__WEB__ADVERTISE: 127.0.0.1:7463
    ports: ["127.0.0.1:7440:7420", "127.0.0.1:7463:7443"]
    volumes: ["node-3:/var/lib/strongroom", "node-3-identity:/var/lib/strongroom-identity"]

volumes:
  node-1:
  node-2:
  node-3:
  node-1-identity:
  node-2-identity:
  node-3-identity:
