"""The `code` of every error, for GET /openapi.json. A test compares this list with the source."""

_CODES = """
aborted adopted alone another-head bad-http behind busy changed changing clock closed configuration conflict copy
cross-site crowded damaged database-damaged denied down error etcd exists expectation expired failed file-gone
format frozen full has-objects has-quorum hash heads-only image-changed image-gone internal invalid joined-elsewhere
last-backup local-only lock-lost malformed member-down method-not-allowed name-taken never-joined no-backup no-etcd
no-file no-member no-platform no-quorum no-record no-rollback no-space no-such-backup no-such-finding no-such-path
no-upgrade not-a-cluster not-a-known-head not-allowed not-an-agent not-etcd not-found not-ignored not-mounted
not-ready occupied older-file other-etcd overtaken partly-pruned permission plan-changed platform-store quorum range
readers references-unknown refused removed removing revoked root-only self slow ssh-key stale stopping stuck suspicious
systemd-away timeout token-used too-large two-heads uid-taken unauthenticated unavailable unhealthy unknown-parameter
unknown-state unreachable unreadable unsupported url-taken version witness wrong-ca wrong-checksum
"""
ERROR_CODES = tuple(_CODES.split())
