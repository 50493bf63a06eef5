# The checksums hold, the archive is laid out as etcd's, and packing depends on the binary alone.
. tests/install/lib.sh

(cd "$DIST" && run sha256sum -c SHA256SUMS)

say "one tool is extracted alone"
folder=etcd-v$VERSION-linux-$ARCH
run tar -xzf "$ARCHIVE" --occurrence "$folder/etcdctl"
prints "^etcdctl version: $VERSION$" "$folder/etcdctl" version

say "the archive, the image and the packages carry the third-party notices"
for text in 'OpenLDAP Public License' 'The Go Authors' '^aws-lc-sys v' 'mimalloc' 'zstd/LICENSE' 'GNU LESSER'; do
  run grep -q "$text" bin/THIRD-PARTY-NOTICES
done
prints THIRD-PARTY-NOTICES dpkg-deb --contents "$DIST"/oxetcd_*_"$ARCH".deb
prints THIRD-PARTY-NOTICES rpm --dbpath "$PWD/rpmdb" -qlp "$DIST"/oxetcd-*."$(uname -m)".rpm
image=$DIST/etcd-v$VERSION-linux-$ARCH.oci.tar
tar -xOf "$image" "$(tar -xOf "$image" manifest.json | jq -r '.[0].Layers[0]')" >layer
prints THIRD-PARTY-NOTICES tar -tzf layer

say "another moment, folder, umask, time zone and host give the same bytes"
# Small programs will do, as packing reads only the header. One says that it is for the other architecture.
cp /bin/true native
printf '\177ELF\2\1' >foreign && truncate -s 64 foreign
if [ "$ARCH" = amd64 ]; then printf '\267'; else printf '\76'; fi | dd of=foreign bs=1 seek=18 conv=notrunc status=none
export SOURCE_DATE_EPOCH=1700000000
"$XTASK" dist --trial --binary native --binary foreign --out first >/dev/null
sleep 1 && touch native && hostname elsewhere
(umask 077 && TZ=JST-9 "$XTASK" dist --trial --binary foreign --binary native --out second/deeper >/dev/null)
run diff first/SHA256SUMS second/deeper/SHA256SUMS
same "$(wc -l <first/SHA256SUMS)" 10

say "the archive of both images gives each machine its own"
for arch in amd64 arm64; do
  prints "\"Architecture\": \"$arch\"" skopeo --override-arch $arch inspect "oci-archive:$(echo first/*multi.oci.tar)"
done
ends 1 'is not static' "$XTASK" dist --binary native --out refused
