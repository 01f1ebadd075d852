"""Unused files on a booted head: the agent keeps every needed file, and can remove all others."""

from collections.abc import Iterator

import pytest

from tests.field.files.booted_store import UNUSED, becomes_unused, create, kept, place, unused, write
from tests.support.booted.own_files import OWN_STORE
from tests.support.heads import Head, Heads
from tests.support.heads.head import wait_for

pytestmark = pytest.mark.release


def remove(head: Head, *names: str) -> dict[str, str]:
    """Remove files by name. Returns the reasons of those that were kept."""
    answer = head.api("POST", "/head/files/remove?force=1", {"filenames": list(names)})
    assert answer.status == 200, answer.body
    return {file["filename"]: file["reason"] for file in answer.body["meta"]["kept"]}


def test_a_store_on_its_own_disk_is_scanned_though_root_owns_lost_and_found(store: Head) -> None:
    """mkfs creates lost+found for root alone. This is normal: no error, no finding."""
    assert store.run("stat", "-c", "%a %U", place(store, "lost+found")).stdout.split() == ["700", "root"]
    write(store, "disk/old.iso")
    becomes_unused(store, "disk/old.iso")
    assert store.api("GET", UNUSED).body["meta"]["skipped"] == []


def test_an_unreadable_directory_hides_only_itself(store: Head) -> None:
    """The answer and the doctor name it, with the command that fixes it."""
    write(store, "secret/old.iso")
    store.run("chmod", "700", place(store, "secret"))
    write(store, "open/old.iso")  # After the chmod: a directory that has just changed is no finding.
    becomes_unused(store, "open/old.iso")
    (skipped,) = store.api("GET", UNUSED).body["meta"]["skipped"]
    assert "secret" in skipped["filename"]
    assert f"chmod g+rx {place(store, 'secret')}" in skipped["reason"]
    assert "secret" in store.run("cw-headctl", "doctor", check=False).stdout
    store.run("chmod", "2775", place(store, "secret"))
    (action,) = (
        one["action"] for one in store.api("GET", "/head/doctor").data["findings"] if one["subject"] == "secret"
    )
    store.api(action["method"], action["path"], action["body"])
    assert "secret" not in store.run("cw-headctl", "doctor", check=False).stdout


def test_a_file_named_in_a_kernel_command_line_or_a_url_is_referenced(store: Head) -> None:
    """Nodes fetch it by that name, though no field `filename` has it."""
    names = ["named/live.squashfs", "named/rocky.iso", "named/my image.iso", "rocky9/os/a.rpm"]
    write(store, *names, "named/other.iso")
    create(store, "/bootconfigs", {"name": "named", "cmdline": "ro root=live:http://head1/storage/named/live.squashfs"})
    urls = ["file:///srv/store/named/rocky.iso", "http://h/named/my%20image.iso", "http://h/s/rocky$releasever/os/"]
    create(store, "/repos", {"name": "named", "urls": urls})
    becomes_unused(store, "named/other.iso")
    assert not unused(store).keys() & set(names)
    said = store.run("cw-headctl", "files", "references", "named/live.squashfs").stdout
    assert "bootconfig named" in said
    assert "cmdline" in said


def test_an_image_that_was_just_replaced_is_kept_for_min_age(store: Head) -> None:
    """Nodes that boot at this moment still read the old file."""
    write(store, "switch/old.squashfs", "switch/new.squashfs")
    becomes_unused(store, "switch/old.squashfs", "switch/new.squashfs")
    uid = create(store, "/images", {"name": "switch", "content": {"filename": "switch/old.squashfs"}})
    store.write("/etc/clusterware-head-agent/head-agent.ini", OWN_STORE.replace("= 1s", "= 1h"))
    store.reload_agent()
    store.api("PATCH", f"/image/{uid}", {"content": {"filename": "switch/new.squashfs"}})
    assert "image switch" in kept(store)["switch/old.squashfs"]
    assert "image switch" in remove(store, "switch/old.squashfs")["switch/old.squashfs"]
    store.write("/etc/clusterware-head-agent/head-agent.ini", OWN_STORE)
    store.reload_agent()
    becomes_unused(store, "switch/old.squashfs")


def test_files_of_objects_that_an_old_backup_does_not_know_are_kept(store: Head) -> None:
    """The output of the restore names them. They can be removed after files.trash_ttl."""
    backup = store.api("POST", "/database/backups").data["name"]
    write(store, "newer/image.squashfs")
    becomes_unused(store, "newer/image.squashfs")
    create(store, "/images", {"name": "newer", "content": {"filename": "newer/image.squashfs"}})
    said = store.run("cw-headctl", "database", "restore", backup, "--yes").stdout
    assert "newer/image.squashfs" in said
    assert "newer/image.squashfs" in remove(store, "newer/image.squashfs")
    assert "newer/image.squashfs" not in unused(store)

    store.set_clock("+8d")  # The clock is ahead at boot.
    reasons = kept(store)
    store.set_clock("")
    assert "clock" in reasons["newer/image.squashfs"]


def test_a_file_that_the_agent_cannot_move_is_not_listed_as_unused(store: Head) -> None:
    """After `umask 022; mkdir old; cp a.iso old/` as root, only a removal by name gets the command."""
    store.run("sh", "-c", f"umask 022; mkdir {store.store}/closed; echo x > {store.store}/closed/a.iso")
    write(store, "closed-for-comparison.iso")
    becomes_unused(store, "closed-for-comparison.iso")
    assert "closed/a.iso" not in unused(store)
    assert kept(store)["closed/a.iso"] == "is in a directory that is not writable for the agent"
    assert f"chmod g+w {place(store, 'closed')}" in remove(store, "closed/a.iso")["closed/a.iso"]
    store.run("chmod", "g+w", place(store, "closed"))
    becomes_unused(store, "closed/a.iso")


def test_two_names_of_one_unused_file_go_together_and_count_once(store: Head) -> None:
    """Each name was the reason to keep the other one."""
    write(store, "links/a.iso", content="x" * 100_000)
    store.run("ln", place(store, "links/a.iso"), place(store, "links/b.iso"))
    becomes_unused(store, "links/a.iso", "links/b.iso")
    found = unused(store)
    sizes = sorted(found[name]["size"] for name in ("links/a.iso", "links/b.iso"))
    assert sizes[0] == 0
    assert sizes[1] >= 100_000
    assert remove(store, "links/a.iso", "links/b.iso") == {}


@pytest.mark.parametrize("name", [".compute.squashfs.Xa81Qz", "caf\udce9.iso"])
def test_leftovers_with_odd_names_can_be_removed_and_restored(store: Head, name: str) -> None:
    """The leftover of an interrupted rsync, and a name that is not UTF-8, occupied space and were not listed."""
    path = store.path(f"{store.store}/odd")
    path.mkdir(exist_ok=True)
    path.chmod(0o777)
    (path / name).write_text("x")
    shown = f"odd/{name}".encode(errors="surrogateescape").decode(errors="backslashreplace")
    becomes_unused(store, shown)
    assert remove(store, shown) == {}
    assert not (path / name).exists()
    assert store.api("POST", "/head/files/restore", {"filenames": [shown]}).status == 200
    assert (path / name).exists()


def test_the_size_is_what_the_disk_gets_back(store: Head) -> None:
    """A sparse image of 320 MiB that occupies a few blocks does not free 320 MiB."""
    write(store, "sparse.img")
    store.run("truncate", "--size=320M", place(store, "sparse.img"))
    becomes_unused(store, "sparse.img")
    assert unused(store)["sparse.img"]["size"] < 2**20


def test_files_to_keep_are_never_removed(store: Head) -> None:
    """The last good image, which no record names any more."""
    write(
        store, "rescue-7.iso", "keep/compute-2026-1.squashfs", "keep/rescue/vmlinuz", "keep/9.4.iso", "keep/other.iso"
    )
    store.run("ln", "-s", "9.4.iso", place(store, "keep/rescue.iso"))
    config = f"{OWN_STORE}keep = rescue*, compute-2026*\n"
    store.write("/etc/clusterware-head-agent/head-agent.ini", config)
    store.reload_agent()
    becomes_unused(store, "keep/other.iso")
    assert not unused(store).keys() & {"rescue-7.iso", "keep/compute-2026-1.squashfs"}
    assert all("files.keep" in kept(store)[name] for name in ("rescue-7.iso", "keep/rescue/vmlinuz", "keep/9.4.iso"))


def test_a_file_behind_a_linked_directory_is_referenced(store: Head) -> None:
    """`latest -> v5`, and the boot configuration names latest/vmlinuz."""
    write(store, "v5/vmlinuz", "v4/vmlinuz")
    store.run("ln", "-sfn", "v5", place(store, "latest"))
    create(store, "/bootconfigs", {"name": "latest", "kernel": {"filename": "latest/vmlinuz"}})
    becomes_unused(store, "v4/vmlinuz")
    assert "v5/vmlinuz" not in unused(store)


def test_a_link_through_a_second_mount_of_the_store_counts(store: Head) -> None:
    """NixOS/nix#3060. The store is also mounted below the root of a web server, and the link has that path."""
    write(store, "twice/v1", "twice/v2")
    store.run("mount", "--mkdir", "--bind", store.store, "/srv/www")
    store.run("ln", "-s", "/srv/www/twice/v2", place(store, "twice/current"))
    create(store, "/images", {"name": "twice", "content": {"filename": "twice/current"}})
    becomes_unused(store, "twice/v1")
    assert "twice/v2" not in unused(store) | kept(store)
    store.run("umount", "--lazy", "/srv/www")  # A scan may be following the link.


def test_a_link_that_is_set_back_to_a_removed_image_restores_it(store: Head) -> None:
    """The object names the link. Emptying the trash must not delete the image that the link leads to."""
    write(store, "back/v1", "back/v2")
    store.run("ln", "-sfn", "v2", place(store, "back/current"))
    create(store, "/images", {"name": "back", "content": {"filename": "back/current"}})
    becomes_unused(store, "back/v1")
    assert remove(store, "back/v1") == {}
    store.run("ln", "-sfn", "v1", place(store, "back/current"))
    store.api("DELETE", "/head/files/trash")
    assert store.run("cat", place(store, "back/current")).stdout == "x"


def test_a_checksum_stays_as_long_as_its_image(store: Head) -> None:
    """No object refers to a.squashfs.sha256, but nodes verify the image with it."""
    write(store, "sums/a.squashfs", "sums/a.squashfs.sha256", "sums/b.squashfs.sha256")
    create(store, "/images", {"name": "sums", "content": {"filename": "sums/a.squashfs"}})
    becomes_unused(store, "sums/b.squashfs.sha256")
    assert "sums/a.squashfs.sha256" not in unused(store)


def test_an_image_with_a_time_in_the_future_can_be_removed(store: Head) -> None:
    """Its mtime came with a copy from a machine whose clock was wrong."""
    write(store, "future.iso")
    store.run("touch", "--date=2099-01-01", place(store, "future.iso"))
    becomes_unused(store, "future.iso")


def test_a_file_that_only_root_can_read_is_kept_with_the_command(store: Head) -> None:
    """dracut writes initramfs files with mode 0600."""
    write(store, "private/initramfs-old.img")
    store.run("chmod", "600", place(store, "private/initramfs-old.img"))
    write(store, "private/other")  # After the chmod, which resets the age of the first file.
    becomes_unused(store, "private/other")
    assert f"chmod g+r {place(store, 'private/initramfs-old.img')}" in kept(store)["private/initramfs-old.img"]


@pytest.fixture(scope="module")
def linked(heads: Heads) -> Iterator[Head]:
    """A head without objects, whose store is a symbolic link."""
    head = heads.boot("linked")
    head.run("sh", "-c", f"mkdir -p /srv/images && ln -s {head.store} /srv/images/linked")
    head.start_agent(OWN_STORE.replace(head.store, "/srv/images/linked"))
    yield head
    heads.shut_down(head)


def test_the_store_can_be_a_link_to_a_larger_disk(linked: Head) -> None:
    """After `mv /srv/images /data; ln -s /data/images /srv/images`, the store was refused as "Not a directory"."""
    write(linked, "old.iso")
    becomes_unused(linked, "old.iso")
    assert remove(linked, "old.iso") == {}


def test_a_store_that_is_not_mounted_is_a_finding(linked: Head) -> None:
    """16 objects referred to files, none of the files was there, and the agent reported no problem."""
    for name in ("one", "two"):
        create(linked, "/images", {"name": name, "content": {"filename": f"{name}.squashfs"}})
    linked.systemctl("restart", "clusterware-head-agent")
    wait_for(lambda: "mounted" in linked.run("cw-headctl", "status", check=False).stdout, "the finding")
    assert linked.run("cw-headctl", "files", "missing", check=False).returncode == 3


def test_the_backing_files_of_a_qcow2_image_stay(store: Head) -> None:
    """NixOS/nixops#261. Only the header of an image names its backing file, which can have a backing file too."""
    write(store, "vm/other/notes")
    store.run(
        "sh",
        "-ec",
        f"cd {place(store, 'vm')}; /sbin/mkfs.ext4 -q base.raw 2M; cp base.raw other/base.raw; "
        "qemu-img create -q -f qcow2 -F raw -b base.raw middle; "
        "qemu-img create -q -f qcow2 -F qcow2 -u -b /mnt/path/on/the/nodes/middle top 2M",
    )
    create(store, "/images", {"name": "vm", "content": {"filename": "vm/top"}})
    write(store, "vm/last")
    becomes_unused(store, "vm/last")
    assert "vm/other/base.raw" in unused(store)
    assert remove(store, "vm/base.raw", "vm/middle") == {
        "vm/base.raw": "is the backing file of vm/middle",
        "vm/middle": "is the backing file of vm/top",
    }
    store.api("DELETE", "/image/vm")
    becomes_unused(store, "vm/top")
    assert remove(store, "vm/top") == {}
    assert ".trash" in kept(store)["vm/middle"], "the image can still be restored"


def test_the_former_target_of_a_link_is_kept_for_min_age(store: Head) -> None:
    """The object does not change when `ln -sfn` switches the image. Nodes may still read the old file."""
    write(store, "relink/v1", "relink/v2")
    store.run("ln", "-s", "v1", place(store, "relink/current"))
    create(store, "/images", {"name": "relink", "content": {"filename": "relink/current"}})
    becomes_unused(store, "relink/v2")
    store.run("ln", "-sfn", "v2", place(store, "relink/current"))
    assert "relink/v1" not in unused(store)
    becomes_unused(store, "relink/v1")


def test_a_link_counts_in_a_directory_that_cannot_be_listed(store: Head) -> None:
    """A web server needs only the right to enter the directory."""
    write(store, "pool/v1", "pool/v2")
    store.run("mkdir", "-m", "711", place(store, "prod"))
    store.run("ln", "-s", "../pool/v1", place(store, "prod/current"))
    create(store, "/repos", {"name": "prod", "urls": ["http://head1/storage/prod/current"]})
    becomes_unused(store, "pool/v2")
    listed = unused(store)
    store.run("chmod", "775", place(store, "prod"))
    assert "pool/v1" not in listed


def test_the_leftover_of_a_dead_rsync_in_a_mirror_is_unused(store: Head) -> None:
    """The repository refers to the whole directory. Other hidden files there stay."""
    write(store, "mirror/a.rpm", "mirror/.a.rpm.sha256", "mirror/.htaccess.Backup", "mirror/.big.iso.Xa81Qz")
    create(store, "/repos", {"name": "mirror", "urls": ["http://head1/storage/mirror/"]})
    becomes_unused(store, "mirror/.big.iso.Xa81Qz")
    assert [name for name in unused(store) if name.startswith("mirror/")] == ["mirror/.big.iso.Xa81Qz"]
    assert remove(store, "mirror/.big.iso.Xa81Qz") == {}
    assert "urls[0]" in store.run("cw-headctl", "files", "references", place(store, "mirror/a.rpm")).stdout


def test_a_file_is_missing_if_a_node_cannot_get_it(store: Head) -> None:
    """A link may lead to nothing, or to another disk. The doctor does not wait for the next scan."""
    store.write("/srv/big/a.iso", "x")
    store.run("sh", "-c", f"cd {store.store}; ln -s /srv/big 0-isos; ln -s gone 0-dangling")
    for number, filename in enumerate(("0-isos/a.iso", "0-dangling")):
        create(store, "/images", {"name": f"missing{number}", "content": {"filename": filename}})
    create(store, "/repos", {"name": "missing", "urls": [f"file://{store.store}/0-absent%201.iso"]})
    assert "0-dangling" in store.run("cw-headctl", "doctor", check=False).stdout
    missing = {use["filename"] for use in store.api("GET", "/head/files/missing").data}
    assert {name for name in missing if name.startswith("0-")} == {"0-dangling", "0-absent 1.iso"}
