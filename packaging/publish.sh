#!/usr/bin/env bash
# Signs the files that release.sh left in target/dist, pushes and signs the image and the chart, and
# prints their digests. Needs cosign 3, skopeo, Helm, jq, and a login in ~/.docker/config.json.
# Signatures are keyless. With COSIGN_KEY they use that key instead, and no transparency log.
set -euo pipefail
fail() { echo "$0: $*" >&2 && exit 1; }
[ $# = 1 ] || { echo "usage: $0 REPOSITORY, as given to release.sh" >&2 && exit 2; }
repository=$1
signing=(--yes)
if [ -n "${COSIGN_KEY:-}" ]; then
  COSIGN_KEY=$(realpath -e "$COSIGN_KEY")
  signing+=(--key "$COSIGN_KEY" --use-signing-config=false --tlog-upload=false)
fi
for program in cosign skopeo helm jq; do
  command -v $program >/dev/null || fail "$program is not installed"
done
cd "$(dirname "$0")/../target/dist" || fail "run packaging/release.sh first"
# Only the digests go to standard output.
exec 3>&1 >&2

digest() { skopeo inspect --raw "$1" | sha256sum | sed 's/^/sha256:/; s/ .*//'; }

sha256sum --check --strict --quiet SHA256SUMS
archive=$(echo etcd-v*-linux-multi.oci.tar)
chart=$(echo oxetcd-*.tgz)
version=$(helm show chart "$chart" | sed -n 's/^version: //p')
image=$(tar -xOf "${archive/multi/amd64}" manifest.json | jq -r '.[0].RepoTags[0]')
[ "${image%:*}" = "$repository/etcd" ] || fail "these files were made for ${image%/*}"

# The image is pushed under a tag of its own first. That creates the repository, whose tags can then
# be listed, and the tag of the release never names an image without a signature.
image_digest=$(digest "oci-archive:$archive")
push() { skopeo copy --quiet --all --preserve-digests "oci-archive:$archive" "docker://$1"; }
push "$repository/etcd:build-${image_digest:7:12}"
tags=$(skopeo list-tags "docker://$repository/etcd" | jq -r '.Tags[]')
# The second tag ties the version, and so the chart, to this image.
names=("$image" "$repository/etcd:oxetcd-$version")
for name in "${names[@]}"; do
  grep -qxF "${name##*:}" <<<"$tags" || continue
  published=$(digest "docker://$name")
  [ "$published" = "$image_digest" ] ||
    fail "$name exists with other content: raise the version, and the revision in release.sh"
done

cosign sign-blob "${signing[@]}" --bundle SHA256SUMS.sigstore.json SHA256SUMS
cosign sign "${signing[@]}" --recursive "$repository/etcd@$image_digest"
for name in "${names[@]}"; do push "$name"; done

helm push "$chart" "oci://$repository/charts"
chart_digest=$(digest "docker://$repository/charts/oxetcd:$version")
cosign sign "${signing[@]}" "$repository/charts/oxetcd@$chart_digest"

printf 'image=%s\nchart=%s\n' "$image_digest" "$chart_digest" >&3
