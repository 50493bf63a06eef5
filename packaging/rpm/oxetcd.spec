# Packs the files that `cargo xtask dist` has laid out in $OXETCD_FILES, as they are.
%global __os_install_post %{nil}
%global debug_package %{nil}
%global _build_id_links none
%global _buildhost oxetcd
%global _binary_filedigest_algorithm 8
%global use_source_date_epoch_as_buildtime 1
%global clamp_mtime_to_source_date_epoch 1

Name: oxetcd
Version: %{oxetcd_version}
Release: 1
Summary: Drop-in replacement for etcd %{etcd_version}
License: Apache-2.0
%{?manual_url:URL: %{manual_url}}
AutoReqProv: no
Provides: etcd = %{etcd_version}
Provides: user(etcd) group(etcd)
Conflicts: etcd
Requires(pre): /usr/sbin/useradd

%description
The server etcd and the tools etcdctl and etcdutl, written in Rust.

%install
cp -a "$OXETCD_FILES/." "%{buildroot}"
mkdir -p "%{buildroot}/var/lib/etcd"

%pre
getent group etcd >/dev/null || groupadd -r etcd
getent passwd etcd >/dev/null || useradd -r -g etcd -d /var/lib/etcd -s /sbin/nologin etcd

%post
if [ -d /run/systemd/system ]; then
  systemctl daemon-reload || :
  [ "$1" = 1 ] || systemctl --no-block try-restart etcd.service || :
fi

%preun
if [ "$1" = 0 ]; then
  [ ! -d /run/systemd/system ] || systemctl stop etcd.service || :
  systemctl --quiet --no-reload disable etcd.service || :
fi

%postun
[ ! -d /run/systemd/system ] || systemctl daemon-reload || :

%files
%defattr(-,root,root,-)
/usr/bin/*
/usr/lib/systemd/system/etcd.service
/usr/share/doc/oxetcd
%config(noreplace) /etc/default/etcd
%dir %attr(0700,etcd,etcd) /var/lib/etcd
