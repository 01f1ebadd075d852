#!/bin/sh
# nfs.sh PROGRAMS PLACE...: exports /dev/ubda over NFS 3 and 4.2 on loopback, and mounts it at each place as another
# client would, without a shared cache. Only for user-mode-linux. PROGRAMS has the unpacked packages of NFS.
set -eu
grep -q 'User Mode Linux' /proc/cpuinfo
PATH=$PATH:$1/usr/sbin:$1/sbin:$1/usr/bin:$1/bin
LD_LIBRARY_PATH=$(echo "$1"/usr/lib/*-linux-gnu "$1"/lib/*-linux-gnu | tr ' ' :)
export LD_LIBRARY_PATH
shift
modules=$(echo /usr/lib/uml/modules/*)
wanted='/(nfsd|nfsv3|nfsv4|ipv6|autofs4).ko:'
for module in $(grep -E "$wanted" "$modules/modules.dep" | tr -d : | tr ' ' '\n' | tac | awk '!seen[$0]++'); do
    busybox insmod "$modules/$module"
done
mount -t tmpfs tmpfs /run
mount -t tmpfs tmpfs /var/lib
mkdir -p /var/lib/nfs/v4recovery /mnt/export
touch /var/lib/nfs/etab /var/lib/nfs/rmtab
ip link set lo up
mount -t nfsd nfsd /proc/fs/nfsd
mount /dev/ubda /mnt/export
# exportfs fails without /etc/exports, after it has done its work.
exportfs -o rw,fsid=0,no_root_squash,no_subtree_check,insecure '*:/mnt/export' || test -s /var/lib/nfs/etab
{ cat /etc/passwd; echo _rpc:x:65533:65534::/:/bin/false; } > /run/passwd
mount --bind /run/passwd /etc/passwd
rpcbind
rpc.mountd -N 2
rpc.nfsd --grace-time 10 --lease-time 10 2
for place; do
    mkdir -p "$place"
    mount -i -t nfs4 -o vers=4.2,nosharecache,addr=127.0.0.1,clientaddr=127.0.0.1 127.0.0.1:/ "$place"
done
