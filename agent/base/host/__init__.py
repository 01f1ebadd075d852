"""Facts about this machine and this process: addresses, the distribution, SELinux, installed versions, load."""
