"""The scenario of one head: objects, files, services, backups, tokens, and wrong command lines."""

import json
from typing import Any

from agent.config.mode import DEV_CONFIG, DEV_LOG, DEV_MARKER
from agent.records.record import Kind
from agent.records.record_store import Put
from tests.ctl.snapshots.recorder.proxy import Recorder, recording
from tests.ctl.snapshots.recorder.site import SiteHead, add_unused, break_httpd, running_heads
from tests.support.waiting import eventually

CONFIG = f"[head]\nuid = {1:032}\nbase_ini = /nonexistent\n[state]\ndirectory = /nonexistent\n"
DEV = {DEV_MARKER: "user", DEV_CONFIG: CONFIG}
"""The files beside the socket of an agent with --dev. With them, a command does not examine this machine."""
_LOG = [
    {"timestamp": "2026-11-24T00:00:00Z", "level": "info", "event": "Agent started"},
    {"timestamp": "2026-11-24T00:00:09Z", "level": "error", "event": "Service failed", "unit": "httpd.service"},
]


async def record_all() -> None:
    """Record the situations `single`, `newer-agent` and `errors`."""
    async with running_heads(1) as (head,):
        with recording("single", head) as record:
            await record("status", "heads", "heads ok-to-stop", "leave", "join --abort", "ca", "ca show")
            await record("images", "images ls --unused", "bootconfigs", "repos", "database", "token ls")
            await record("files", "files rm", "files trash", "files empty-trash", "files references", "files verify")
            await _add_objects(record)
            await _clean_files(record, head)
            await _use_database(record, head)
            await _remove_objects(record, head)
            await _use_services(record, head)
            await _use_tokens(record, head)
            await _examine_host(record)
        with recording("newer-agent", head) as record:
            await record("status", "heads", "heads show", "heads ok-to-stop", "services", "services show httpd")
            await record("files", "files references", "files verify", "images", "database backups")
            for cases in record.cases.values():
                _add_unknown_fields([answer.envelope["data"] for case in cases for answer in case.answers])
        with recording("errors", head) as record:
            await _make_mistakes(record)
            async with head.agent_stopped():
                await record("status", "heads --all-heads", "services watch", "heads ok-to-stop --wait 0.1")
                await record("services --watch", interrupted=True, term="xterm")
                await record("doctor", files=DEV, columns=400)


def _add_unknown_fields(value: Any) -> None:
    if isinstance(value, dict):
        if value.keys() & {"uid", "name", "filename"}:
            value["added_later"] = 1
        value = list(value.values())
    if isinstance(value, list):
        for item in value:
            _add_unknown_fields(item)


async def _add_objects(record: Recorder) -> None:
    await record(
        "images add compute compute.img --description 'Compute nodes'",
        "images add compute compute.img",
        "images add compute compute-2.img --frozen",
        "images add gpu gpu.img --parent compute --frozen --wait",
        "images set gpu --description GPUs",
        "images set gpu --no-frozen --description GPUs",
        "images set compute --content compute-2.img",
        "images set compute --content compute-2.img",
        "images set compute --unset description",
        "bootconfigs add node --image compute --kernel vmlinuz --initrd initrd.img --cmdline ro --wait",
        "bootconfigs add bare --wait",
        "bootconfigs set node --image gpu --cmdline 'ro console=ttyS0'",
        "bootconfigs rollback node --dry-run",
        "bootconfigs rollback node --wait",
        "bootconfigs rollback node --to 2 --dry-run",
        "bootconfigs history node",
        "repos add rocky --iso rocky.iso",
        "repos add epel --url https://a.example/9,https://b.example/9 --disable",
        "repos add epel --url https://c.example/9",
        "repos set rocky --url https://mirror.example/rocky/9 --check",
    )
    await record("images add piped -", stdin="hsqs piped")
    await record("images ls", "images ls --unused", "images show compute", "images show gpu")
    await record("bootconfigs ls", "bootconfigs show node", "repos ls", "repos show rocky")


async def _clean_files(record: Recorder, head: SiteHead) -> None:
    (head.store / "node.ks").write_text("%post\ntar xf drivers-$version.tar\n# cp firmware.bin /lib\n")
    for name in ("drivers-1.tar", "drivers-2.tar", "firmware.bin"):
        (head.store / name).write_bytes(b"\0" * 100)
    await head.data("POST", "/images", {"name": "kickstart", "content": {"filename": "node.ks"}})
    await add_unused(head, "old.iso", "rescue.iso", "a name with spaces.img")
    (head.store / "latest.iso").symlink_to("rescue.iso")
    with (head.store / "old.iso").open("a"):
        await record("files unused")
    await record("files usage", "files missing", "files verify", "files sync")
    await record("files references", "files references node.ks", "files references old.iso")
    await record("files rm --dry-run", "files rm old.iso", "files rm drivers-1.tar --overrule --dry-run")
    await record("files rm old.iso", typed="n")
    await record("files rm old.iso node.ks nosuch", typed="y")
    await record("files trash", "images add old old.iso")
    await add_unused(head, "old.iso")
    await record("files rm --yes --force", "files trash", "files restore old.iso nosuch", "files empty-trash --dry-run")
    await record("status")
    await record("files empty-trash", typed="y")
    await record("files empty-trash", typed="empty")
    await record("files accept-empty repos")


async def _use_database(record: Recorder, head: SiteHead) -> None:
    backup = (await record("database backup"))["name"]
    await record("database backups", "database check", "database save records.json", "database save -")
    saved = {"records.json": json.dumps(await head.data("GET", "/database/records"))}
    await record("database load records.json", "database save records.json", files=saved)
    await record("database restore records.json", files=saved)
    await head.ctl("repos", "rm", "epel", "--yes")
    await record("database load records.json --dry-run", files=saved)
    await record("database load records.json", files=saved, typed="load")
    await head.data("POST", "/images", {"name": "later", "content": {"filename": "old.iso"}})
    await record(f"database restore {backup} --dry-run")
    await record(f"database restore {backup}", typed="restore")
    await record(f"database remove-backup {backup}", typed="y")
    await record("database clean", "database recover")
    for command in ("database clean", "database clean --all-heads"):
        expired = {"subject": "bob", "permissions": [], "issuer": head.uid, "expires": "2020-01-01T00:00:00.000Z"}
        await head.records.commit(Put(Kind.TOKEN, "0123456789abcdef", expired))
        await record(f"{command} --dry-run", command, typed="n")
        await record(command, typed="y")


async def _remove_objects(record: Recorder, head: SiteHead) -> None:
    await eventually(lambda: head.ctl("images", "prune", "--older-than=1s", "--dry-run"), lambda run: "NAME" in run[1])
    await record("images ls --unused", "images prune --older-than 30d", "images prune --older-than 1s --dry-run")
    prune = (await record("images prune --older-than 1s", typed="y"))["prune"]
    await record(f"images restore {prune}", f"images restore {prune}")
    await record("images rm compute", "images rm gpu piped --dry-run", "images rm gpu piped --yes")
    await record("images rm compute --force", "repos rm rocky", typed="y")
    await record("bootconfigs ls", "files missing", "database check", "database clean --dry-run")
    await record("bootconfigs rm node", typed="n")
    await record("bootconfigs rm node --yes")


async def _use_services(record: Recorder, head: SiteHead) -> None:
    await record("services ls", "services status httpd telegraf", "services show httpd 'chr*'")
    await record("services logs httpd -n 5", "services logs httpd --since 1h")
    await record("services watch", "services watch httpd", "services --watch", interrupted=True)
    await record("services stop httpd", "services", "services start httpd,chronyd --settle 0")
    await record("services restart '*d' --settle 0", "services reload httpd chronyd --settle 0")
    await record("services enable telegraf --now --settle 0", "services disable telegraf --now")
    await record("services pause httpd --for 30min", "services pause --all --for 2h", "status")
    await record("services resume --all", "services resume httpd")
    break_httpd(head.systemd)
    head.systemd.mask("telegraf.service")
    head.systemd.reload()
    await record("services restart httpd", "services start telegraf", "services status httpd")
    await record("services", "status", term="xterm")
    await record("services status httpd telegraf", files=DEV)
    findings = (await head.data("GET", "/head/doctor"))["findings"]
    await record(f"status --ignore {findings[0]['id']}", f"status --unignore {findings[0]['id']}")


async def _use_tokens(record: Recorder, head: SiteHead) -> None:
    await record("token --lifespan 7d --permissions HeadsRead")
    await record("token make --lifespan 1h --permissions HeadsRead,ImagesWrite --subject alice")
    token_id = min(await head.data("GET", "/tokens"))
    await record(f"token revoke {token_id}", f"token revoke {token_id}", "token ls")


async def _examine_host(record: Recorder) -> None:
    await record("logs", "logs --since 1h -p warn -x --engine", "logs --unit httpd --audit -f", "logs --peer head1")
    log = "".join(f"{json.dumps(line)}\n" for line in _LOG)
    await record("logs", "logs --unit httpd -p error", "logs --since 1h", files=DEV | {DEV_LOG: log})
    await record("doctor", "doctor --verbose", "setup", "config apply", files=DEV)
    await record(f"config --config {DEV_CONFIG}", f"config check --config {DEV_CONFIG}", "config show", files=DEV)
    await record("help", "help heads", "help heads evict", "help services restart", "help files rm")
    await record("version", varies=r"\d+\.\d+\.\d+")


async def _make_mistakes(record: Recorder) -> None:
    await record("setup", "config apply", "report", "token --join", "heads evict head1 --compromised", is_root=False)
    await record("config check --config bad.ini", "config show --config bad.ini", files={"bad.ini": "[head]\nuid\n"})
    await record(
        "help stauts",
        "setup --remove --store /srv",
        "report /nonexistent/report.tar.gz",
        "status --ignore 123456",
        "status --ignore 123456 --watch",
        "status --head head1 --all-heads",
        "status --head nosuch",
        "status --token-file nosuch",
        "heads dwon",
        "heads ls --jsno",
        "heads show nosuch",
        f"heads show {9:032}",
        "heads evict self --yes",
        "heads evict --down --compromised",
        "heads evict --down --all-heads",
        "heads maintenance self --for ever",
        "services status nosuch",
        "services status 'nosuch*'",
        "services start htpd",
        "services logs nosuch",
        "services watch nosuch",
        "services pause --for 2h",
        "services restart httpd --rolling",
        "services restart httpd --wait 5",
        "files rm --overrule",
        "files rm --all-heads --dry-run",
        "images show nosuch",
        "images add new nosuch",
        "images add new empty.img",
        "images add new gpu.img --chksum 12",
        f"images add new gpu.img --chksum {'0' * 64}",
        "images set kickstart",
        "images prune --older-than 30",
        "images restore 1-000000",
        "bootconfigs rollback bare",
        "database remove-backup nosuch",
        "database restore nosuch",
        "database restore rocky.iso",
        "database load rocky.iso",
        "token",
        "token --lifespan 1h --permissions Everything",
        "token revoke 00000000",
        "join",
    )
