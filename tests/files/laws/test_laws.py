"""The first five laws of the README.md beside this file, on generated sites.

Every run tries the same few sites. With SITES=1000, each test tries so many new ones.
"""

import os
import time
from dataclasses import replace
from posixpath import basename, dirname, join

import pytest
from hypothesis import Phase, example, given, settings
from hypothesis import strategies as st

from tests.files.laws.oracle import find_needed
from tests.files.laws.site_head import OWNERS, site_head
from tests.files.laws.sites import (
    CMDLINE,
    FIELDS,
    HEAD,
    MENU,
    MIRROR,
    REPOSITORY,
    ROOT,
    STORE,
    TEXTS,
    URL_PREFIXES,
    Site,
    Word,
    paths,
    sites,
    sites_with_root,
    with_large_tree,
    words,
)
from tests.support.examples import scale_examples
from tests.support.machine.store_files import failing_reads

SITES = int(os.environ.get("SITES", "0"))

pytestmark = pytest.mark.timeout(600 + SITES)


def tries(count):
    """The settings of a law. To explain a failure, Hypothesis would trace the whole agent."""
    phases = [Phase.explicit, Phase.generate, Phase.shrink]
    return settings(
        max_examples=SITES or scale_examples(count),
        derandomize=not SITES,
        database=None,
        phases=phases,
        report_multiple_bugs=False,
    )


def with_script(file, path, prefix=HEAD):
    """A menu names the script `file` by `path`, and the script names an ISO."""
    chain = (Word(CMDLINE, HEAD, "menu.ipxe"), Word("menu.ipxe", prefix, path), Word(file, HEAD, "mlx.iso"))
    return Site(("menu.ipxe", file, "mlx.iso"), chain)


PLAIN = with_script("site/post/gpu.sh", "site/post/gpu.sh")
ALIASED = with_script("site/post/gpu.sh", "pub/post/gpu.sh")


@pytest.fixture(scope="module", params=OWNERS)
def head(tmp_path_factory, request):
    """The wall clock is ahead of the file system's, because the agent caches no text that has just changed."""
    real_time = time.time
    with pytest.MonkeyPatch.context() as patch, site_head(tmp_path_factory.mktemp("laws"), request.param) as running:
        patch.setattr(time, "time", lambda: real_time() + 10)
        running.reset()
        yield running


@tries(25)
@given(sites())
@example(ALIASED.plus(["gpu.sh"]))
@example(with_large_tree(ALIASED, MIRROR))
@example(with_large_tree(with_script(f"{ROOT}/usr/local/sbin/firstboot", "usr/local/sbin/firstboot"), ROOT))
def test_1_a_file_whose_name_ends_a_reached_path_is_not_unused(head, site):
    assert not head.first_search(site) & find_needed(site)


@pytest.mark.release
@tries(10)
@given(sites_with_root())
def test_1_holds_for_the_links_and_the_network_locations_of_a_root(head, site):
    first = head.first_search(site)
    assert not first & find_needed(site)
    assert head.search() == first


@pytest.mark.release
@tries(5)
@given(site=sites(min_texts=1), was_searched=st.booleans())
@example(site=PLAIN, was_searched=False)
@example(site=PLAIN, was_searched=True)
@example(site=Site(("node.ks", "site/node.ks"), (Word(CMDLINE, HEAD, "pub/node.ks"),)), was_searched=False)
def test_1_holds_for_the_texts_of_an_object_that_was_just_deleted(head, site, was_searched):
    """Without a search while the object exists, its texts are first read as those of a former root."""
    head.reset()
    head.hold_former_references()
    head.show(site)
    if was_searched:
        head.search()
    gone = FIELDS if was_searched else (CMDLINE, REPOSITORY)  # A menu that no search has seen leaves no trace.
    head.show(replace(site, words=tuple(word for word in site.words if word.place not in gone)))
    assert not head.search() & find_needed(site)


@tries(5)
@given(sites())
def test_2_a_path_keeps_the_same_files_in_a_field_as_in_a_text(head, site):
    def search_with_words_in(place):
        def move(word):
            fits = place != REPOSITORY or word.prefix in URL_PREFIXES
            return replace(word, place=place) if fits and word.place in FIELDS else word

        moved = replace(site, words=tuple(map(move, site.words)))
        return head.first_search(moved.plus(["start.cfg"], [Word(CMDLINE, HEAD, "start.cfg")]))

    expected = search_with_words_in("start.cfg")
    assert search_with_words_in(CMDLINE) == expected
    assert search_with_words_in(REPOSITORY) == expected
    assert search_with_words_in(MENU) == expected


@tries(5)
@given(sites(min_texts=1).flatmap(lambda site: st.tuples(st.just(site), st.sampled_from(site.texts))))
@example((ALIASED, "site/post/gpu.sh"))
@example((with_script("site/post/gpu.sh", "site/"), "site/post/gpu.sh"))
def test_3_a_failed_read_lists_no_further_file_and_leaves_no_trace(head, site_and_text):
    site, text = site_and_text
    expected = head.first_search(site)
    head.reset()
    head.show(site)
    with failing_reads(head.store / text):
        status, answer = head.ask()
    if status == 200:
        assert text not in find_needed(site)
        assert head.list_unused(answer) <= expected
    else:
        assert (status, answer["code"]) == (503, "references-unknown")
        assert text in answer["reason"]
        assert text not in expected, "an unused text has stopped the search"
    assert head.search() == expected


def test_3_holds_for_a_menu_outside_the_store(head):
    head.reset()
    head.show(Site(("root.img",), (Word(MENU, HEAD, "root.img"),)))
    with failing_reads(head.menu):
        status, answer = head.ask()
    assert (status, answer["code"]) == (503, "references-unknown")
    assert not head.search()


@tries(5)
@given(sites() | sites_with_root(), st.data())
def test_4_a_further_reference_makes_no_file_unused(head, site, data):
    word = data.draw(words(site))
    assert head.first_search(site.plus(words=[word])) <= head.first_search(site)


@pytest.mark.release
@tries(5)
@given(sites(), st.data())
def test_4_a_further_file_that_no_word_names_makes_no_other_unused(head, site, data):
    directory = dirname(data.draw(st.sampled_from(site.files)))
    file = join(directory, data.draw(st.sampled_from(["other.img", "other.sh", "other.ks", "attic/other.img"])))
    assert head.first_search(site.plus([file])) - {file} <= head.first_search(site)


@tries(5)
@given(sites(), paths(TEXTS))
@example(with_script("site/gpu.sh", "gpu.sh", f"file://{STORE}/"), "gpu.sh")
def test_5_a_later_search_lists_nothing_that_a_first_one_keeps(head, site, text):
    """The agent remembers texts that have vanished. They must not take the place of their namesakes."""
    first = head.first_search(site)
    gone = [text, *map(basename, site.texts)]
    head.first_search(site.plus(gone, [Word(CMDLINE, HEAD, file) for file in gone]))
    head.show(site)
    assert head.search() <= first
    assert head.search() <= first


@pytest.mark.release
@tries(5)
@given(sites(), sites())
def test_5_unless_a_text_has_vanished_a_later_search_equals_a_first_one(head, former, site):
    site = site.plus(former.texts)
    if ROOT in former.large_trees:
        site = with_large_tree(site, ROOT)
    first = head.first_search(site)
    head.first_search(former)
    head.show(site)
    assert head.search() == first
