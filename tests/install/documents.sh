# shellcheck shell=bash source-path=../..
# The archive has the whole manual, and every file of a release refers to the site or, if there is
# none, to installed pages. deb.sh and rpm.sh check the manual of an installed package.
# shellcheck source=/dev/null
. tests/install/lib.sh
links=(python3 "$SOURCE/tests/install/links.py")

say "the archive has every page, and no dead link"
run diff -r "$SOURCE/docs" bin/docs
run "${links[@]}" bin
mv bin/docs/operate/console.png .
ends 1 '^README.md links to docs/operate/console.png, which is not' "${links[@]}" bin
mv console.png bin/docs/operate

say "the doctor names the page next to it, or below ../share"
lose_quorum
doctor_names "$WORK/bin" bin/etcdctl
mkdir -p local/bin local/share/doc/oxetcd
cp bin/etcdctl local/bin
cp -r bin/docs local/share/doc/oxetcd
doctor_names "$WORK/local/share/doc/oxetcd" local/bin/etcdctl

# refers_to DIRECTORY URL: checks the release in the directory. The URL is empty if it has no site.
refers_to() {
  local home=${2:+$2/}
  local pages=${2:-/usr/share/doc/oxetcd}
  local extension=${2:+html}
  local deb=("$1"/oxetcd_*_"$ARCH".deb)
  local rpm=("$1"/oxetcd-*."$(uname -m)".rpm)
  local file reference page
  rm -rf unpacked
  mkdir -p unpacked/{archive,rpm}
  libdeflate-gunzip -c "$1"/etcd-v*-linux-"$ARCH".tar.gz |
    tar -x -C unpacked/archive --strip-components=1 --wildcards '*/packaging'
  tar -xzf "$1"/oxetcd-*.tgz -C unpacked
  dpkg-deb --extract "${deb[@]}" unpacked/deb
  rpm2archive --nocompression - <"${rpm[0]}" | tar -x -C unpacked/rpm

  for file in unpacked/oxetcd/{rules.yml,values.yaml} \
    unpacked/{deb,rpm/usr}/lib/systemd/system/etcd.service \
    unpacked/{archive,{deb,rpm}/usr/share/doc/oxetcd}/packaging/{monitoring/rules.yml,etcd.*}; do
    grep -oE '[^ "=]*docs/[^ "#]*' "$file" | sort -u >references
    while read -r reference; do
      page=docs/${reference##*docs/}
      [ -n "$2" ] || reference=${reference#file:}
      same "$reference" "$pages/${page%.*}.${extension:-md}"
      [ -f "unpacked/deb/usr/share/doc/oxetcd/${page%.*}.md" ] || fail "$file names $reference"
    done <references
  done

  same "$(dpkg-deb --field "${deb[@]}" Homepage)" "$home"
  same "$(rpm --dbpath "$PWD/rpmdb" -qp --queryformat '%|URL?{%{URL}}|' "${rpm[@]}")" "$home"
  same "$(helm show chart "$1"/oxetcd-*.tgz | sed -n 's/^home: //p')" "$home"
  skopeo inspect "oci-archive:$(echo "$1"/*-"$ARCH".oci.tar)" | jq .Labels >labels
  same "$(jq -r '."org.opencontainers.image.url" // ""' labels)" "$home"
  same "$(jq -r '."org.opencontainers.image.documentation" // ""' labels)" "${home:+${home}docs/}"
}

site=${OXETCD_MANUAL_URL:-}
site=${site%/}
say "the release refers to ${site:-installed pages}"
refers_to "$DIST" "$site"
if [ -n "$site" ]; then
  say "a binary without the manual names the site"
  cp bin/etcdctl etcdctl
  eventually advice_has "see $site/docs/operate/emergency.html" ./etcdctl
fi

say "a release with a site refers to it"
OXETCD_MANUAL_URL=https://manual.example/oxetcd/ \
  "$XTASK" dist --trial --binary /bin/true --out with-site >/dev/null
refers_to with-site https://manual.example/oxetcd
