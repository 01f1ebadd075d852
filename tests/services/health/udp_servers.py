"""Command lines for real dnsmasq and chronyd. They read no configuration of this machine."""

from pathlib import Path

CHRONYD = Path(__file__).parents[3] / "build/chronyd"


def dnsmasq(*more):
    """Serves the name head1.cluster. It forwards no query, and logs to standard error."""
    return [
        *("/usr/sbin/dnsmasq", "--keep-in-foreground", "--conf-file=/dev/null", "--pid-file=", "--log-facility=-"),
        *("--user=root", "--no-resolv", "--no-hosts", "--local=/cluster/", "--host-record=head1.cluster,10.0.0.1"),
        *more,
    ]


def chronyd(directory, *more, program=CHRONYD):
    """Has no source of time, and never touches the clock (-x). With `local stratum 8` it counts as synchronised."""
    settings = ["allow", "cmdport 0", "bindcmdaddress /", f"pidfile {directory}/chronyd.pid", *more]
    return [str(program), "-x", "-d", "-u", "root", *settings]
