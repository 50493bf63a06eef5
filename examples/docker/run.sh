#!/bin/sh
docker run --detach --name oxetcd --restart unless-stopped \
  --publish 127.0.0.1:2379:2379 --volume oxetcd:/var/lib/etcd \
  localhost/oxetcd/etcd:3.7.1-0 \
  etcd --data-dir /var/lib/etcd/data --auto-compaction-retention 1h \
  --listen-client-urls http://0.0.0.0:2379 --advertise-client-urls http://127.0.0.1:2379
