# shellcheck shell=bash
# Packs etcd and the Kubernetes components as images, without a container engine or a registry.

# This is the name in the runbook's example. The binary in it can be any release of etcd 3.5.
ETCD_IMAGE=registry.k8s.io/etcd:3.5.21-0
# The nodes import this image from the archive when they follow the runbook.
export OXETCD_IMAGE=localhost/oxetcd/etcd:3.7.1-0
# The last release of oxetcd. It is packed from $EARLIER_OXETCD.
EARLIER_IMAGE=localhost/oxetcd/etcd:3.7.1-old

# pack NAME PROGRAM..: writes an image of the programs and their libraries, as `docker save` does.
pack() {
  local name=${2##*/} root=$WORK/packing/root library digest
  mkdir -p "$root"/{usr/local/bin,etc,tmp}
  cp -L "${@:2}" "$root/usr/local/bin"
  # For conda's binaries, ldd does not print the path of the dynamic loader, so that of Bash is added.
  for library in $(ldd "${@:2}" "$BASH" 2>/dev/null | grep -oP '\s\K/\S+'); do install -D "$library" "$root$library"; done
  # The loader needs this to find a library outside its default directories, as that of a newer GCC.
  cp /etc/ld.so.cache "$root/etc"
  tar -C "$root" -cf "$WORK/packing/layer.tar" .
  digest=$(openssl sha256 -r <"$WORK/packing/layer.tar")
  cat >"$WORK/packing/config.json" <<END
{"architecture": "$(dpkg --print-architecture)", "os": "linux",
 "config": {"Entrypoint": ["$name"], "Env": ["PATH=/usr/local/bin", "GOGC=200"]},
 "rootfs": {"type": "layers", "diff_ids": ["sha256:${digest%% *}"]}}
END
  echo "[{\"Config\": \"config.json\", \"RepoTags\": [\"$1\"], \"Layers\": [\"layer.tar\"]}]" >"$WORK/packing/manifest.json"
  tar -C "$WORK/packing" -cf "$WORK/images/${1##*/}.tar" manifest.json config.json layer.tar
  rm -r "$WORK/packing"
}

pack_pause() {
  # With an argument, as in the health check of `kubeadm upgrade`, the program exits at once.
  cc -xc -o "$WORK/pause" - <<'END'
#include <signal.h>
#include <unistd.h>
int main(int count, char **arguments) { signal(SIGTERM, _exit); while (count == 1) pause(); }
END
  pack registry.k8s.io/pause:3.10.1 "$WORK/pause"
}

# pack_control_plane TOOLS
pack_control_plane() {
  local name
  for name in kube-apiserver kube-controller-manager kube-scheduler; do
    pack "registry.k8s.io/$name:$KUBERNETES" "$1/$name"
  done
}

# pack_images ETCD TOOLS
pack_images() {
  local name
  pack_pause
  pack $ETCD_IMAGE "$1" "${1%/*}/etcdctl"
  if [ -n "${EARLIER_OXETCD:-}" ]; then
    for name in etcd etcdctl etcdutl; do ln -sr "$EARLIER_OXETCD" "$WORK/$name"; done
    pack $EARLIER_IMAGE "$WORK"/{etcd,etcdctl,etcdutl}
  fi
  pack_control_plane "$2"
}
