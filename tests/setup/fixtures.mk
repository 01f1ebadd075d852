# Downloads the programs and systems that only tests need into build/.
# The Makefile includes this file. It defines the shared variables, and says which target needs which download.

build/kernel/vmlinuz build/kernel/modules: | packages
	$(say) 'Fetching a kernel, for stores with real images'
	@tests/setup/fetch-kernel $(@D) $(or_leave_out)

build/etcd: | packages
	$(say) 'Fetching etcd, for tests with clusters'
	@tests/setup/fetch-program $@ /usr/bin etcd-server $(or_leave_out)

build/etcd-3.5: | packages
	$(say) 'Fetching the etcd of Debian 13, for tests with two versions'
	@tests/setup/fetch-package $@ trixie etcd-server /usr/bin/etcd $(or_leave_out)

build/etcdctl-3.5: | packages
	$(say) 'Fetching the etcdctl of Debian 13, which restores a database without its log'
	@tests/setup/fetch-package $@ trixie etcd-client /usr/bin/etcdctl $(or_leave_out)

build/nfs: tests/setup/fetch-nfs | packages
	$(say) 'Fetching the programs of NFS, for a store on it'
	@tests/setup/fetch-nfs $@

build/units/%: | packages
	$(say) 'Fetching the unit files of $* from Debian 12, for tests of groups'
	@tests/setup/fetch-package $@ bookworm $* /lib/systemd/system $(or_leave_out)

software_python = python3.13-minimal libpython3.13-minimal libpython3.13-stdlib libpython3.13-testsuite libpython3.13-dev python3-pip python3-scipy
software_gcc = libgcc-14-dev libstdc++-14-dev libc6-dev linux-libc-dev libboost1.83-dev
software_cmake = cmake cmake-data
software_perl = perl-base perl-modules-5.40 perl-doc
software_go = golang-1.24-src
build/software/%: | packages
	$(say) 'Fetching $* from Debian 13, for the benchmark of roots with software'
	@tests/setup/fetch-package $@ trixie '$(software_$*)' /usr

build/sqlite-3.34: tests/setup/fetch-sqlite | packages .venv/installed
	$(say) 'Fetching SQLite 3.34, the version of RHEL 9'
	@tests/setup/fetch-sqlite $@

build/rhel-9: tests/setup/fetch-rhel-9 | build/sqlite-3.34 .venv/release
	$(say) 'Fetching the GLib of RHEL 9'
	@tests/setup/fetch-rhel-9 $@ build/sqlite-3.34 $(or_leave_out)

build/promtool: | packages
	$(say) 'Fetching promtool, which checks metrics and alert rules'
	@tests/setup/fetch-program $@ /usr/bin promtool prometheus $(or_leave_out)

build/nginx: | packages
	$(say) 'Fetching nginx, from which a node boots'
	@tests/setup/fetch-program $@ /usr/sbin nginx

build/repository: tests/setup/fetch-repository | .venv/release
	$(say) 'Fetching the packages that the manual installs'
	@tests/setup/fetch-repository $@ nginx nginx-common dnsmasq ipxe etcd-server ufw dbus-broker

test-release test-against-release: build/boot-loaders
build/boot-loaders: grub = grub-efi-$(shell dpkg --print-architecture)
build/boot-loaders: | packages
	$(say) 'Fetching the boot loaders of Debian 12, for a store that is the TFTP root'
	@tests/setup/fetch-package $@ bookworm \
	    'pxelinux syslinux-common syslinux-efi ipxe shim-signed grub-common $(grub)-bin $(grub)-signed' /usr

build/keepalived: | packages
	$(say) 'Fetching keepalived, for a floating address'
	@tests/setup/fetch-repository $@ --no-install-recommends keepalived

build/daemons: | release-packages
	$(say) 'Fetching the daemons whose failures are recorded'
	@tests/setup/fetch-repository $@ --no-install-recommends apache2 bind9 chrony dnsmasq haproxy isc-dhcp-server \
	    default-jre-headless gunicorn keepalived mariadb-server mosquitto munge nginx openssh-server redis-server slapd \
	    slurmctld squid tftpd-hpa tomcat10

# Those of tests/services/daemons/packages.py.
test-release test-rare test-against-release: $(addprefix build/daemon-packages/,chrony isc-dhcp-server postfix apache2 \
    openssh-server tftpd-hpa)
test-rare: $(addprefix build/daemon-packages/,atftpd cron kea-dhcp4-server memcached munge nginx powerman \
    prometheus-node-exporter rsync rsyslog slurmctld)
build/daemon-packages/%: | release-packages
	$(say) 'Fetching $*, for the comparison with systemctl'
	@tests/setup/fetch-repository $@ --no-install-recommends $*

# Those of tests/support/heads/directory.py.
test-release test-rare test-against-release: build/directory/nslcd
test-rare: build/directory/sssd
directory_nslcd = nslcd libnss-ldapd
directory_sssd = sssd-ldap libnss-sss
build/directory/%: | release-packages
	$(say) 'Fetching slapd and $*, for users from a directory'
	@tests/setup/fetch-repository $@ --no-install-recommends slapd ldap-utils $(directory_$*)

build/chronyd: | packages
	$(say) 'Fetching chronyd, for health checks by NTP'
	@tests/setup/fetch-program $@ /usr/sbin chrony $(or_leave_out)

# Minimal installations for tests of the package. The one of Debian 12 has the packages for an upgrade to 13.
build/debian-12 build/debian-13: tests/setup/fetch-debian packaging/deb/control.in | release-packages
	$(say) 'Fetching a minimal Debian $(@F:debian-%=%)'
	@tests/setup/fetch-debian $@ $(if $(filter %12,$@),bookworm trixie,trixie)

build/vm-debian: tests/setup/fetch-vm | release-packages
	$(say) 'Fetching a Debian 12 with a kernel, SELinux and firewalld'
	@tests/setup/fetch-vm $@
