# Three nodes with a cluster key on one machine, for trials and development. Their status pages are at
# http://127.0.0.1:8081, 8082 and 8083.
name: copycat

x-node: &node
  image: copycat:local
  pull_policy: never
  depends_on:
    secrets: {condition: service_completed_successfully}
  environment:
    COPYCAT_PEERS: a,b,c
    COPYCAT_BOOTSTRAP_EXPECT: "3"
    COPYCAT_CLUSTER_KEY_FILE: /etc/copycat/cluster.key
    COPYCAT_ARCHIVE: /var/lib/copycat-archive
    COPYCAT_HTTP: 0.0.0.0:8080
  # After copycat leave the exit code is 0, and a restarted node would rejoin.
  restart: on-failure
  stop_grace_period: 30s # a shutdown takes up to 25 s
  read_only: true
  cap_drop: [ALL]
  # Keeps TCP's window across pauses. It applies to the container alone, and needs no privilege since Linux 4.15.
  # On an older kernel or with network_mode: host, remove it and set it on the host.
  sysctls:
    net.ipv4.tcp_slow_start_after_idle: "0"
  # Healthy means that the node can be stopped safely. Compose restarts no unhealthy container.
  healthcheck:
    test: [CMD, copycat, wait, -timeout, 5s]
    interval: 10s
    timeout: 10s
    start_period: 2m

services:
  secrets:
    image: copycat:local
    pull_policy: build
    build: {context: .., dockerfile: deploy/Dockerfile}
    entrypoint: [sh, -ec]
    command:
      - |
        cd /etc/copycat
        test -e cluster.key || copycat keygen cluster.key
    volumes: [secrets:/etc/copycat]
  a:
    <<: *node
    command: [serve, -name, a, -host, a]
    volumes:
      - {type: volume, source: a, target: /var/lib/copycat}
      - archive:/var/lib/copycat-archive
      - secrets:/etc/copycat:ro
    ports: ["127.0.0.1:8081:8080"]
  b:
    <<: *node
    command: [serve, -name, b, -host, b]
    volumes:
      - {type: volume, source: b, target: /var/lib/copycat}
      - archive:/var/lib/copycat-archive
      - secrets:/etc/copycat:ro
    ports: ["127.0.0.1:8082:8080"]
  c:
    <<: *node
    command: [serve, -name, c, -host, c]
    volumes:
      - {type: volume, source: c, target: /var/lib/copycat}
      - archive:/var/lib/copycat-archive
      - secrets:/etc/copycat:ro
    ports: ["127.0.0.1:8083:8080"]

# Mount a, b and c in the long syntax. In the short one, Docker Compose reads a name of one letter as a Windows drive.
volumes:
  secrets:
  archive:
  a:
  b:
  c:
