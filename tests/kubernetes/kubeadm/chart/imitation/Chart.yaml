apiVersion: v2
name: etcd
description: >-
  An imitation of the names, labels, paths, variables and Secrets of Bitnami's chart. It runs etcd
  directly, and has none of the scripts in Bitnami's image.
version: 1.0.0
