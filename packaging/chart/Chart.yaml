apiVersion: v2
name: oxetcd
description: A cluster of oxetcd, a drop-in replacement for etcd
version: 0.1.0
appVersion: 3.7.1
# The pause before a pod stops needs 1.30.
kubeVersion: ">=1.30.0-0"
