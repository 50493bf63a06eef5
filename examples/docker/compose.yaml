name: oxetcd

x-member: &member
  image: localhost/oxetcd/etcd:3.7.1-0
  restart: unless-stopped
  healthcheck:
    test: [CMD, etcdctl, endpoint, health]
    interval: 5s
    start_period: 1m

x-environment: &environment
  ETCD_AUTO_MEMBERSHIP: "true"
  ETCD_INITIAL_CLUSTER: m1=http://m1:2380,m2=http://m2:2380,m3=http://m3:2380
  ETCD_LISTEN_CLIENT_URLS: http://0.0.0.0:2379
  ETCD_LISTEN_PEER_URLS: http://0.0.0.0:2380
  ETCD_DATA_DIR: /var/lib/etcd/data
  ETCD_AUTO_COMPACTION_RETENTION: 1h

services:
  m1:
    <<: *member
    environment:
      <<: *environment
      ETCD_NAME: m1
      ETCD_ADVERTISE_CLIENT_URLS: http://m1:2379
      ETCD_INITIAL_ADVERTISE_PEER_URLS: http://m1:2380
    ports: ["127.0.0.1:2379:2379"]
    volumes: ["m1:/var/lib/etcd"]
  m2:
    <<: *member
    environment:
      <<: *environment
      ETCD_NAME: m2
      ETCD_ADVERTISE_CLIENT_URLS: http://m2:2379
      ETCD_INITIAL_ADVERTISE_PEER_URLS: http://m2:2380
    ports: ["127.0.0.1:22379:2379"]
    volumes: ["m2:/var/lib/etcd"]
  m3:
    <<: *member
    environment:
      <<: *environment
      ETCD_NAME: m3
      ETCD_ADVERTISE_CLIENT_URLS: http://m3:2379
      ETCD_INITIAL_ADVERTISE_PEER_URLS: http://m3:2380
    ports: ["127.0.0.1:32379:2379"]
    volumes: ["m3:/var/lib/etcd"]

volumes:
  m1:
  m2:
  m3:
