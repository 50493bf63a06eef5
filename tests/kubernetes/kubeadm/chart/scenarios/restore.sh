# shellcheck shell=bash
# Restores from a backup in MinIO, and from a snapshot of etcd.

configure_backup() {
  quietly k create secret generic s3 \
    --from-literal={AWS_ACCESS_KEY_ID=admin,AWS_SECRET_ACCESS_KEY=admin-secret}
  cat >"$FILES/values.yaml" <<END
backup:
  url: s3://backups/$NAMESPACE/continuous?endpoint=$S3_ENDPOINT
  credentialsSecret: s3
END
}

# Waits until the backup has every acknowledged write.
is_backed_up() { eventually backup_reaches "$(tail -n 1 "$FILES/acknowledged")"; }
backup_reaches() {
  pod 0 etcdctl backup status --cluster -w json | jq "any(.[]; (.revision | tonumber) >= $1)" |
    grep true
}

# keep_writes COUNT: the client forgets its later writes.
keep_writes() { sed -i "$(($1 + 1)),\$d" "$FILES/acknowledged"; }

lose_everything() {
  stop_client
  is_backed_up
  uninstall
  types kubectl delete pvc --all
}

restore_from() {
  types helm install etcd ./chart -f values.yaml --set-literal "restoreFrom=$1" --wait
  is_one_cluster 3
}

# The members have only the public key until the restore.
scenario_empty_installation() {
  configure_backup
  echo '  encryptionSecret: age' >>"$FILES/values.yaml"
  cp "$SOURCE/crates/recovery/object-storage/src/envelope/testdata/key.txt" "$FILES/backup.key"
  sed -n 's/^# public key: //p' "$FILES/backup.key" >"$FILES/backup.pub"
  quietly k create secret generic age --from-file key=backup.pub
  install_members 1
  stop_client
  is_backed_up
  lose_volumes 0
  launch_client
  waits 0 'holds data'

  uninstall
  types helm install etcd ./chart -f values.yaml
  waits 0 'holds data'
  waits 1 etcd-0
  waits 2 etcd-0

  types kubectl delete secret age
  types kubectl create secret generic age --from-file key=backup.key
  follow_page helm Restore
  is_one_cluster 3
}

scenario_restore_to_time() {
  local count time
  configure_backup
  install_members 3
  stop_client
  is_backed_up
  count=$(acknowledged)
  pod 0 etcdctl get --prefix / >"$FILES/expected"
  sleep 2
  time=$(date -u +%FT%TZ)
  sleep 1
  start_client
  lose_everything

  keep_writes "$count"
  restore_from "$time"
  pod 0 etcdctl get --prefix / | cmp - "$FILES/expected"
  start_client
  lose_volumes 0
  is_one_cluster 3

  say "a time that was left in the values does not discard the writes since the restore"
  lose_everything
  launch_client
  types helm install etcd ./chart -f values.yaml --set "restoreFrom=$time"
  waits 0 'already restored'
  follow_page helm Restore
  is_one_cluster 3
}

# Writes to etcd 3.5, and saves its snapshot as snapshot.db.
save_snapshot_of_etcd() {
  quietly k label namespace "$NAMESPACE" pod-security.kubernetes.io/enforce-
  quietly k run etcd --image "$ETCD_IMAGE" --expose --port 2379 -- \
    --{listen,advertise}-client-urls=http://0.0.0.0:2379
  start_client
  is_one_cluster 1
  stop_client
  on 0 curl -fsS -d '{}' "http://etcd.$NAMESPACE.svc.cluster.local:2379/v3/maintenance/snapshot" |
    jq -r .result.blob | base64 -d >"$FILES/snapshot.db"
  quietly k delete pod,service etcd
}

scenario_restore_from_snapshot() {
  local count
  save_snapshot_of_etcd
  count=$(acknowledged)
  launch_client
  follow_page helm 'Upload a snapshot'
  is_one_cluster 3
  stop_client
  uninstall
  types kubectl delete pvc --all

  keep_writes "$count"
  configure_backup
  quietly mc cp "/root/$NAMESPACE/snapshot.db" "s3/backups/$NAMESPACE/"
  launch_client
  restore_from "s3://backups/$NAMESPACE/snapshot.db?endpoint=$S3_ENDPOINT"
}
