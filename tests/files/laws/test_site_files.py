"""Law 7 of the README.md beside this file, on generated sites."""

import os

import pytest
from hypothesis import example, given
from hypothesis import strategies as st

from tests.files.laws.site_head import site_head
from tests.files.laws.sites import CMDLINE, HEAD, Site, Word, sites
from tests.files.laws.test_laws import SITES, tries

pytestmark = [pytest.mark.timeout(600 + 10 * SITES), pytest.mark.hypothesis]

PLAIN = Site(("node.ks", "root.img", "el9/root.img", "mlx.iso"), (Word(CMDLINE, HEAD, "node.ks"),))


@st.composite
def histories(draw):
    """A site, the files that objects have had, and those that the site has rebuilt since."""
    site = draw(sites())
    some_files = st.lists(st.sampled_from(site.files), max_size=3, unique=True)
    return site, draw(some_files), draw(some_files)


def test_7_no_cleanup_moves_a_file_that_no_object_had(tmp_path):
    @tries(20)
    @given(history=histories(), is_tftp_root=st.booleans(), drops_texts=st.booleans())
    @example(history=(PLAIN, ["root.img", "mlx.iso"], ["mlx.iso"]), is_tftp_root=False, drops_texts=True)
    def check(history, is_tftp_root, drops_texts):
        site, registered, rebuilt = history
        head.show(Site())
        head.show(site)
        head.register_and_delete(registered)
        for file in rebuilt:
            os.utime(head.store / file)
        if drops_texts:  # Nothing leads to the texts any more, nor to what they name.
            head.show(Site(site.files, tuple(word for word in site.words if word.place in site.texts), site.links))
        with head.configured(**({"scan_also": (str(head.store),)} if is_tftp_root else {})):
            taken = head.clean_up("?force=1")
        assert taken <= set(registered) - set(rebuilt)
        assert all((head.store / file).exists() for file in site.files)
        every_taken.update(taken)

    every_taken = set()
    with site_head(tmp_path, "site", adopts=False) as head, head.configured(min_age=0.0):
        check()
    assert "root.img" in every_taken
