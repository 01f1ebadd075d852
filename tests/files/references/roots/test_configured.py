"""`[files] keep` skips the aliases of most files, and still finds every match."""

from itertools import chain

from hypothesis import example, given, seed, settings
from hypothesis import strategies as st

from agent.files.paths import add_aliases
from agent.files.references.links import KnownLinks
from agent.files.references.match.keep_patterns import KeepPatterns
from agent.files.references.match.store_index import StoreIndex, iter_parents
from agent.files.references.roots.configured import find_kept, list_spellings, list_unmatched_keep
from tests.support.examples import scale_examples

NAMES = ["a", "ab", "a b", "x.iso", "x.iso.asc", "caf\u00e9", "cafe\u0301"]
LINK_NAMES = ["gold", "n\u00e9", "ne\u0301"]
WILDCARDS = ["*", "*b", "?b", "[ax]*", "g*d", "*.iso", "{a,gold}", "**"]
CHAINS_TO_THE_TOP = {
    link: target
    for number in range(20)
    for link, target in {f"d{number}/top": "", f"e{number}/down": f"d{number}", f"gold{number}": f"e{number}"}.items()
}


def paths_of(names):
    return st.lists(st.sampled_from(names), min_size=1, max_size=3).map("/".join)


@st.composite
def stores(draw):
    """Return files, and the targets of links. A link may dangle, or lead to a directory above it."""
    files = draw(st.lists(paths_of(NAMES), min_size=1, max_size=6, unique=True))
    directories = sorted({parent for file in files for parent in iter_parents(file)})
    places = [f"{directory}/{name}".lstrip("/") for directory in directories for name in LINK_NAMES]
    targets = st.sampled_from([*directories, *files, *(file.removesuffix(".asc") for file in files)])
    links = draw(st.dictionaries(st.sampled_from(places), targets, max_size=4))
    return [file for file in files if file not in directories], links


@seed(1)
@settings(max_examples=scale_examples(150))
@given(stores(), st.lists(paths_of(NAMES + LINK_NAMES + WILDCARDS), min_size=1, max_size=2))
@example((["a/x.iso"], {"gold": "a/x.iso"}), ["gold"])
@example((["a/x.iso.asc"], {"gold": "a/x.iso"}), ["gold"])
@example((["a/x.iso", "ab/a"], {"gold": "ab", "ab/n\u00e9": "a"}), ["gold/*/x.*"])
@example((["a/x.iso"], {"ne\u0301": "a"}), ["n\u00e9/x*"])
@example((["a/cafe\u0301"], {}), ["caf\u00e9"])
@example((["a/ab"], {}), ["[ax]b"])
@example((["a/ab"], {}), ["?b"])
@example((["a/ab"], {}), ["a/ab"])
@example((["a"], CHAINS_TO_THE_TOP), ["gold19/down/top/a"])
def test_the_matches_are_those_of_trying_each_alias_of_each_file(store, line):
    files, targets = store
    links = KnownLinks.of(targets).by_target
    keep = KeepPatterns(line, ["/srv/store"])
    kept = find_kept(StoreIndex(files, links, targets), keep)
    for file in files:
        places = [file, *filter(None, iter_parents(file))]
        has_match = any(keep.match(add_aliases([place], links)) for place in places)
        assert any(place in kept for place in places) == has_match
    spellings = chain.from_iterable(list_spellings(file, links) for file in files)
    assert list_unmatched_keep(files, keep, links) == keep.unmatched(spellings)


class RecordingPatterns(KeepPatterns):
    """Records the paths that are compared with the patterns."""

    def __init__(self, line):
        super().__init__(line, ["/srv/store"])
        self.compared = set()

    def match(self, paths):
        self.compared.update(paths)
        return super().match(paths)

    def unmatched(self, paths):
        paths = list(paths)
        self.compared.update(paths)
        return super().unmatched(paths)


def test_a_file_that_resembles_no_pattern_is_not_compared():
    files = [f"root/usr/lib/{number}.so" for number in range(100)] + ["root/usr/lib/rescue.golden"]
    links = {"root/usr/lib": ["root/lib"]}
    keep = RecordingPatterns(["tftpboot", "*.golden"])
    assert find_kept(StoreIndex(files, links), keep) == {"root/usr/lib/rescue.golden": "*.golden"}
    assert list_unmatched_keep(files, keep, links) == ["tftpboot"]
    assert {path for path in keep.compared if "/lib/" in path} == {
        "root/usr/lib/rescue.golden",
        "root/lib/rescue.golden",
    }
