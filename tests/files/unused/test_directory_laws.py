"""Laws of the work on a directory, on generated stores. The oracle is the role that each file was given."""

import asyncio

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from tests.files.small_store import URL, make_site
from tests.support.examples import scale_examples

DIRECTORIES = ("el7", "el70", "el7/os", "el7/os/deep", "el7.old", "iso", "iso/el7")
NO_DIRECTORIES = ("", ".", "/", "..", "el", "os", "current", "el7/link", "el7/..")
ROLES = ("needed", "guessed", "unused", "other")

stores = st.lists(st.tuples(st.sampled_from(("", *DIRECTORIES)), st.sampled_from(ROLES)), max_size=12).map(
    lambda files: {f"{top}/{role}{number}.img".lstrip("/"): role for number, (top, role) in enumerate(files)}
)
tries = settings(max_examples=scale_examples(150), deadline=None)


def build(roles):
    prefixes = {"needed": "wget", "guessed": "#"}
    lines = [f"{prefixes[role]} {URL}/{name}" for name, role in roles.items() if role in prefixes]
    site = make_site("\n".join(["text", *lines]), *roles)
    site.store.symlinks = {"current": "el70", "el7/link": "iso"}
    site.set(keep=("other*",))
    return site


def below(roles, *directories):
    return {name for name in roles for directory in directories if name.startswith(f"{directory}/")}


@tries
@given(stores, st.sets(st.sampled_from(DIRECTORIES + NO_DIRECTORIES), max_size=4), st.booleans(), st.booleans())
def test_a_removal_takes_exactly_what_its_flags_allow_and_explains_the_rest(roles, names, recursive, overrule):
    async def check():
        site = build(roles)
        selected = below(roles, *names) if recursive or overrule else set()
        expected = {name for name in selected if roles[name] == "unused" or (overrule and roles[name] == "guessed")}
        for dry_run in (True, False):
            assert roles.keys() <= site.store.files.keys()
            removal = await site.service.remove(
                names, dry_run=dry_run, force=True, recursive=recursive, overrule=overrule
            )
            assert sorted(file.filename for file in removal.removed) == sorted(expected)
            kept = [file.filename for file in removal.meta["kept"] if file.filename not in names]
            assert sorted(kept) == sorted(selected - expected)
        assert roles.keys() - site.store.files.keys() == expected

    asyncio.run(check())


@pytest.mark.release
@tries
@given(stores)
def test_the_unused_directories_are_the_highest_without_another_file(roles):
    meta = asyncio.run(build(roles).service.find_unused()).meta
    whole = {top for top in DIRECTORIES if {roles[name] for name in below(roles, top)} == {"unused"}}
    assert meta.get("directories", []) == sorted(whole - below(whole, *whole))


@pytest.mark.release
@tries
@given(stores, st.sampled_from(("", *DIRECTORIES)))
def test_usage_counts_each_file_once_in_its_role(roles, directory):
    async def no_files(search):
        return ()

    async def check():
        site = build(roles)
        everything = roles | {"ks/node.ks": "needed"}
        sizes = {file.filename: file.allocated for file in await site.store.stat_files(list(everything))}
        usage = await site.service.directories.measure(directory, no_files)
        for entry in (usage.total, *usage.entries):
            files = everything if entry.name == "." else below(everything, entry.name) or {entry.name}
            assert entry.files == len(files)
            for role in ROLES:
                assert getattr(entry, role) == sum(sizes[name] for name in files if everything[name] == role)
        listed = [entry.size for entry in usage.entries]
        assert (listed, sum(listed)) == (sorted(listed, reverse=True), usage.total.size)

    if not directory or below(roles, directory):
        asyncio.run(check())
