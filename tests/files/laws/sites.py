"""Generated sites: the files and links of a store, and the words that refer to them.

There are few names and directories, so that most sites have namesakes.
"""

from dataclasses import dataclass, replace
from posixpath import basename, dirname, join, relpath, splitext

from hypothesis import strategies as st

CMDLINE = "<cmdline>"
REPOSITORY = "<repository>"
MENU = "<menu>"
FIELDS = (CMDLINE, REPOSITORY, MENU)
"""Where a chain begins. `MENU` is a text in the TFTP root, outside the store."""

STORE = "<store>"
"""Stands for the absolute path of the store."""
HEAD = "http://127.0.0.1/"
URL_PREFIXES = (HEAD, f"{HEAD}store/", "http://head/", "https://boot.example.org:8443/", f"file://{STORE}/")
PREFIXES = (*URL_PREFIXES, "", "/", f"{STORE}/", "nfs:192.0.2.1:/", "${base}/", "$base/", "http://${next-server}/")

MIRROR = "site"
ROOT = "roots/compute"
ETC = f"{ROOT}/etc"
SITE_DIRECTORIES = (f"{ROOT}/usr/local/sbin", f"{ROOT}/opt/site/lib")
"""Where a site has its own scripts in a root."""
DIRECTORIES = ("", "el9", "site", "site/el9", "site/post", *SITE_DIRECTORIES)
NETWORK_PREFIXES = (*(prefix for prefix in PREFIXES if prefix.startswith(("http", "nfs"))), "192.0.2.1:/")
TEXTS = ("node.ks", "gpu.sh", "menu.ipxe", "firstboot")
IMAGES = ("root.img", "mlx.iso", "vmlinuz")


@dataclass(frozen=True)
class Word:
    """A path or URL. `place` is one of the `FIELDS`, or the text that has it."""

    place: str
    prefix: str
    path: str


@dataclass(frozen=True)
class Site:
    """A store and its objects."""

    files: tuple[str, ...] = ()
    words: tuple[Word, ...] = ()
    links: tuple[tuple[str, str], ...] = ()
    """Each symbolic link with its target, both from the top of the store."""
    large_trees: tuple[str, ...] = ()
    """`MIRROR` or `ROOT`. Each has over 1,000 more files than those in `files`."""

    @property
    def texts(self):
        """The text files."""
        return [file for file in self.files if basename(file) not in IMAGES and not file.endswith(".img")]

    def words_in(self, place):
        """Return the words of a field or a text."""
        return [word for word in self.words if word.place == place]

    def plus(self, files=(), words=()):
        """Return the site with further files and words."""
        return replace(self, files=tuple(dict.fromkeys((*self.files, *files))), words=(*self.words, *words))

    def paths_of(self, file):
        """Return the path of a file, and its paths through links."""
        linked = [link + file.removeprefix(to) for link, to in self.links if f"{file}/".startswith(f"{to}/")]
        return [file, *linked]


def paths(names):
    """One of these names in any directory."""
    return st.builds(join, st.sampled_from(DIRECTORIES), st.sampled_from(names))


@st.composite
def words(draw, site, place=None, file=None):
    """A word that is meant to lead to a file."""
    place = place or draw(st.sampled_from([*FIELDS, *site.texts]))
    file = file or draw(st.sampled_from(site.files))
    path = draw(st.sampled_from(site.paths_of(file)))
    inner = path.split("/", 1)[-1]
    if place != REPOSITORY and draw(st.integers(0, 7)) == 7:
        relative = relpath(f"/{path}", f"/{dirname(place)}")
        return Word(place, "", relative if "/" in relative else f"./{relative}")

    # As it is, below a web server's root in the store, and under three aliases.
    spellings = [path, inner, f"pub/{inner}", f"pub/{basename(path)}", f"pub/{path}"]
    if suffix := splitext(path)[1]:
        spellings.append(join(dirname(path), f"${{name}}{suffix}"))
    if dirname(path):
        spellings.append(f"{dirname(path)}/")
    spelling = draw(st.sampled_from(spellings))
    prefixes = URL_PREFIXES if place == REPOSITORY else PREFIXES
    return Word(place, draw(st.sampled_from([prefix for prefix in prefixes if "/" in prefix + spelling])), spelling)


@st.composite
def sites(draw, min_texts=0):
    """A chain from a field through texts to an image, among further files, links and words."""
    chain = [*draw(st.lists(paths(TEXTS), min_size=min_texts, max_size=3, unique=True)), draw(paths(IMAGES))]
    namesakes = draw(st.lists(paths([basename(file) for file in chain]), max_size=2))
    site = Site().plus([*chain, *namesakes, *draw(st.lists(paths(IMAGES + TEXTS), max_size=3))])

    links = [(f"links/latest{splitext(file)[1]}", file) for file in site.files]
    links += [(link, dirname(file)) for link in ("current", "hosts/n1") for file in site.files if dirname(file)]
    site = replace(site, links=tuple(dict(draw(st.lists(st.sampled_from(links), max_size=2))).items()))

    places = [draw(st.sampled_from(FIELDS)), *chain[:-1]]
    site = site.plus(words=[draw(words(site, place, file)) for place, file in zip(places, chain, strict=True)])
    site = site.plus(words=draw(st.lists(words(site), max_size=3)))
    tree = draw(st.sampled_from([None, None, None, None, MIRROR, ROOT]))
    return with_large_tree(site, tree) if tree else site


@st.composite
def sites_with_root(draw):
    """A site that boots a root. A text in its `etc`, and a script that only a link leads to, name further files."""
    site = with_large_tree(draw(sites()), ROOT)
    settings = join(ETC, draw(st.sampled_from(["auto.apps", "yum.repos.d/site.repo"])))
    stray = draw(words(site, settings))
    script = join(draw(st.sampled_from(["scripts", *SITE_DIRECTORIES])), "prolog")
    link = join(ROOT, draw(st.sampled_from(["etc/cron.d", "usr/bin", "usr/local/bin", "opt"])), "hook")
    download = draw(paths(["download.img"]))
    tool = draw(paths(["tool.img"]))
    site = replace(site.plus([settings, script, download, tool]), links=(*site.links, (link, script)))
    location = Word(settings, draw(st.sampled_from(NETWORK_PREFIXES)), download)
    return site.plus(words=[location, draw(words(site, script, tool)), stray])


def with_large_tree(site, tree):
    """Return the site with a mirror or an unpacked root file system that a field names."""
    word = Word(CMDLINE, "nfs:192.0.2.1:/", ROOT) if tree == ROOT else Word(REPOSITORY, HEAD, f"{MIRROR}/")
    return replace(site.plus(words=[word]), large_trees=tuple(sorted({*site.large_trees, tree})))
